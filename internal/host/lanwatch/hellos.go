package lanwatch

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/lan"
)

const (
	// helloRetryInterval is the delay before retrying an interface on which the socket for hellos
	// (broadcasts that test LAN connectivity) could not be opened.
	helloRetryInterval = 5 * time.Second
	// maxNeighbourProbes is how many neighbours of each address family are probed at once.
	maxNeighbourProbes = 8
)

// A helloSocket sends and receives hellos, the broadcasts with which nodes test their LAN
// connectivity, on one interface. See lan.HelloSocket.
type helloSocket interface {
	Broadcast(hello.Hello) error
	Poll(take func(ago time.Duration, h hello.Hello)) (many bool, err error)
	MACOf(node hello.Tag) net.HardwareAddr
	Close() error
}

// SetHelloLinks replaces the set of interfaces on which this node sends hellos (broadcasts that
// test LAN connectivity). It does not block, and the latest call wins. Only one goroutine may call
// it.
func (w *Watcher) SetHelloLinks(g core.SetHelloLinks) {
	select {
	case <-w.helloConfig:
	default:
	}
	w.helloConfig <- g
}

// NodeMAC returns the MAC address from which another node sends hellos on the LAN of an interface,
// or nil if none has arrived.
func (w *Watcher) NodeMAC(link string, node fsm.InstanceID) net.HardwareAddr {
	h := w.hellos.Load()
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.ports[link]; p != nil && p.socket != nil {
		return p.socket.MACOf(hello.TagOf(node))
	}
	return nil
}

// A helloRunner sends and receives hellos (broadcasts that test LAN connectivity) on the configured
// interfaces.
type helloRunner struct {
	watcher *Watcher
	probes  sync.WaitGroup

	mu    sync.Mutex // guards the fields below
	ctx   context.Context
	ports map[string]*helloPort // by interface name
}

// A helloPort holds one interface's socket and state for exchanging hellos (broadcasts that test
// LAN connectivity).
type helloPort struct {
	core.HelloLink
	hello.Port
	socket helloSocket      // nil while the socket is not open
	dueAt  election.Instant // when to poll the port next
}

// RunHellos exchanges hellos (broadcasts that test LAN connectivity) on the interfaces passed to
// SetHelloLinks, until ctx is cancelled.
func (w *Watcher) RunHellos(ctx context.Context) error {
	h := &helloRunner{watcher: w, ports: map[string]*helloPort{}, ctx: ctx}
	w.hellos.Store(h)
	defer h.probes.Wait()
	defer h.configure(core.SetHelloLinks{})
	defer w.hellos.Store(nil)
	for wait := time.Duration(0); ; wait = h.pollAll() {
		select {
		case <-ctx.Done():
			return nil
		case g := <-w.helloConfig:
			h.configure(g)
		case <-time.After(wait):
		}
	}
}

// configure applies a new set of interfaces on which to test LAN connectivity. If an interface is
// no longer listed, for example after a loss of carrier, its socket is closed but its state is
// kept.
func (h *helloRunner) configure(g core.SetHelloLinks) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for link, p := range h.ports {
		if !slices.ContainsFunc(g.Links,
			func(want core.HelloLink) bool { return want.Link == link && want.Gen == p.Gen }) {
			p.close()
			p.Gen = 0
		}
	}
	now := h.watcher.now()
	for _, want := range g.Links {
		p := h.ports[want.Link]
		if p == nil {
			p = &helloPort{}
			h.ports[want.Link] = p
		}
		if p.Gen != want.Gen {
			p.Begin(now)
		}
		if p.MAC != want.MAC {
			p.close()
		}
		p.dueAt = now
		p.HelloLink = want
		p.Port.Asks = want.HasPeers
		p.Cluster = g.Cluster
		p.Self = g.Self
		p.Nodes = g.Nodes
	}
}

func (p *helloPort) close() {
	if p.socket != nil {
		_ = p.socket.Close() // the socket is discarded either way
	}
	p.socket = nil
}

