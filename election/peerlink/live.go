package peerlink

import (
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// live holds the open connections to and from other nodes. When the credentials change, it closes the connections that the new
// credentials would not accept. Otherwise, somebody with a key that was given up could keep an old connection.
type live struct {
	mu  sync.Mutex
	now Credentials
	all map[*liveConn]bool
}

// A liveConn is the network connection below TLS. It stays in live until it is closed.
type liveConn struct {
	net.Conn
	live   *live
	server bool                // this node is the server of the connection
	state  tls.ConnectionState // set after the handshake
}

// Close ends the connection.
func (c *liveConn) Close() error {
	c.live.mu.Lock()
	delete(c.live.all, c)
	c.live.mu.Unlock()
	return c.Conn.Close()
}

func newLive(c Credentials) *live { return &live{now: c, all: map[*liveConn]bool{}} }

// credentials returns the present credentials.
func (l *live) credentials() Credentials {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now
}

// secured adds a connection after its handshake. It returns an error if the credentials have changed during the handshake and the
// new ones refuse the other side.
func (l *live) secured(c *liveConn, state tls.ConnectionState) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.state = state
	l.all[c] = true
	return l.now.accepts(state, c.server)
}

// lastWords is how long a refused connection stays open after a change of the credentials. The answer to the call that brought
// the new key travels on such a connection.
const lastWords = rekeyTimeout

// change replaces the credentials, and closes the connections that the new ones refuse after lastWords. It returns how many these
// are.
func (l *live) change(to Credentials) (ended int) {
	l.mu.Lock()
	l.now = to
	var refused []*liveConn
	for c := range l.all {
		if to.accepts(c.state, c.server) != nil {
			refused = append(refused, c)
		}
	}
	l.mu.Unlock()
	time.AfterFunc(lastWords, func() {
		for _, c := range refused {
			_ = c.Close() // whoever uses it gets an error
		}
	})
	return len(refused)
}
