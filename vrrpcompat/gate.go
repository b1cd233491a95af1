package vrrpcompat

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/enum"
)

// A Policy says what the holder of a lease does when a router outside the cluster outranks it. Zero is invalid.
type Policy uint8

const (
	_ Policy = iota
	// PolicyYield means that it stays Backup until that router is gone.
	PolicyYield
	// PolicyHold means that it keeps the addresses and raises an alarm.
	PolicyHold
)

// String returns "yield" or "hold", which is how the configuration writes it.
func (p Policy) String() string { return enum.Name(p, "policy", "yield", "hold") }

// GateConfig has the settings of a Gate.
type GateConfig struct {
	Virtual Virtual
	// Priority is the priority in the cluster's adverts, 1 to 255.
	Priority Priority
	// Outranked says what to do about a router with a better claim.
	Outranked Policy
	// Listen is for how long a new Gate allows nothing, so that it hears a router that is Active already before this node
	// contradicts that one. One advert interval is enough, unless an advert is lost. If it is zero, both may answer until that
	// router's next advert.
	Listen time.Duration
}

// A Gate is the last of the three decisions on who answers. Raft has named this node or another one, the lease says whether it
// may answer now, and the Gate says whether a router outside the cluster has a better claim (design, section 3.5). The Gate does
// not know the other two decisions, and can only forbid what they allow: the caller opens a group only while the lease and all
// the group's Gates allow it. Every node has a Gate for each virtual router (interface, family and VRID), whether it holds the
// lease or not, so that a new holder knows at once which routers are there. Only Step changes it.
//
// A router outside outranks this node if Virtual.Refuse accepts its adverts and they have a higher priority, or the same priority
// and a higher address. It also does so if it cannot hear this node (Received.Unheard), because then it answers whatever this
// node sends. Such a claim lasts until that router was silent for the Active_Down_Interval of a backup with our priority. An
// advert with which it does not outrank this node neither ends the claim nor prolongs it. The router is still Active then, as for
// a Backup that preempts, and it does no harm to wait. Priority 0 ends the claim after our Skew_Time.
//
// A claim lasts for at least one interval of the claimant, whatever that sends after its first advert. So the verdict changes at
// most twice in an advert interval, even if adverts and releases alternate. A Gate never waits longer than that to allow the
// group again, because meanwhile nobody may be answering.
//
// The adverts of the cluster's own nodes are no claims. Until the caller has named these nodes by Insiders, they look like
// strangers. So name them before the first advert comes.
type Gate struct {
	cfg            GateConfig
	source         netip.Addr
	clusterSources []netip.Addr
	advertising    bool
	listening      bool
	listenUntil    election.Instant // when listening ends
	rivals         []rivalState     // the claims that stand, at most maxRivals
	conflict       conflictState
}

// A Rival is a router outside the cluster that outranks this node.
type Rival struct {
	From     netip.Addr
	Priority Priority
	Interval Centis
}

// A rival is a Rival's claim.
type rivalState struct {
	Rival
	version   Version
	firstSeen election.Instant // when it was first heard
	lastSeen  election.Instant // when it was last heard
	expiresAt election.Instant // when it ends
	extended  bool             // it was prolonged once because we woke late
}

// maxRivals bounds how many claims are kept apart. If more routers than that outrank this node, somebody forges them. Then the
// claims count that last longest.
const maxRivals = 8

// NewGate returns a Gate that has heard nobody yet. The error names the field, the value and the bound.
func NewGate(now election.Instant, cfg GateConfig) (*Gate, error) {
	if err := cfg.Virtual.Validate(); err != nil {
		return nil, err
	}
	switch {
	case cfg.Priority == 0:
		return nil, fmt.Errorf("virtual router %d: priority is 0, must be 1 to 255: 0 is how a router says that it stops", cfg.Virtual.VRID)
	case cfg.Outranked != PolicyYield && cfg.Outranked != PolicyHold:
		return nil, fmt.Errorf("virtual router %d: outranked is %v, must be %v or %v", cfg.Virtual.VRID, cfg.Outranked, PolicyYield, PolicyHold)
	case cfg.Listen < 0:
		return nil, fmt.Errorf("virtual router %d: time to listen is %s, must not be negative", cfg.Virtual.VRID, cfg.Listen)
	}
	return &Gate{cfg: cfg, listening: cfg.Listen > 0, listenUntil: now.Add(cfg.Listen)}, nil
}

// Allows reports whether this node may answer for the addresses, as far as routers outside are concerned.
func (g *Gate) Allows() bool {
	return !g.listening && (g.cfg.Outranked == PolicyHold || len(g.rivals) == 0)
}

