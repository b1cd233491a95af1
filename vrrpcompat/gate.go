package vrrpcompat

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/enum"
)

// An OutrankedPolicy determines how a lease holder reacts when a router outside the cluster
// outranks it. Zero is invalid.
type OutrankedPolicy uint8

const (
	_ OutrankedPolicy = iota
	// PolicyYield makes the node stay Backup until the external router that outranks it is gone.
	PolicyYield
	// PolicyHold makes the node keep the VIPs and raise an alarm when an external router outranks
	// it.
	PolicyHold
)

// String returns "yield" or "hold", as written in a configuration file.
func (p OutrankedPolicy) String() string { return enum.Name(p, "policy", "yield", "hold") }

// YieldGateConfig configures a YieldGate.
type YieldGateConfig struct {
	Virtual VirtualRouter
	// Priority is the priority in the cluster's adverts, 1 to 255.
	Priority Priority
	// Outranked is the reaction to an external router that outranks this node.
	Outranked OutrankedPolicy
	// Listen is how long a new YieldGate only listens for adverts before it allows this node to
	// serve the VIPs, so that it can detect a router that is already Active. One advert interval is
	// enough unless an advert is lost. With zero, both this node and that router might serve the
	// VIPs until that router's next advert.
	Listen time.Duration
}

// A YieldGate decides whether a cluster node must yield its VIPs to a VRRP router outside the
// cluster. It is the last of three decisions: Raft assigns the owner, the lease determines whether
// the owner may serve now, and the YieldGate checks for an external router with a better claim
// (design.md, section 3.5). The YieldGate is independent of the other two and can only veto them:
// the caller serves a group only while the lease and all of the group's Gates allow it.
//
// Every node runs a YieldGate for each virtual router (interface, family and VRID), whether or not
// it holds the lease, so that a new owner already knows the external routers. Only Step modifies a
// YieldGate.
//
// An external router outranks this node if VirtualRouter.CheckAdvert accepts its adverts and they
// carry a higher priority, or the same priority and a higher source address. So does a router that
// local adverts cannot reach (AdvertReceived.Unheard), because it stays Active regardless. The
// router's claim expires after the Active_Down_Interval of a backup with the local priority. An
// advert that does not outrank this node neither ends nor extends the claim: the router is still
// Active, and waiting is harmless, as it is for a preempting Backup. Priority 0 ends the claim
// after the local Skew_Time.
//
// A claim lasts at least one of the claimant's intervals, regardless of its later adverts. The
// verdict therefore changes at most twice per interval, even if claims and releases alternate.
// There is no further damping, because the VIPs may be down while the YieldGate waits.
//
// Adverts from the cluster's own nodes are not claims. Either withhold them, and deliver
// RetractClaim for one that is recognised late, or deliver SetClusterSources before the first
// advert. The latter is sufficient only if no other VRRP router ever runs at a node's address.
type YieldGate struct {
	cfg            YieldGateConfig
	source         netip.Addr
	clusterSources []netip.Addr
	advertising    bool
	listening      bool
	listenUntil    election.Instant // end of the initial listening period
	// External routers that currently outrank this node; at most maxRivals.
	rivals   []rivalState
	conflict conflictState
}

// A Rival is a router outside the cluster that outranks this node.
type Rival struct {
	From     netip.Addr
	Priority Priority
	Interval Centis
}

// A rivalState tracks one external router's claim to the VIPs, which is active while that
// router's adverts outrank this node.
type rivalState struct {
	Rival
	version   Version
	firstSeen election.Instant // arrival of the first advert
	lastSeen  election.Instant // arrival of the latest advert
	expiresAt election.Instant // when the router stops counting as outranking this node
	// expiresAt was already postponed once because this process was paused.
	extended bool
}

// maxRivals limits how many external routers that outrank this node a YieldGate tracks. A larger
// number indicates forged adverts; the YieldGate then keeps the entries that expire last.
const maxRivals = 8

