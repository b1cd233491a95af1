package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// resetTime is the longest time that the fence stays open for connections to be reset. On an idle machine that takes a
// millisecond, and then nobody waits longer. On a busy one 5 ms were not enough.
const resetTime = 20 * time.Millisecond

// routedTime is for how long the fence stays open if routers lead to the group. With FRR they lead clients to the next owner after 50 ms
// at its own leaf, and after some 120 ms at the leaf of this node. The fence is shut 10 ms before the first of them, so that the last
// frames of this node have crossed the fabric when clients hear the next owner.
const routedTime = 40 * time.Millisecond

// connections are the open connections to a group's addresses. When the group leaves by plan, they are reset before its fence is
// shut, because the fence would drop the RST that makes a client connect again.
//
// The fence stays open only for a short time, within the deadline that has proof. Nothing else changes by that: no deadline, no
// release, and no announcement. To the voters and to the next owner it looks as if this node had applied the new epoch a moment
// later (lease.md, section 3, wording 8).
type connections struct {
	why       string           // why the group leaves
	until     election.Instant // until when the fence stays open for that; zero if it does not
	resetting uint64           // the number of the last ResetConnections; zero when it was answered
	// lingers has addresses whose connections were not reset when the group was let go, because this node might have stayed the
	// owner.
	lingers []vipctl.Address
}

// waits reports whether the fence stays open for that, or has done so.
func (c *connections) waits() bool { return c.until != 0 }

// over ends the wait. linger has the addresses whose connections may go on if this node stays the owner.
func (c *connections) over(linger []vipctl.Address) { c.why, c.until, c.lingers = "", 0, linger }

// resetsOver reports whether no reset is under way. The shut fence holds back a late RST, so its entry has to stay until then.
//
//quorate:rule reset-over
func (c *connections) resetsOver() bool { return c.resetting == 0 }

// leave lets go of an open group that this node should not hold any more.
func (g *group) leave(why string) {
	c := &g.conns
	if !c.waits() && g.mayPart() {
		if g.keep(why) {
			return
		}
		longest := resetTime
		if g.def.Routed() {
			longest = routedTime
		}
		c.why, c.until, c.resetting = why, min(g.deadline, g.Now.Add(longest)), g.NextGen()
		g.Do(core.ResetConnections{Group: g.name, Gen: c.resetting, Addrs: core.OnLinks(g.Here(g.bound))})
	}
	if g.parting() {
		g.WakeAt(c.until)
		return
	}
	if c.waits() {
		why = c.why
	}
	g.shut(why)
}

// parting reports whether the fence stays open for now. It is shut when the time for the resets is over, at the latest at its
// deadline. It is shut at once if there is any other reason than the plan to let the group go.
//
//quorate:rule part-briefly
func (g *situation) parting() bool {
	return g.conns.until != 0 && g.Now.Before(g.conns.until) && g.mayPart()
}

// mayPart reports whether the group leaves only by plan, and still has a lease that voters have confirmed.
func (g *situation) mayPart() bool {
	switch {
	case g.def.KeepConnections, !g.Fenced():
		return false
	case g.phase != active, g.Now >= g.deadline, g.permit.unproven != 0, g.outdated():
		return false
	case g.conflict.yes, g.heldOn():
		return false
	case g.epoch == 0: // the group was deleted, so no other node takes it over
		return false
	case g.proof == 0 && holdAsked(g.def): // the earlier process may have held it without proof
		return false
	}
	u := g.unfit()
	return u == 0 || u == election.UnfitReleased
}

// connectionsReset takes the answer to a core.ResetConnections. The fence need not stay open for it any longer, except where routers still
// lead clients here.
func (h *Groups) connectionsReset(ev core.ConnectionsReset) {
	g := h.byName[ev.Group]
	if g == nil || g.conns.resetting != ev.Gen {
		return
	}
	g.conns.resetting = 0
	if g.conns.waits() && !g.def.Routed() {
		g.conns.until = h.Now
	}
	g.Touch()
}

// resets reports whether the connections of a group that is let go have to be ended on this host. If this node stays the owner
// they may go on, for instance when the cable was out for a moment.
func (g *situation) resets() bool {
	if g.def.KeepConnections || g.LifetimeFence { // without a fence nothing holds back a late RST
		return false
	}
	return !g.owns() || g.gone || g.Stopping || g.Unfenced
}

// endLingering ends connections that were left alone because this node might have stayed the owner, when another node was named.
// The fence is shut by then, so nobody hears what they still send.
func (g *group) endLingering() {
	at, addrs := g.conns.lingers, g.def.Addrs()
	if len(at) == 0 || g.owns() || !g.groups.Past.Swept || g.open() || g.phase == closing {
		return
	}
	g.conns.over(nil)
	if slices.ContainsFunc(at, func(p vipctl.Address) bool {
		return !slices.Contains(addrs, p.Prefix.Addr()) || g.groups.handled(p)
	}) {
		return // the group has changed, and another group may have one of these addresses
	}
	g.purge(at)
}
