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

// outsideAddr is from where a router outside the cluster sends: higher than every host.
var externalRouterAddr = map[vrrpcompat.Family]netip.Addr{
	vrrpcompat.IPv4: netip.MustParseAddr("10.0.0.250"), vrrpcompat.IPv6: netip.MustParseAddr("fe80::fa"),
}

// outsideInterval is how often that one advertises, when it does, and the cluster.
const advertInterval = 200 * time.Millisecond

// ears is what one process hears of VRRP.
type vrrpState struct {
	virtuals map[string][]core.VirtualRouter // by group
	// outranked is the true time at which a better claim on a group was last put into
	// the mailbox, and taken that at which the last turn that took mail began and ended.
	outrankedAt map[string]time.Duration
	lastDrainAt time.Duration
	// mute is the true time at which the agent was last told that it can send nothing,
	// and unheard that at which it was first seen to know it; 0: not yet.
	sourceNotifiedAt, sourceKnownAt time.Duration
}

// muteKnown is after what time an agent that can send nothing gives way to every router.
const muteYieldDelay = 300 * time.Millisecond

// RunOutsider makes the run of a seed with a router outside that claims now and then, on hosts
// that lose the address from which their adverts come, and get it back.
// No host may open a group while a better claim stands which it has heard; if it can send
// nothing, each claim is better. Documents do not change meanwhile: a new virtual router has
// heard nobody.
//
// With some seeds only the last host can speak in the end, or none: then that one has each group,
// or anybody, and keeps it.
func RunExternalRouter(seed uint64, outranked fsm.Outranked, trace bool) *Chaos {
	env := chaosEnv(seed)
	env.ExternalRouter, env.Weights.Document, env.Weights.Member = true, 0, 0
	env.MuteHosts = [...]int{0, env.Hosts, env.Hosts - 1}[seed%3]
	for i := range env.Document.Groups {
		g := &env.Document.Groups[i]
		g.VRRP.Interval, g.VRRP.Outranked = advertInterval, outranked
	}
	return runChaos(env, seed, trace)
}

// unrest says which group is not where it can be advertised, or is passed round.
func (x *Chaos) checkAdvertiserPlacement() string {
	x.Run(manualReleaseHoldoff + time.Second)
	before := x.state(x.leader()).Assignments
	x.Run(3 * time.Second)
	speaker, st := x.hosts[len(x.hosts)-1].node, x.state(x.leader())
	_, member := st.Nodes[speaker.ID]
	for _, name := range slices.Sorted(maps.Keys(st.Assignments)) {
		switch a := st.Assignments[name]; {
		case a.Epoch != before[name].Epoch:
			return name + " is passed round"
		case x.env.MuteHosts == len(x.hosts)-1 && member && a.Owner != speaker.ID:
			return name + " is not with the host that can speak"
		}
	}
	return ""
}

// releasedFor is how long a host stays away from what was released by hand.
const manualReleaseHoldoff = 10 * time.Second

// outside has the router speak for a while, and fall silent for a while.
func (x *Chaos) tickExternalRouter() {
	if x.healed {
		return
	}
	if x.chance(0.05) {
		x.externalPriority = [...]vrrpcompat.Priority{0, 0, 100, 254, 255}[x.rng.IntN(5)]
		x.tracef("the router outside has priority %d", x.externalPriority)
	}
	if h := x.hosts[x.rng.IntN(len(x.hosts))]; x.chance(0.02) {
		h.setAdvertSource(h.noAdvertSource)
	}
	if x.externalPriority != 0 {
		for _, h := range x.hosts {
			if h.isRunning() && !h.noCarrier && !x.chance(0.1) {
				h.receiveExternalAdvert(x.externalPriority)
			}
		}
	}
	x.after(x.jitter(advertInterval/8, advertInterval/4), x.tickExternalRouter)
}

var errNoAdvertSource = errors.New("there is no address to send from")

// advertises gives the host an address from which adverts can come, or takes it away.
func (h *host) setAdvertSource(available bool) {
	if h.noAdvertSource == !available {
		return
	}
	h.noAdvertSource = !available
	h.w.tracef("n%d can send adverts: %v", h.i+1, available)
	if h.alive { // a frozen one learns it when it thaws
		for _, group := range slices.Sorted(maps.Keys(h.vrrp.virtuals)) {
			h.notifyAdvertSources(h.vrrp.virtuals[group])
		}
	}
}

// tellSources tells the agent from where it can speak for its virtual routers.
func (p *process) notifyAdvertSources(virtuals []core.VirtualRouter) {
	p.vrrp.sourceNotifiedAt, p.vrrp.sourceKnownAt = p.w.now, 0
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
	better := priority >= 254 || p.noAdvertSource && p.vrrp.sourceKnownAt != 0 && p.w.now-p.vrrp.sourceKnownAt > muteYieldDelay
	for _, group := range slices.Sorted(maps.Keys(p.vrrp.virtuals)) {
		for _, v := range p.vrrp.virtuals[group] {
			p.post(core.AdvertReceived{Group: group, Link: v.Link, From: externalRouterAddr[v.Family], Advert: v.Advert(vrrpcompat.V3, priority)})
		}
		if better {
			p.vrrp.outrankedAt[group] = p.w.now
		}
	}
}

// tellOthers has the other hosts hear an advert of this one.
func (p *process) broadcastAdvert(v fsm.VRRP, from netip.Addr, a vrrpcompat.Advert) {
	if !p.w.env.ExternalRouter || p.noCarrier {
		return
	}
	for _, o := range p.w.hosts {
		if o == p.host || !o.isRunning() || o.noCarrier {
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

// checkGate: what the agent has taken from its mailbox in an earlier turn it knows.
func (p *process) checkGate(addr netip.Addr) {
	for group, at := range p.vrrp.outrankedAt {
		for _, v := range p.vrrp.virtuals[group] {
			for _, a := range v.Addresses {
				if a == addr && at < p.vrrp.lastDrainAt && p.w.now-at < advertInterval*5/2 {
					p.w.violatef("n%d opens %s or keeps it open, and has heard a router with a better claim", p.i+1, addr)
				}
			}
		}
	}
}
