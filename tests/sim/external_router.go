package sim

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// externalRouterAddr holds the source addresses of the VRRP router outside the cluster. They are
// higher than those of all hosts.
var externalRouterAddr = map[vrrpcompat.Family]netip.Addr{
	vrrpcompat.IPv4: netip.MustParseAddr("10.0.0.250"), vrrpcompat.IPv6: netip.MustParseAddr("fe80::fa"),
}

// advertInterval is the VRRP advertisement interval of both the external router and the cluster.
const advertInterval = 200 * time.Millisecond

// vrrpState tracks the VRRP events delivered to one process.
type vrrpState struct {
	virtuals map[string][]core.VirtualRouter // virtual routers by group name
	// outrankedAt holds, for each group, the true time at which an outranking advert was last
	// posted to the agent. lastDrainAt is the true time at which the last completed loop iteration
	// that drained the mailbox began.
	outrankedAt map[string]time.Duration
	lastDrainAt time.Duration
	// sourceNotifiedAt is the true time at which the agent was last notified of a change of its
	// advert source address. sourceKnownAt is when the agent was first seen to have processed that
	// notification, or 0 if it has not yet.
	sourceNotifiedAt, sourceKnownAt time.Duration
}

// muteYieldDelay is the time after which an agent that cannot send adverts must yield to any
// router.
const muteYieldDelay = 300 * time.Millisecond

// RunExternalRouter is like RunChaos, but a VRRP router outside the cluster intermittently claims
// the VIPs, and hosts lose and regain the source address for their adverts. A host must not open a
// group while an outranking advert that it received is in effect. For a host that cannot send
// adverts, every advert is outranking. The cluster configuration stays fixed, because a new virtual
// router would not have received any adverts.
//
// With some seeds, only the last host or no host can send adverts after healing. Every group must
// then stay on that host or, if there is none, on any one host.
func RunExternalRouter(seed uint64, outranked fsm.OutrankedPolicy, trace bool) *Chaos {
	env := chaosEnv(seed)
	env.ExternalRouter = true
	env.Weights.Document = 0
	env.Weights.Member = 0
	env.MuteHosts = [...]int{0, env.Hosts, env.Hosts - 1}[seed%3]
	for i := range env.Document.Groups {
		g := &env.Document.Groups[i]
		g.VRRP.Interval = advertInterval
		g.VRRP.Outranked = outranked
	}
	return runChaos(env, seed, trace)
}

// checkAdvertiserPlacement describes a group that keeps changing owner or is not on the only host
// that can send adverts. It returns the empty string if there is none.
func (c *Chaos) checkAdvertiserPlacement() string {
	c.Run(manualReleaseHoldoff + time.Second)
	advertiser := c.hosts[len(c.hosts)-1].node
	c.awaitEndOfBackoff(advertiser.ID)
	before := c.state(c.leader()).Assignments
	c.Run(3 * time.Second)
	st := c.state(c.leader())
	_, member := st.Nodes[advertiser.ID]
	for _, name := range slices.Sorted(maps.Keys(st.Assignments)) {
		switch a := st.Assignments[name]; {
		case a.Epoch != before[name].Epoch:
			return "group " + name + " keeps changing its owner, want it to stay"
		case c.env.MuteHosts == len(c.hosts)-1 && member && a.Owner != advertiser.ID:
			return "group " + name + " is not on " + advertiser.Name + ", the only host that can send adverts"
		}
	}
	return ""
}

// awaitEndOfBackoff runs until the leader no longer avoids a node because it has failed with a group, for
// at most a minute. From failedOpenThreshold failures on, that outlasts manualReleaseHoldoff.
func (c *Chaos) awaitEndOfBackoff(id fsm.InstanceID) {
	for range 60 {
		if len(c.leader().agent.Core().Controller.Inputs().View().Nodes[id].Failed) == 0 {
			return
		}
		c.Run(time.Second)
	}
}

// manualReleaseHoldoff is how long a host stays ineligible after a manual release.
const manualReleaseHoldoff = 10 * time.Second

// tickExternalRouter sends the external router's adverts and reschedules itself until the faults
// end. It occasionally changes the router's priority, pauses it, or toggles a host's advert source
// address.
func (c *Chaos) tickExternalRouter() {
	if c.healed {
		return
	}
	if c.chance(0.05) {
		c.externalPriority = [...]vrrpcompat.Priority{0, 0, 100, 254, 255}[c.rng.IntN(5)]
		c.tracef("the external router has priority %d", c.externalPriority)
	}
	if h := c.hosts[c.rng.IntN(len(c.hosts))]; c.chance(0.02) {
		h.setAdvertSource(h.noAdvertSource)
	}
	if c.externalPriority != 0 {
		for _, h := range c.hosts {
			if h.isRunning() && h.hasCarrier(device) && !c.chance(0.1) {
				h.receiveExternalAdvert(c.externalPriority)
			}
		}
	}
	c.after(c.jitter(advertInterval/8, advertInterval/4), c.tickExternalRouter)
}

var errNoAdvertSource = errors.New("no source address for adverts")

