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
const resetTimeout = 20 * time.Millisecond

// routedTime is for how long the fence stays open if routers lead to the group. With FRR they lead clients to the next owner after 50 ms
// at its own leaf, and after some 120 ms at the leaf of this node. The fence is shut 10 ms before the first of them, so that the last
// frames of this node have crossed the fabric when clients hear the next owner.
const routedHandoverDelay = 40 * time.Millisecond

// connections are the open connections to a group's addresses. When the group leaves by plan, they are reset before its fence is
// shut, because the fence would drop the RST that makes a client connect again.
//
// The fence stays open only for a short time, within the deadline that has proof. Nothing else changes by that: no deadline, no
// release, and no announcement. To the voters and to the next owner it looks as if this node had applied the new epoch a moment
// later (lease.md, section 3, wording 8).
type handoverState struct {
	reason   string           // why the group leaves
	closeAt  election.Instant // until when the fence stays open for that; zero if it does not
	resetGen uint64           // the number of the last ResetConnections; zero when it was answered
	// lingers has addresses whose connections were not reset when the group was let go, because this node might have stayed the
	// owner.
	lingering []vipctl.Address
}

// waits reports whether the fence stays open for that, or has done so.
func (c *handoverState) isStarted() bool { return c.closeAt != 0 }

// over ends the wait. linger has the addresses whose connections may go on if this node stays the owner.
func (c *handoverState) finish(linger []vipctl.Address) {
	c.reason, c.closeAt, c.lingering = "", 0, linger
}

// resetsOver reports whether no reset is under way. The shut fence holds back a late RST, so its entry has to stay until then.
//
//quorate:rule reset-over
func (c *handoverState) isResetDone() bool { return c.resetGen == 0 }

// leave lets go of an open group that this node should not hold any more.
func (g *group) handOver(reason string) {
	c := &g.handover
	if !c.isStarted() && g.canHandOverGracefully() {
		if g.tryKeepConnections(reason) {
			return
		}
		timeout := resetTimeout
		if g.def.Routed() {
			timeout = routedHandoverDelay
		}
		c.reason, c.closeAt, c.resetGen = reason, min(g.deadline, g.Now.Add(timeout)), g.NextGen()
		g.Emit(core.ResetConnections{Group: g.name, Gen: c.resetGen, Addrs: core.ZonedAddrs(g.FilterPresent(g.bound))})
	}
	if g.isHandingOver() {
		g.WakeAt(c.closeAt)
		return
	}
	if c.isStarted() {
		reason = c.reason
	}
	g.closeGroup(reason)
}

// parting reports whether the fence stays open for now. It is shut when the time for the resets is over, at the latest at its
// deadline. It is shut at once if there is any other reason than the plan to let the group go.
//
//quorate:rule part-briefly
func (g *groupView) isHandingOver() bool {
	return g.handover.closeAt != 0 && g.Now.Before(g.handover.closeAt) && g.canHandOverGracefully()
}

// mayPart reports whether the group leaves only by plan, and still has a lease that voters have confirmed.
func (g *groupView) canHandOverGracefully() bool {
	switch {
	case g.def.KeepConnections, !g.IsFenced():
		return false
	case g.phase != active, g.Now >= g.deadline, g.lease.unconfirmedSince != 0, g.isStale():
		return false
	case g.conflict.ongoing, g.mayBeHeldElsewhere():
		return false
	case g.epoch == 0: // the group was deleted, so no other node takes it over
		return false
	case g.confirmedEpoch == 0 && holdsOnQuorumLoss(g.def): // the earlier process may have held it without proof
		return false
	}
	u := g.ineligibleReason()
	return u == 0 || u == election.UnfitReleased
}

// connectionsReset takes the answer to a core.ResetConnections. The fence need not stay open for it any longer, except where routers still
// lead clients here.
func (h *Groups) onConnectionsReset(ev core.ConnectionsReset) {
	g := h.byName[ev.Group]
	if g == nil || g.handover.resetGen != ev.Gen {
		return
	}
	g.handover.resetGen = 0
	if g.handover.isStarted() && !g.def.Routed() {
		g.handover.closeAt = h.Now
	}
	g.MarkDirty()
}

// resets reports whether the connections of a group that is let go have to be ended on this host. If this node stays the owner
// they may go on, for instance when the cable was out for a moment.
func (g *groupView) shouldResetConnections() bool {
	if g.def.KeepConnections || g.LifetimeFence { // without a fence nothing holds back a late RST
		return false
	}
	return !g.isOwner() || g.deleted || g.Stopping || g.Unfenced
}

// endLingering ends connections that were left alone because this node might have stayed the owner, when another node was named.
// The fence is shut by then, so nobody hears what they still send.
func (g *group) resetLingeringConnections() {
	lingering, addrs := g.handover.lingering, g.def.Addrs()
	if len(lingering) == 0 || g.isOwner() || !g.groups.PreviousRun.Done || g.isOpen() || g.phase == closing {
		return
	}
	g.handover.finish(nil)
	if slices.ContainsFunc(lingering, func(p vipctl.Address) bool {
		return !slices.Contains(addrs, p.Prefix.Addr()) || g.groups.isAddressManaged(p)
	}) {
		return // the group has changed, and another group may have one of these addresses
	}
	g.purge(lingering)
}
