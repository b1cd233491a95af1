package host

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/lan"
)

const (
	// openAgain is the pause before a device on which no hello can be sent is tried again.
	openAgain = 5 * time.Second
	// asked is how many hosts of each address family are probed at once.
	asked = 8
)

// A greeter is a socket for hellos on one device: see lan.Greeter.
type greeter interface {
	Say(hello.Hello) error
	Heard(take func(ago time.Duration, h hello.Hello)) (many bool, err error)
	Close() error
}

// Greet makes this node say hello on other devices than before. It does not block. There is only one caller, and its
// latest call counts.
func (h Host) Greet(g core.Greet) {
	if h.lan == nil {
		return
	}
	select {
	case <-h.lan.greet:
	default:
	}
	h.lan.greet <- g
}

// hellos says hello on the devices where this node has to.
type hellos struct {
	lan    *LAN
	asking sync.WaitGroup

	mu  sync.Mutex // guards what follows
	ctx context.Context
	on  map[string]*greeted // by device
}

// greeted is one device on which this node says hello.
type greeted struct {
	core.Greeting
	hello.Port
	greeter greeter          // nil while the device cannot be opened
	due     election.Instant // when the next turn is due
}

// Greetings says hello on the devices that Greet names, until ctx ends.
func (l *LAN) Greetings(ctx context.Context) error {
	h := &hellos{lan: l, on: map[string]*greeted{}, ctx: ctx}
	l.hellos.Store(h)
	defer h.asking.Wait()
	defer h.follow(core.Greet{})
	defer l.hellos.Store(nil)
	for wait := time.Duration(0); ; wait = h.turn() {
		select {
		case <-ctx.Done():
			return nil
		case g := <-l.greet:
			h.follow(g)
		case <-time.After(wait):
		}
	}
}

// follow changes the devices on which this node says hello. What is known about a port is kept while it has no carrier.
func (h *hellos) follow(g core.Greet) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for link, p := range h.on {
		if !slices.ContainsFunc(g.On, func(to core.Greeting) bool { return to.Link == link && to.Gen == p.Gen }) {
			p.close()
			p.Gen = 0
		}
	}
	now := h.lan.now()
	for _, to := range g.On {
		p := h.on[to.Link]
		if p == nil {
			p = &greeted{}
			h.on[to.Link] = p
		}
		if p.Gen != to.Gen {
			p.Begin(now)
		}
		if p.MAC != to.MAC {
			p.close()
		}
		p.due = now
		p.Greeting, p.Port.Asks = to, to.Asks
		p.Cluster, p.Self, p.Nodes = g.Cluster, g.Self, g.Nodes
	}
}

func (p *greeted) close() {
	if p.greeter != nil {
		_ = p.greeter.Close() // an error does not matter any more
	}
	p.greeter = nil
}

// turn does what is due on each device, or is nearly due, and returns when the next turn is.
func (h *hellos) turn() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.lan.now()
	next := now.Add(time.Hour)
	for _, p := range h.on {
		if p.Gen == 0 {
			continue
		}
		if now >= p.due.Add(-hello.Early) {
			p.due = h.turnOn(p, now)
		}
		next = min(next, p.due)
	}
	return next.Sub(now)
}

func (h *hellos) turnOn(p *greeted, now election.Instant) (next election.Instant) {
	if p.greeter == nil {
		g, err := h.lan.kernel.Greeter(p.Link, p.Cluster)
		if err != nil {
			if !errors.Is(err, errors.ErrUnsupported) && h.lan.seldom.Allow("hello "+p.Link) {
				h.lan.log.Warn("cannot say hello to the other nodes on the LAN; it is tried again", "link", p.Link, "error", err)
			}
			p.Begin(now)
			h.lan.post(core.Greeted{Link: p.Link, Gen: p.Gen}) // so the agent knows that nothing can be found out here
			return now.Add(openAgain)
		}
		p.greeter = g
	}
	many, err := p.greeter.Heard(func(ago time.Duration, said hello.Hello) { p.Hear(now.Add(-ago), said) })
	if many {
		p.Flooded(now)
	}
	do := p.Turn(now)
	if do.Say != nil {
		err = errors.Join(err, p.greeter.Say(*do.Say))
	}
	if err != nil { // the device is down or gone; if it stays so, the agent hears of that from the kernel
		p.close()
	}
	if do.News != nil {
		h.lan.post(core.Greeted{Link: p.Link, Gen: p.Gen, News: *do.News})
	}
	if g := p.Greeting; do.Ask {
		h.asking.Go(func() { h.ask(h.ctx, g) })
	}
	return do.Next
}

// ask probes hosts that are known to be on the LAN. The probe does not change their ARP caches. An answer proves that
// frames pass in both directions.
func (h *hellos) ask(ctx context.Context, g core.Greeting) {
	found, err := h.lan.anybody(ctx, g)
	if err != nil && h.lan.seldom.Allow("ask "+g.Link) {
		h.lan.log.Debug("cannot ask the hosts that are known on the LAN", "link", g.Link, "error", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.on[g.Link]; found && p != nil && p.Gen == g.Gen {
		p.Answered(h.lan.now())
	}
}

// anybody reports whether a host on the LAN answers. It probes those that this node or another one has heard there most
// recently.
func (l *LAN) anybody(ctx context.Context, g core.Greeting) (bool, error) {
	now := l.now()
	own, err := l.table(g.Link, now)
	if err != nil {
		return false, err
	}
	l.mu.Lock()
	known := l.book.Near(now, slices.Concat(own.Networks, g.Networks))
	l.mu.Unlock()
	var addrs []netip.Addr
	for _, n := range vipctl.Newest(slices.Concat(own.Neighbours, known), asked) {
		addrs = append(addrs, n.Addr)
	}
	if len(addrs) == 0 {
		return false, nil
	}
	_, _, found, err := l.kernel.Probe(ctx, g.Link, addrs, 1, 0, hello.AnswerWithin)
	return found, err
}

// A lanGreeter makes a lan.LANs fit the interface lanKernel.
type lanGreeter struct{ lan.LANs }

// Greeter opens a socket for hellos on a device.
func (on lanGreeter) Greeter(link string, cluster hello.Tag) (greeter, error) {
	return on.LANs.Greeter(link, cluster)
}