// NewYieldGate returns a YieldGate that knows of no external routers yet. If cfg is invalid, the
// error names the field, its value and its limits.
func NewYieldGate(now election.Instant, cfg YieldGateConfig) (*YieldGate, error) {
	if err := cfg.Virtual.Validate(); err != nil {
		return nil, err
	}
	switch {
	case cfg.Priority == 0:
		return nil, fmt.Errorf("virtual router %d: priority is 0, must be 1 to 255: 0 is reserved for a router that is stopping",
			cfg.Virtual.VRID)
	case cfg.Outranked != PolicyYield && cfg.Outranked != PolicyHold:
		return nil, fmt.Errorf("virtual router %d: outranked is %v, must be %v or %v",
			cfg.Virtual.VRID, cfg.Outranked, PolicyYield, PolicyHold)
	case cfg.Listen < 0:
		return nil, fmt.Errorf("virtual router %d: listen time is %s, must not be negative",
			cfg.Virtual.VRID, cfg.Listen)
	}
	return &YieldGate{cfg: cfg, listening: cfg.Listen > 0, listenUntil: now.Add(cfg.Listen)}, nil
}

// Allows reports whether this node is allowed to serve the VIPs, as far as VRRP routers outside the
// cluster are concerned.
func (g *YieldGate) Allows() bool {
	return !g.listening && (g.cfg.Outranked == PolicyHold || len(g.rivals) == 0)
}

// Outranked returns the highest-ranked external router that outranks this node, or false if there
// is none.
func (g *YieldGate) Outranked() (Rival, bool) {
	if len(g.rivals) == 0 {
		return Rival{}, false
	}
	best := slices.MaxFunc(g.rivals, func(a, b rivalState) int {
		if (claim{a.Priority, a.From}).outranks(claim{b.Priority, b.From}) {
			return 1
		}
		return -1
	})
	return best.Rival, true
}

// NextTick returns the time at which the next Tick is due, or false if no timer is running. The
// result may change with every Step.
func (g *YieldGate) NextTick() (at election.Instant, ok bool) {
	at, ok = earliest(g.conflict.endsAt, g.conflict.active, g.listenUntil, g.listening)
	for _, r := range g.rivals {
		at, ok = earliest(at, ok, r.expiresAt, true)
	}
	return at, ok
}

// Step handles an event and returns the effects to perform, in order. now must never decrease. As
// with a Router, deliver queued adverts before a Tick. Events that apply only to a Router are
// ignored.
func (g *YieldGate) Step(now election.Instant, ev Event) []Effect {
	switch ev := ev.(type) {
	case LinkUp:
		g.source = ev.Source.WithZone("")
	case LinkDown:
		g.source = netip.Addr{}
	case SetClusterSources:
		return g.setClusterSources(ev.From)
	case RetractClaim:
		return g.dropClaims(ev.From.WithZone(""))
	case SetServing:
		if ev.Yes != g.advertising {
			g.advertising = ev.Yes
			g.conflict = conflictState{}
		}
	case AdvertReceived:
		return g.onAdvert(now, ev)
	case Tick:
		return g.onTick(now)
	}
	return nil
}

// setClusterSources stores the source addresses of the cluster's other nodes, and removes those
// addresses from the list of external routers. A node that has just joined can be on that list,
// because its adverts may arrive before its address is known.
func (g *YieldGate) setClusterSources(from []netip.Addr) []Effect {
	g.clusterSources = g.clusterSources[:0]
	for _, a := range from {
		g.clusterSources = append(g.clusterSources, a.WithZone(""))
	}
	return g.dropClaims(g.clusterSources...)
}

// dropClaims ends the claims of the routers with the given addresses.
func (g *YieldGate) dropClaims(from ...netip.Addr) []Effect {
	return g.applyChange(func() {
		g.rivals = slices.DeleteFunc(g.rivals, func(r rivalState) bool { return slices.Contains(from, r.From) })
	})
}

func (g *YieldGate) onAdvert(now election.Instant, ev AdvertReceived) []Effect {
	from := ev.From.WithZone("")
	self := ev.localAddr(g.source)
	a := ev.Advert
	if slices.Contains(g.clusterSources, from) {
		return nil
	}
	if reject := g.cfg.Virtual.CheckAdvert(a, from, self); reject != nil {
		return []Effect{AdvertRejected{from, reject}}
	}
	switch {
	case a.Priority == PriorityRelease:
		return g.onRelease(now, from)
	case ev.Unheard, claim{a.Priority, from}.outranks(claim{g.cfg.Priority, self}):
		return g.applyChange(func() { g.recordClaim(now, from, a) })
	case g.advertising: // this node is Active and outranks the sender
		return g.conflict.onLosingAdvert(now, g.cfg.Priority, g.cfg.Virtual.Interval, a.Interval)
	}
	return nil
}

