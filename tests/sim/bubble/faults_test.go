package bubble

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
)

// A fault is a kind of failure to inject. Its probability is proportional to its weight.
type fault struct {
	name   string
	weight int
	do     func(c *testCluster, h *host)
}

var faults = []fault{
	{"isolate", 3, (*testCluster).isolate},
	{"block inbound", 2, (*testCluster).blockInbound},
	{"block outbound", 2, (*testCluster).blockOutbound},
	{"block one way", 2, (*testCluster).blockOneWay},
	{"partition", 2, (*testCluster).partition},
	{"block streams", 3, (*testCluster).blockStreams},
	{"release", 2, (*testCluster).release},
	{"rotate key", 2, (*testCluster).rotateKey},
	{"heal", 5, func(c *testCluster, _ *host) { c.net.healAll() }},
	{"freeze", 4, (*testCluster).freeze},
	{"kill", 4, func(c *testCluster, h *host) { c.kill(h, false) }},
	{"power", 2, func(c *testCluster, h *host) { c.kill(h, true) }},
	{"stop", 2, (*testCluster).stopHost},
	{"carrier", 2, (*testCluster).carrier},
	{"move", 5, (*testCluster).move},
	{"campaign", 4, (*testCluster).campaign},
	{"ambush", 8, (*testCluster).ambush},
	{"restart voters", 3, (*testCluster).restartVoters},
	{"network conditions", 2, func(c *testCluster, _ *host) { c.randomizeConditions() }},
}

// fault injects one random fault. A shared witness gets one in three. Half of the others hit a host
// that serves a VIP, and the rest any host.
func (c *testCluster) fault() {
	total := 0
	for _, f := range faults {
		total += f.weight
	}
	at := c.rng.IntN(total)
	h := c.hosts[c.rng.IntN(len(c.hosts))]
	if k := c.checker.holder(vips[c.rng.IntN(len(vips))]); k != nil && c.chance(0.5) {
		h = c.hostOf(k)
	}
	c.stats.faults++
	if c.witness != nil && c.chance(1.0/3) {
		c.witness.fault(h)
		return
	}
	for _, f := range faults {
		if at -= f.weight; at < 0 {
			c.checker.tracef("FAULT %s, %s", f.name, h.name())
			f.do(c, h)
			return
		}
	}
}

// others calls f for every host except h.
func (c *testCluster) others(h *host, f func(o *host)) {
	for _, o := range c.hosts {
		if o != h {
			f(o)
		}
	}
}

func (c *testCluster) blockPair(a, b *host) {
	c.net.setBlocked(a.addr.Addr(), b.addr.Addr(), true)
	c.net.setBlocked(b.addr.Addr(), a.addr.Addr(), true)
}

func (c *testCluster) isolate(h *host) { c.others(h, func(o *host) { c.blockPair(h, o) }) }

func (c *testCluster) blockInbound(h *host) {
	c.others(h, func(o *host) { c.net.setBlocked(o.addr.Addr(), h.addr.Addr(), true) })
}

func (c *testCluster) blockOutbound(h *host) {
	c.others(h, func(o *host) { c.net.setBlocked(h.addr.Addr(), o.addr.Addr(), true) })
}

func (c *testCluster) blockOneWay(h *host) {
	if o := c.hosts[c.rng.IntN(len(c.hosts))]; o != h {
		c.net.setBlocked(h.addr.Addr(), o.addr.Addr(), true)
	}
}

// blockStreams blocks TCP between h and either all other hosts or one of them. Datagrams still
// pass.
func (c *testCluster) blockStreams(h *host) {
	one := c.chance(0.5)
	c.others(h, func(o *host) {
		if !one || o == c.hosts[(h.i+1)%len(c.hosts)] {
			c.net.blockStreams(h.addr.Addr(), o.addr.Addr())
		}
	})
}

// release runs `quorate release` on h.
func (c *testCluster) release(h *host) {
	if h.up() {
		h.proc.member.Agent().Release()
	}
}

// rotateKey runs `quorate keys rotate` on h. All nodes must be able to communicate afterwards,
// whatever fails meanwhile. It does nothing until all hosts have joined, because a joining host
// would need the new key from an operator.
func (c *testCluster) rotateKey(h *host) {
	if !h.up() || len(h.proc.member.Raft().State().Nodes) < len(c.hosts) {
		return
	}
	part := h.proc.member
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_, err := part.RotateKey(ctx)
		c.checker.tracef("key rotation on %s: %v", h.name(), err)
	}()
}

func (c *testCluster) partition(*host) {
	side := map[*host]bool{}
	for _, h := range c.hosts {
		side[h] = c.chance(0.5)
	}
	for _, a := range c.hosts {
		for _, b := range c.hosts {
			if side[a] != side[b] {
				c.blockPair(a, b)
			}
		}
	}
}

// freeze suspends the process for a random time.
func (c *testCluster) freeze(h *host) {
	if !h.up() {
		return
	}
	p := h.proc
	p.gate.close()
	c.later(c.jitter(5*time.Millisecond, 6*lease), p.gate.open)
}

// kill kills the process, or cuts the host's power, and restarts it after a random delay.
func (c *testCluster) kill(h *host, power bool) {
	if h.proc == nil || h.proc.exited() {
		return
	}
	h.proc.kill(power)
	c.restart(h, c.jitter(time.Millisecond, time.Second))
}

