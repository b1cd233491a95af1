package peerlink

import (
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// live holds the open connections to and from other nodes. When the credentials change, it closes the connections that the new
// credentials would not accept. Otherwise, somebody with a key that was given up could keep an old connection.
type connTracker struct {
	mu    sync.Mutex
	creds Credentials
	conns map[*trackedConn]bool
}

// A liveConn is the network connection below TLS. It stays in live until it is closed.
type trackedConn struct {
	net.Conn
	tracker *connTracker
	server  bool                // this node is the server of the connection
	state   tls.ConnectionState // set after the handshake
}

// Close ends the connection.
func (c *trackedConn) Close() error {
	c.tracker.mu.Lock()
	delete(c.tracker.conns, c)
	c.tracker.mu.Unlock()
	return c.Conn.Close()
}

func newConnTracker(c Credentials) *connTracker {
	return &connTracker{creds: c, conns: map[*trackedConn]bool{}}
}

// credentials returns the present credentials.
func (t *connTracker) credentials() Credentials {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.creds
}

// secured adds a connection after its handshake. It returns an error if the credentials have changed during the handshake and the
// new ones refuse the other side.
func (t *connTracker) register(c *trackedConn, state tls.ConnectionState) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.state = state
	t.conns[c] = true
	return t.creds.verifyConnection(state, c.server)
}

// lastWords is how long a refused connection stays open after a change of the credentials. The answer to the call that brought
// the new key travels on such a connection.
const revokeGracePeriod = rekeyTimeout

// change replaces the credentials, and closes the connections that the new ones refuse after lastWords. It returns how many these
// are.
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
			_ = c.Close() // whoever uses it gets an error
		}
	})
	return len(refused)
}
