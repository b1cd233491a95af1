package sim

import (
	"time"

	"github.com/quorate/quorate/internal/paths/pathstate"
)

const (
	// stallingLoss is the packet loss from which a TCP connection makes no progress.
	stallingLoss = 0.9
	// deadPeerTimeout is how long a stalled connection lasts, as in election/peerlink.
	deadPeerTimeout = 2 * time.Second
	// synInterval is the time after which a lost SYN is sent again.
	synInterval = time.Second
)

// A connection stands for all TCP connections that one process has dialled to another. It stays on
// its network until it is reset or times out, even if the other network works.
type connection struct {
	from, to  *process
	open      bool
	path      pathstate.Path // valid if open
	dialledAt time.Duration
	nextSYN   [2]time.Duration // by path
	stalledAt time.Duration    // when the oldest unacknowledged data was sent; 0 if there is none
}

// passesTCP reports whether a connection between two hosts makes progress on one network.
func (w *World) passesTCP(path pathstate.Path, a, b int) bool {
	lossThere, there := w.pathQuality(path, a, b)
	lossBack, back := w.pathQuality(path, b, a)
	return max(lossThere, lossBack) < stallingLoss && there+back < w.raftTimeout()
}

// useConnection reports whether a request from one host to another, and its reply, get past the
// faults of the individual networks. It dials if there is no connection.
func (w *World) useConnection(from, to *host) bool {
	isPlain := w.env.Networks == NetworkLayout{} && w.net.faults[firstNetwork] == networkFault{}
	if from == to || isPlain {
		return true
	}
	c := from.paths.conns[to.i]
	if c == nil || c.to != to.process || c.stalledAt != 0 && w.now-c.stalledAt >= deadPeerTimeout {
		c = from.dial(to)
	}
	if !c.open {
		return false
	}
	if w.passesTCP(c.path, from.i, to.i) {
		c.stalledAt = 0
		return true
	}
	if c.stalledAt == 0 {
		c.stalledAt = w.now
	}
	return false
}

// connectionDelay returns the time that a slow network adds to a request from p and its reply.
func (p *process) connectionDelay(to *host) time.Duration {
	c := p.paths.conns[to.i]
	if c == nil || !c.open {
		return 0
	}
	_, there := p.w.pathQuality(c.path, p.i, to.i)
	_, back := p.w.pathQuality(c.path, to.i, p.i)
	return there + back
}

// dial replaces the connection to another host.
func (p *process) dial(to *host) *connection {
	c := &connection{from: p, to: to.process, dialledAt: p.w.now}
	p.paths.conns[to.i] = c
	c.connect()
	return c
}

// connect tries the paths that package pathstate allows, until one of them responds.
func (c *connection) connect() {
	p := c.from
	w := p.w
	if p.paths.conns[c.to.i] != c {
		return
	}
	peer := p.paths.peers[c.to.i]
	if peer == nil {
		peer = &pathstate.Peer{} // selects the first path
	}
	for _, path := range pathstate.Both {
		if w.now < c.nextSYN[path] || !peer.ShouldDial(p.clock(), path, w.now-c.dialledAt, false) {
			continue
		}
		c.nextSYN[path] = w.now + synInterval
		if w.passesTCP(path, p.i, c.to.i) {
			c.open = true
			c.path = path
			w.tracef("n%d connects to n%d on the %v network", p.i+1, c.to.i+1, path)
			w.replicateSoon(p.host, c.to.host, false) // a leader retries its failed request
			return
		}
	}
	p.afterIfAlive(pathstate.HeadStart, c.connect)
}

// resetConnections aborts the connections to and from o on one path. Their users dial again, but o
// does so only if the RST arrives.
func (p *process) resetConnections(o *host, path pathstate.Path) {
	if p.paths.conns[o.i].isOpenOn(path) {
		p.dial(o)
	}
	inbound := o.paths.conns[p.i]
	if !inbound.isOpenOn(path) {
		return
	}
	p.w.transmit(p.host, o, path, func() {
		if o.alive && o.paths.conns[p.i] == inbound {
			o.dial(p.host)
		}
	})
}

func (c *connection) isOpenOn(path pathstate.Path) bool { return c != nil && c.open && c.path == path }