// restart starts a new process on h after a delay, but not before the old one has exited or been
// killed.
func (c *testCluster) restart(h *host, after time.Duration) {
	p := h.proc
	c.later(after, func() {
		switch {
		case h.proc != p: // already restarted
		case !p.exited() && !p.isDead():
			c.restart(h, 5*time.Millisecond)
		default:
			h.start()
		}
	})
}

func (c *testCluster) stopHost(h *host) {
	if h.up() {
		h.proc.stop()
		c.restart(h, c.jitter(time.Millisecond, time.Second))
	}
}

// carrier temporarily takes h's link down: the agent is notified, and the host is isolated.
func (c *testCluster) carrier(h *host) {
	if !h.up() {
		return
	}
	c.isolate(h)
	p := h.proc
	p.member.Agent().Post(core.LinkChanged{Name: "eth0"})
	c.later(c.jitter(10*time.Millisecond, time.Second), func() {
		p.member.Agent().Post(core.LinkChanged{Name: "eth0", OK: true})
		c.others(h, func(o *host) {
			c.net.setBlocked(h.addr.Addr(), o.addr.Addr(), false)
			c.net.setBlocked(o.addr.Addr(), h.addr.Addr(), false)
		})
	})
}

// move asks a random node to move a random group to h.
func (c *testCluster) move(h *host) {
	c.moveTo(c.hosts[c.rng.IntN(len(c.hosts))], groups[c.rng.IntN(len(groups))], h)
}

var groups = []string{"web", "db"} // in the order of vips

func (c *testCluster) moveTo(asked *host, group string, to *host) {
	if !asked.up() {
		return
	}
	part := asked.proc.member
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if _, err := part.Agent().Move(ctx, group, to.name()); err != nil {
			c.checker.tracef("move of %s to %s: %v", group, to.name(), err)
		}
	}()
}

// ambush partitions or freezes an owner and assigns its group to another host, which could open
// immediately if it did not wait for the old lease.
func (c *testCluster) ambush(h *host) {
	c.net.healAll()
	i := c.rng.IntN(len(vips))
	if k := c.checker.holder(vips[i]); k != nil {
		h = c.hostOf(k)
	}
	disrupt := []func(*host){c.isolate, c.blockOutbound, c.blockInbound, c.freeze}[c.rng.IntN(4)]
	disrupt(h)
	c.forceTakeover(c.randomOther(h), groups[i], 5*time.Millisecond)
}

// forceTakeover makes o the leader and then the owner of the group.
func (c *testCluster) forceTakeover(o *host, group string, soon time.Duration) {
	c.later(soon, func() { c.campaign(o) })
	for range 3 { // retry, because o may not be the leader yet
		soon += c.jitter(10*time.Millisecond, 50*time.Millisecond)
		c.later(soon, func() { c.moveTo(o, group, o) })
	}
}

// restartVoters isolates an owner and restarts all other hosts at once, so that they all lose their
// lease records.
func (c *testCluster) restartVoters(h *host) {
	c.net.healAll()
	i := c.rng.IntN(len(vips))
	if k := c.checker.holder(vips[i]); k != nil {
		h = c.hostOf(k)
	}
	c.isolate(h)
	c.others(h, func(o *host) {
		if o.up() {
			o.proc.kill(false)
			c.restart(o, time.Millisecond)
		}
	})
	c.forceTakeover(c.randomOther(h), groups[i], 20*time.Millisecond)
}

func (c *testCluster) hostOf(k *kernel) *host {
	return c.hosts[slices.IndexFunc(c.hosts, func(h *host) bool { return h.kernel == k })]
}

// randomOther returns a random host other than h.
func (c *testCluster) randomOther(h *host) *host {
	return c.hosts[(h.i+1+c.rng.IntN(len(c.hosts)-1))%len(c.hosts)]
}

// campaign makes h start an election.
func (c *testCluster) campaign(h *host) {
	if !h.up() {
		return
	}
	raft := h.proc.member.Raft()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := raft.Campaign(ctx); err != nil {
			c.checker.tracef("campaign of %s: %v", h.name(), err)
		}
	}()
}

func (c *testCluster) randomizeConditions() {
	cond := conditions{
		loss:   c.oneOf(0, 0.02, 0.1),
		dup:    c.oneOf(0, 0.1),
		late:   c.oneOf(0, 0.02, 0.2),
		latest: 4 * lease,
		stall:  c.oneOf(0, 0.002, 0.01),
	}
	if c.chance(0.5) {
		cond.latest = lease
	}
	c.net.setConditions(cond)
}

func (c *testCluster) oneOf(of ...float64) float64 { return of[c.rng.IntN(len(of))] }

// heal ends all faults and starts every host that is not running.
func (c *testCluster) heal() {
	c.checker.tracef("HEALED")
	c.net.healAll()
	c.net.setConditions(conditions{})
	c.due = nil
	if c.witness != nil {
		c.witness.repair()
	}
	for _, h := range c.hosts {
		if h.proc == nil {
			h.start()
		}
		h.proc.gate.open()
		h.proc.member.Agent().Post(core.LinkChanged{Name: "eth0", OK: true})
	}
	for _, h := range c.hosts {
		if !h.up() {
			c.await(h.name()+" to exit", stopBound, func() bool { return h.proc.exited() || h.proc.isDead() })
			h.start()
		}
	}
}
