package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A behind has the addresses whose open connections go on here although another node owns the group by now. This host speaks as them
// to the owner alone, so for all others it is as silent as any other node. What makes it silent is the fence, and that has to stay
// until all of this was seen to be gone.
type behind struct {
	at     []vipctl.Address // empty if there are none
	until  election.Instant // then they are reset
	tendAt election.Instant // when to count them, and to greet the owner
	left   int              // how many there were at the last count
	gen    uint64           // the number of the Forsake under way, or zero
}

const (
	// tendEvery must be well below fence.Greeted.
	tendEvery = time.Second
	// firstTend is soon, because the next owner cannot pass anything on before it was greeted.
	firstTend = 20 * time.Millisecond
)

// former says since when this process knows who had the group before: see fsm.State.Former.
type former struct {
	who   fsm.InstanceID
	epoch uint64
	since election.Instant
}

// shares reports whether another node may have kept open connections of the group that is about to be opened here.
func (g *situation) shares() bool {
	f := &g.former
	return g.def.KeepFor > 0 && g.Relays && g.Fenced() && !f.who.IsZero() && f.who != g.Self.ID && g.Since(f.since) < g.def.KeepFor
}

// keep lets the open connections of a group go on here that leaves by plan, and then shuts the group. It returns false if they have to
// be reset. The next owner must be able to pass on what belongs to them, on a LAN where both are heard. And the fence has to keep all others
// from hearing them.
func (g *group) keep(why string) bool {
	if g.def.KeepFor == 0 || g.former.who != g.Self.ID {
		return false
	}
	next := g.assigned().Owner
	cannot := ""
	switch p := g.Peer(next); {
	case g.speaksFreely():
		cannot = "this host may speak for the group without owning it (speaks_for), so the LAN would hear two owners"
	case len(g.leaving.At) > 0: // they go in the same order, and their connections would go on too
		cannot = "the document has just taken addresses out of the group"
	case !p.Health.Relays:
		cannot = "it cannot pass on what belongs to them: that takes Linux 5.10 and fence: bpf"
	case !g.groups.LANs.Shared(g.name, p):
		cannot = "the two are not heard on the same LAN"
	}
	if cannot != "" {
		g.Say(core.Warn, "open connections are reset, although the group has keep_connections", "next", g.Name(next), "reason", cannot)
		return false
	}
	g.behind = behind{at: g.bound, until: g.Now.Add(g.def.KeepFor), tendAt: g.Now.Add(firstTend), left: 1}
	g.Say(core.Info, "open connections go on here behind the next owner", "for", g.def.KeepFor)
	g.shut(why)
	return true
}

// speaksFreely reports whether the fence lets this host speak as the group's addresses without owning them. Others would hear it then.
//
//quorate:rule kept-silent
func (g *situation) speaksFreely() bool {
	return slices.Contains(slices.Concat(g.SpeaksFor, g.groups.Guard.Serves()), g.def.Name)
}

// whileBehind looks after connections that go on here. It ends them when their time is over, and when the owner would not pass
// anything on to this host any more.
func (g *group) whileBehind() {
	b := &g.behind
	if len(b.at) == 0 || b.gen != 0 || g.phase == closing || g.phase == binding || g.early.gen != 0 { // it is just leaving, or coming back
		return
	}
	if !g.goesOnBehind() {
		b.gen = g.NextGen()
		g.Do(core.Forsake{Group: g.name, Gen: b.gen, At: b.at})
		return
	}
	if g.Now >= b.tendAt {
		g.Do(core.Tend{Group: g.name, At: b.at})
		b.tendAt = g.Now.Add(min(tendEvery, max(firstTend, 2*g.Since(g.since))))
	}
	g.WakeAt(min(b.tendAt, b.until))
}

func (g *situation) goesOnBehind() bool {
	b := &g.behind
	if _, away := core.Divide(b.at, *g.def); len(away) > 0 { // another group may get them, on this host too
		return false
	}
	return b.left > 0 && g.Now < b.until && g.def.KeepFor > 0 && !g.gone && (g.former.who == g.Self.ID || g.owns()) &&
		!g.groups.Hurries && !g.groups.uncovered() && g.groups.handOff <= g.Now
}

// forsaken notes that nothing of the connections is left here, or tries again.
func (h *Groups) forsaken(ev core.Forsaken) {
	g := h.byName[ev.Group]
	if g == nil || g.behind.gen != ev.Gen {
		return
	}
	h.Trouble("connections of "+ev.Group+" that went on here cannot be ended, and the fence stays until they are", ev.Err)
	if ev.Err == nil {
		g.Say(core.Info, "no connection of the group goes on here any more")
		g.behind = behind{}
		g.Touch()
		return
	}
	g.behind.gen, g.behind.until = 0, h.Now
	g.WakeAt(h.Now.Add(unbindRetry))
}