// pollAll runs the LAN reachability test on each interface where it is due or nearly due, and
// returns the time until the next poll.
func (h *helloRunner) pollAll() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.watcher.now()
	next := now.Add(time.Hour)
	for _, p := range h.ports {
		if p.Gen == 0 {
			continue
		}
		if now >= p.dueAt.Add(-hello.MaxEarlySend) {
			p.dueAt = h.pollPort(p, now)
		}
		next = min(next, p.dueAt)
	}
	return next.Sub(now)
}

func (h *helloRunner) pollPort(p *helloPort, now election.Instant) (next election.Instant) {
	if p.socket == nil {
		g, err := h.watcher.kernel.OpenHelloSocket(p.Link, p.Cluster)
		if err != nil {
			if !errors.Is(err, errors.ErrUnsupported) && h.watcher.logLimit.Allow("hello "+p.Link) {
				h.watcher.log.Warn("failed to send LAN hello; retrying", "link", p.Link, "error", err)
			}
			p.Begin(now)
			// Report to the agent that this LAN cannot be monitored.
			h.watcher.post(core.HelloResult{Link: p.Link, Gen: p.Gen})
			return now.Add(helloRetryInterval)
		}
		p.socket = g
	}
	flooded, err := p.socket.Poll(func(ago time.Duration, msg hello.Hello) { p.Receive(now.Add(-ago), msg) })
	if flooded {
		p.RecordOverflow(now)
	}
	action := p.Step(now)
	if action.Say != nil {
		err = errors.Join(err, p.socket.Broadcast(*action.Say))
	}
	if err != nil { // the interface is down or gone; if that lasts, the kernel notifies the agent
		p.close()
	}
	if action.News != nil {
		h.watcher.post(core.HelloResult{Link: p.Link, Gen: p.Gen, Status: *action.News})
	}
	if g := p.HelloLink; action.Ask {
		h.probes.Go(func() { h.probeNeighbours(h.ctx, g) })
	}
	return action.Next
}

// probeNeighbours probes known hosts on the LAN without changing their ARP caches. A reply proves
// that frames pass in both directions.
func (h *helloRunner) probeNeighbours(ctx context.Context, g core.HelloLink) {
	found, err := h.watcher.anyNeighbourReplies(ctx, g)
	if err != nil && h.watcher.logLimit.Allow("ask "+g.Link) {
		h.watcher.log.Debug("failed to probe known neighbours on the LAN", "link", g.Link, "error", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.ports[g.Link]; found && p != nil && p.Gen == g.Gen {
		p.RecordReply(h.watcher.now())
	}
}

// anyNeighbourReplies reports whether a host on the LAN replies to a probe. It probes the
// neighbours that this node or a peer has seen most recently.
func (w *Watcher) anyNeighbourReplies(ctx context.Context, g core.HelloLink) (bool, error) {
	now := w.now()
	own, err := w.neighbourTable(g.Link, now)
	if err != nil {
		return false, err
	}
	w.mu.Lock()
	known := w.neighbourCache.OnNetworks(now, slices.Concat(own.Networks, g.Networks))
	w.mu.Unlock()
	var addrs []netip.Addr
	for _, n := range vipctl.NewestNeighbours(slices.Concat(own.Neighbours, known), maxNeighbourProbes) {
		addrs = append(addrs, n.Addr)
	}
	if len(addrs) == 0 {
		return false, nil
	}
	_, _, found, err := w.kernel.Probe(ctx, g.Link, addrs, 1, 0, hello.AnswerWithin)
	return found, err
}

// lanKernelAdapter adapts lan.LANs to the lanKernel interface.
type lanKernelAdapter struct{ lan.LANs }

// OpenHelloSocket opens a socket for hellos (broadcasts that test LAN connectivity) on an interface.
func (k lanKernelAdapter) OpenHelloSocket(link string, cluster hello.Tag) (helloSocket, error) {
	return k.LANs.OpenHelloSocket(link, cluster)
}
