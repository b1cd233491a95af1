package connlimit

import (
	"net"
	"sync"
)

// A Queue is a net.Listener that is fed by Put. It delivers the connections of one protocol from a
// port that several protocols share.
type Queue struct {
	addr  net.Addr
	ready chan net.Conn

	mu     sync.Mutex
	closed bool
}

// NewQueue returns a Queue that has the address of listener and buffers up to capacity connections.
func NewQueue(listener net.Listener, capacity int) *Queue {
	return &Queue{addr: listener.Addr(), ready: make(chan net.Conn, capacity)}
}

// Put adds a connection to the queue. It returns false if the queue is closed or full.
func (q *Queue) Put(conn net.Conn) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	select {
	case q.ready <- conn:
		return true
	default:
		return false
	}
}

// Accept waits for a connection. After Close, it returns net.ErrClosed.
func (q *Queue) Accept() (net.Conn, error) {
	conn, ok := <-q.ready
	if !ok {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: q.addr, Err: net.ErrClosed}
	}
	return conn, nil
}

// Close rejects further connections and closes those that have not been accepted yet. The shared
// listener stays open. Close may be called more than once.
func (q *Queue) Close() error {
	q.mu.Lock()
	first := !q.closed
	q.closed = true
	if first {
		close(q.ready)
	}
	q.mu.Unlock()
	if first {
		for conn := range q.ready {
			conn.Close()
		}
	}
	return nil
}

// Addr returns the address of the shared listener.
func (q *Queue) Addr() net.Addr { return q.addr }
