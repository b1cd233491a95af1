package connlimit

import (
	"net"
	"sync"
)

// A Queue is a net.Listener for the connections of one kind that come by a port.
type Queue struct {
	addr  net.Addr
	ready chan net.Conn

	mu     sync.Mutex
	closed bool
}

// NewQueue returns the queue of a port. That many connections may wait in it.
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

// Close refuses further connections and closes those that were not accepted yet. The port itself stays open. Close may be called
// more than once.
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

// Addr is the address of the shared port.
func (q *Queue) Addr() net.Addr { return q.addr }
