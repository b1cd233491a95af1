package paths

import (
	"net"
	"net/netip"
	"sync"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/syncx"
)

// An attempt is the result of dialling or accepting on one path.
type attempt struct {
	path pathstate.Path
	conn net.Conn
	err  error
}

// offer sends a to results. If done is closed first, offer closes the connection and returns false.
func (a attempt) offer(results chan<- attempt, done <-chan struct{}) bool {
	select {
	case results <- a:
		return true
	case <-done:
		if a.err == nil {
			_ = a.conn.Close() // unused, so no data is lost
		}
		return false
	}
}

// A conn is a connection that the Transport resets when its path fails.
type conn struct {
	net.Conn
	transport *Transport
	path      pathstate.Path
	remote    netip.Addr
}

// track returns the result of an attempt. It registers the connections of all peers, because a peer
// may announce its second address later.
func (t *Transport) track(a attempt) (net.Conn, error) {
	if a.err != nil {
		return nil, a.err
	}
	c := &conn{Conn: a.conn, transport: t, path: a.path, remote: peerlink.AddrOf(a.conn).Addr()}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conns[c] = true
	return c, nil
}

func (c *conn) Close() error {
	c.transport.mu.Lock()
	delete(c.transport.conns, c)
	c.transport.mu.Unlock()
	return c.Conn.Close()
}

// resetConns aborts the connections to and from an address. Their users see an error and redial.
func (t *Transport) resetConns(path pathstate.Path, remote netip.Addr) {
	var affected []*conn
	t.mu.Lock()
	for c := range t.conns {
		if c.path == path && c.remote == remote {
			affected = append(affected, c)
		}
	}
	t.mu.Unlock()
	for _, c := range affected {
		// Discard unsent data, so that a failed request is not delivered when the path recovers.
		// Both calls fail only if the connection is already closed.
		if tcp, ok := c.Conn.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = c.Close()
	}
}

// Listen opens the TCP port on the first network, and returns a listener that accepts the
// connections of both networks. It may be called only once.
func (t *Transport) Listen(at netip.AddrPort) (net.Listener, error) {
	first, err := t.first.Listen(at)
	if err != nil {
		return nil, err
	}
	l := &listener{Listener: first, transport: t, closed: make(chan struct{})}
	go t.acceptLoop(first, pathstate.First, l.closed)
	return l, nil
}

// acceptLoop passes connections and errors to listener.Accept until done is closed.
func (t *Transport) acceptLoop(l net.Listener, path pathstate.Path, done <-chan struct{}) {
	for {
		c, err := l.Accept()
		if err != nil && syncx.IsClosed(done) {
			return
		}
		if a := (attempt{path, c, err}); !a.offer(t.accepted, done) {
			return
		}
	}
}

type listener struct {
	net.Listener // on the first network
	transport    *Transport
	closed       chan struct{}
	closeOnce    sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.transport.accepted:
		return l.transport.track(a)
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	// The kernel does not know the connections of dialSelf, and Raft never closes idle ones.
	l.transport.resetConns(pathstate.First, l.transport.cfg.Address.Addr())
	return l.Listener.Close()
}