// setAdvertSource adds or removes the source address that the host needs to send adverts.
func (h *host) setAdvertSource(available bool) {
	if h.noAdvertSource == !available {
		return
	}
	h.noAdvertSource = !available
	h.w.tracef("n%d can send adverts: %v", h.i+1, available)
	if h.alive { // a frozen process sees the event when it thaws
		for _, group := range slices.Sorted(maps.Keys(h.vrrp.virtuals)) {
			h.notifyAdvertSources(h.vrrp.virtuals[group])
		}
	}
}

// notifyAdvertSources tells the agent the source address, if any, of each of the virtual routers.
func (p *process) notifyAdvertSources(virtuals []core.VirtualRouter) {
	p.vrrp.sourceNotifiedAt = p.w.now
	p.vrrp.sourceKnownAt = 0
	for _, v := range virtuals {
		from := p.advertSource(v.Family)
		if p.noAdvertSource {
			from = netip.Addr{}
		}
		p.post(core.SourceChanged{Link: v.Link, Family: v.Family, Addr: from})
	}
}

func (p *process) receiveExternalAdvert(priority vrrpcompat.Priority) {
	if p.vrrp.sourceKnownAt == 0 && p.vrrp.sourceNotifiedAt < p.vrrp.lastDrainAt {
		p.vrrp.sourceKnownAt = p.w.now
	}
	better := priority >= 254 ||
		p.noAdvertSource && p.vrrp.sourceKnownAt != 0 && p.w.now-p.vrrp.sourceKnownAt > muteYieldDelay
	p.postAdverts(priority, func(f vrrpcompat.Family) netip.Addr { return externalRouterAddr[f] })
	if better {
		for group := range p.vrrp.virtuals {
			p.vrrp.outrankedAt[group] = p.w.now
		}
	}
}

// postAdverts delivers to the agent one advert of another router for each of its virtual routers.
func (p *process) postAdverts(priority vrrpcompat.Priority, source func(vrrpcompat.Family) netip.Addr) {
	for _, group := range slices.Sorted(maps.Keys(p.vrrp.virtuals)) {
		for _, v := range p.vrrp.virtuals[group] {
			p.post(core.AdvertReceived{
				Group:  group,
				Link:   v.Link,
				From:   source(v.Family),
				Advert: v.Advert(vrrpcompat.V3, priority),
			})
		}
	}
}

// deliversAdverts reports whether the hosts receive VRRP adverts.
func (e *Env) deliversAdverts() bool { return e.DeliverAdverts || e.ExternalRouter }

// broadcastAdvert delivers an advert from this host to the other hosts.
func (p *process) broadcastAdvert(v fsm.VRRP, from netip.Addr, a vrrpcompat.Advert) {
	if !p.w.env.deliversAdverts() || !p.hasCarrier(device) {
		return
	}
	for _, o := range p.w.hosts {
		if o == p.host || !o.isRunning() || !o.hasCarrier(device) {
			continue
		}
		for _, group := range slices.Sorted(maps.Keys(o.vrrp.virtuals)) {
			for _, s := range o.vrrp.virtuals[group] {
				if uint8(s.VRID) == v.ID && s.Family == vrrpcompat.FamilyOf(from) {
					o.post(core.AdvertReceived{Group: group, Link: s.Link, From: from, Advert: a})
				}
			}
		}
	}
}

// setRouterPriority starts a VRRP router other than the daemon on the host, or changes its priority.
// The router is Active for every group and never steps down. With priority 0, it resigns and exits.
func (h *host) setRouterPriority(priority vrrpcompat.Priority) {
	wasRunning := h.routerPriority != vrrpcompat.PriorityRelease
	h.routerPriority = priority
	if !wasRunning {
		h.tickRouter()
	}
}

// tickRouter sends the adverts of the host's other VRRP router, once per interval until it exits.
func (h *host) tickRouter() {
	for _, o := range h.w.hosts {
		if o != h && o.isRunning() {
			o.postAdverts(h.routerPriority, h.advertSource)
		}
	}
	if h.routerPriority != vrrpcompat.PriorityRelease {
		h.w.after(time.Second, h.tickRouter)
	}
}

// checkGate records a violation if the agent opens or extends the fence for addr despite a recent
// outranking advert. Only adverts drained from the mailbox in an earlier loop iteration count as
// known to the agent.
func (p *process) checkGate(addr netip.Addr) {
	for group, at := range p.vrrp.outrankedAt {
		for _, v := range p.vrrp.virtuals[group] {
			for _, a := range v.Addresses {
				if a == addr && at < p.vrrp.lastDrainAt && p.w.now-at < advertInterval*5/2 {
					p.w.violatef("n%d opens or extends the fence of %s although it received an outranking VRRP advert",
						p.i+1, addr)
				}
			}
		}
	}
}

// setAdvertInterval sets the VRRP advertisement interval of all groups.
func (e *Env) setAdvertInterval(d time.Duration) {
	for i := range e.Document.Groups {
		e.Document.Groups[i].VRRP.Interval = d
	}
}