// recordClaim records that the external router with the address from outranks this node, and starts
// or restarts the timer after which that record expires.
func (g *YieldGate) recordClaim(now election.Instant, from netip.Addr, a Advert) {
	i := slices.IndexFunc(g.rivals, func(r rivalState) bool { return r.From == from })
	if i < 0 {
		i = g.allocRival()
		g.rivals[i] = rivalState{firstSeen: now}
	}
	r := &g.rivals[i]
	if a.Version == V2 && r.version == V3 && now.Sub(r.lastSeen) < 2*r.Interval.Duration() {
		return // ignore the version 2 copy of a version 3 advert (RFC 9568, section 8.4.2)
	}
	*r = rivalState{
		Rival:     Rival{from, a.Priority, a.Interval},
		version:   a.Version,
		firstSeen: r.firstSeen,
		lastSeen:  now,
		expiresAt: now.Add(a.Version.DownInterval(g.cfg.Priority, a.Interval)),
	}
}

// allocRival returns the index in g.rivals at which to record another router that outranks this
// node. If the table is full, it reuses the entry that expires first.
func (g *YieldGate) allocRival() int {
	if len(g.rivals) < maxRivals {
		g.rivals = append(g.rivals, rivalState{})
		return len(g.rivals) - 1
	}
	first := 0
	for i, r := range g.rivals {
		if r.expiresAt < g.rivals[first].expiresAt {
			first = i
		}
	}
	return first
}

// onRelease handles an advert with priority 0. An Active node replies with its own advert, because
// other backups would otherwise take over after their Skew_Time.
func (g *YieldGate) onRelease(now election.Instant, from netip.Addr) []Effect {
	for i := range g.rivals {
		if r := &g.rivals[i]; r.From == from {
			skew := now.Add(r.version.Skew(g.cfg.Priority, r.Interval))
			r.expiresAt = min(r.expiresAt, max(skew, r.firstSeen.Add(r.Interval.Duration())))
		}
	}
	if g.advertising && g.conflict.allowReply(now, g.cfg.Virtual.Interval) {
		return []Effect{SendAdvert{g.cfg.Priority}}
	}
	return nil
}

func (g *YieldGate) onTick(now election.Instant) []Effect {
	out := g.applyChange(func() {
		g.listening = g.listening && now < g.listenUntil
		g.rivals = slices.DeleteFunc(g.rivals, func(r rivalState) bool {
			return now >= r.expiresAt && !expiredDuringPause(r, now)
		})
		for i := range g.rivals {
			if r := &g.rivals[i]; now >= r.expiresAt {
				r.extended = true
				r.expiresAt = now.Add(r.Interval.Duration() + r.version.Skew(g.cfg.Priority, r.Interval))
			}
		}
	})
	if g.conflict.expire(now) {
		out = append(out, Announce{})
	}
	return out
}

// expiredDuringPause reports whether the entry for an external router expired more than one of its
// intervals ago. That means that this process was paused and could not receive its adverts. The
// Gate then extends the entry by one interval and the Skew_Time, but only once.
func expiredDuringPause(r rivalState, now election.Instant) bool {
	return !r.extended && now.Sub(r.expiresAt) > r.Interval.Duration()
}

// applyChange calls change and returns the actions that the caller must take as a result: Yield or
// Resume if this node has lost or gained permission to serve the VIPs (see Allows), and
// OutrankedAlarm or OutrankedAlarmCleared if the alarm state changed.
func (g *YieldGate) applyChange(change func()) []Effect {
	allowed := g.Allows()
	outranked := len(g.rivals) > 0
	change()
	var out []Effect
	if by, now := g.Outranked(); g.cfg.Outranked == PolicyHold && now != outranked {
		if now {
			out = append(out, OutrankedAlarm{by})
		} else {
			out = append(out, OutrankedAlarmCleared{})
			if g.advertising {
				// Announce the VIPs, because hosts and switches may still send their traffic to the
				// external router.
				out = append(out, Announce{})
			}
		}
	}
	switch now := g.Allows(); {
	case now && !allowed:
		out = append(out, Resume{})
	case !now && allowed:
		by, _ := g.Outranked()
		out = append(out, Yield{by})
	}
	return out
}