// Outranked returns the strongest router outside that outranks this node, and false if none does.
func (g *Gate) Outranked() (Rival, bool) {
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

// Wake returns when the next Tick is due, and false if none is. It may change with every Step.
func (g *Gate) Wake() (at election.Instant, ok bool) {
	at, ok = earliest(g.conflict.endsAt, g.conflict.active, g.listenUntil, g.listening)
	for _, r := range g.rivals {
		at, ok = earliest(at, ok, r.expiresAt, true)
	}
	return at, ok
}

// Step takes an event and returns what to do about it, in order. Instants must not go back. As with a Router, the adverts in the
// socket have to come before a Tick. Events that only a Router has do nothing.
func (g *Gate) Step(now election.Instant, ev Event) []Effect {
	switch ev := ev.(type) {
	case LinkUp:
		g.source = ev.Source.WithZone("")
	case LinkDown:
		g.source = netip.Addr{}
	case Insiders:
		return g.setClusterSources(ev.From)
	case Speaking:
		if ev.Yes != g.advertising {
			g.advertising, g.conflict = ev.Yes, conflictState{}
		}
	case Received:
		return g.onAdvert(now, ev)
	case Tick:
		return g.onTick(now)
	}
	return nil
}

// setInsiders drops the claims of the cluster's own nodes. A node that has just joined may have been heard before it was named.
func (g *Gate) setClusterSources(from []netip.Addr) []Effect {
	g.clusterSources = g.clusterSources[:0]
	for _, a := range from {
		g.clusterSources = append(g.clusterSources, a.WithZone(""))
	}
	return g.applyChange(func() {
		g.rivals = slices.DeleteFunc(g.rivals, func(r rivalState) bool { return slices.Contains(g.clusterSources, r.From) })
	})
}

func (g *Gate) onAdvert(now election.Instant, ev Received) []Effect {
	from, self, a := ev.From.WithZone(""), ev.localAddr(g.source), ev.Advert
	if slices.Contains(g.clusterSources, from) {
		return nil
	}
	if reject := g.cfg.Virtual.Refuse(a, from, self); reject != nil {
		return []Effect{Refused{from, reject}}
	}
	switch {
	case a.Priority == Release:
		return g.onRelease(now, from)
	case ev.Unheard, claim{a.Priority, from}.outranks(claim{g.cfg.Priority, self}):
		return g.applyChange(func() { g.recordClaim(now, from, a) })
	case g.advertising: // it advertises although this node outranks it and is Active
		return g.conflict.onLosingAdvert(now, g.cfg.Priority, g.cfg.Virtual.Interval, a.Interval)
	}
	return nil
}

// claimed begins a claim, or prolongs the one that there is.
func (g *Gate) recordClaim(now election.Instant, from netip.Addr, a Advert) {
	i := slices.IndexFunc(g.rivals, func(r rivalState) bool { return r.From == from })
	if i < 0 {
		i = g.allocRival()
		g.rivals[i] = rivalState{firstSeen: now}
	}
	r := &g.rivals[i]
	if a.Version == V2 && r.version == V3 && now.Sub(r.lastSeen) < 2*r.Interval.Duration() {
		return // this repeats a version 3 advert for older routers (RFC 9568, section 8.4.2)
	}
	*r = rivalState{
		Rival: Rival{from, a.Priority, a.Interval}, version: a.Version, firstSeen: r.firstSeen,
		lastSeen: now, expiresAt: now.Add(a.Version.DownInterval(g.cfg.Priority, a.Interval)),
	}
}

// place returns the index for a new claim. If there is no room, the new claim replaces the one that would end first.
func (g *Gate) allocRival() int {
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

// released takes an advert with priority 0. An Active node answers it with an advert, because other backups count their Skew_Time
// from here.
func (g *Gate) onRelease(now election.Instant, from netip.Addr) []Effect {
	for i := range g.rivals {
		if r := &g.rivals[i]; r.From == from {
			skew := now.Add(r.version.Skew(g.cfg.Priority, r.Interval))
			r.expiresAt = min(r.expiresAt, max(skew, r.firstSeen.Add(r.Interval.Duration())))
		}
	}
	if g.advertising && g.conflict.allowReply(now, g.cfg.Virtual.Interval) {
		return []Effect{Send{g.cfg.Priority}}
	}
	return nil
}

func (g *Gate) onTick(now election.Instant) []Effect {
	out := g.applyChange(func() {
		g.listening = g.listening && now < g.listenUntil
		g.rivals = slices.DeleteFunc(g.rivals, func(r rivalState) bool { return now >= r.expiresAt && !expiredDuringPause(r, now) })
		for i := range g.rivals {
			if r := &g.rivals[i]; now >= r.expiresAt {
				r.extended, r.expiresAt = true, now.Add(r.Interval.Duration()+r.version.Skew(g.cfg.Priority, r.Interval))
			}
		}
	})
	if g.conflict.expire(now) {
		out = append(out, Announce{})
	}
	return out
}

// late reports whether a claim has run out while this process did not run. In that time nothing was heard, so the Gate listens
// for one more interval, once.
func expiredDuringPause(r rivalState, now election.Instant) bool {
	return !r.extended && now.Sub(r.expiresAt) > r.Interval.Duration()
}

// settle makes a change, and returns what follows if that changes whether the Gate allows the group.
func (g *Gate) applyChange(change func()) []Effect {
	allowed, outranked := g.Allows(), len(g.rivals) > 0
	change()
	var out []Effect
	if by, now := g.Outranked(); g.cfg.Outranked == PolicyHold && now != outranked {
		if now {
			out = append(out, Alarm{by})
		} else {
			out = append(out, AlarmOver{})
			if g.advertising {
				out = append(out, Announce{}) // hosts and switches may have believed the other router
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
