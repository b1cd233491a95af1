package peerlink

import (
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// A connTracker tracks the open connections to and from other nodes. When the credentials change,
// it closes the connections that the new credentials would reject. Otherwise the holder of a
// retired key could keep using an existing connection.
type connTracker struct {
	mu    sync.Mutex
	creds Credentials
	conns map[*trackedConn]bool
}

// A trackedConn is the network connection underneath TLS. It stays in its connTracker until it is
// closed.
type trackedConn struct {
	net.Conn
	tracker *connTracker
	server  bool                // this node is the server side of the connection
	state   tls.ConnectionState // set after the handshake
}

// Close removes the connection from its tracker and closes it.
func (c *trackedConn) Close() error {
	c.tracker.mu.Lock()
	delete(c.tracker.conns, c)
	c.tracker.mu.Unlock()
	return c.Conn.Close()
}

func newConnTracker(c Credentials) *connTracker {
	return &connTracker{creds: c, conns: map[*trackedConn]bool{}}
}

// credentials returns the current credentials.
func (t *connTracker) credentials() Credentials {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.creds
}

// register starts tracking a connection after its handshake. It returns an error if the credentials
// changed during the handshake and the new ones reject the peer.
func (t *connTracker) register(c *trackedConn, state tls.ConnectionState) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.state = state
	t.conns[c] = true
	return t.creds.verifyConnection(state, c.server)
}

// revokeGracePeriod is how long a rejected connection stays open after the credentials change. The
// reply to the call that delivered the new key is sent on such a connection.
const revokeGracePeriod = rekeyTimeout

// setCredentials replaces the credentials. Connections that the new credentials reject are closed
// after revokeGracePeriod, and setCredentials returns their number.
func (t *connTracker) setCredentials(to Credentials) (revoked int) {
	t.mu.Lock()
	t.creds = to
	var refused []*trackedConn
	for c := range t.conns {
		if to.verifyConnection(c.state, c.server) != nil {
			refused = append(refused, c)
		}
	}
	t.mu.Unlock()
	time.AfterFunc(revokeGracePeriod, func() {
		for _, c := range refused {
			_ = c.Close() // the user of the connection sees an error
		}
	})
	return len(refused)
}
