package groups

import (
	"cmp"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file decides whether this host may hold a group.

// A fault is the reason why this host could not hold a group lately.
type fault struct {
	reason  election.Unfit
	err     error // the error behind it; nil if there is none
	until   election.Instant
	retryAt election.Instant // when this host tries again, if it still is the owner
}

// failed makes the host unfit for the group for a while. err is the error behind that, if there is one.
func (g *group) markIneligible(reason election.Unfit, err error, wait time.Duration) {
	until := g.Now.Add(wait)
	g.fault = fault{reason, err, until, until}
	g.RenewSoon()
}

// wants reports whether this node should try to hold the group, and if not, why.
func (g *groupView) shouldHold() (string, bool) {
	switch {
	case g.deleted:
		return core.ReasonDeleted, false
	case !g.isOwner():
		return g.assignment().Reason.String(), false
	case g.mayBeHeldElsewhere():
		return "held-on", false
	case !g.groups.isCleanupDone():
		return "starting", false
	case g.isStale() && !g.isAwaitingNextOwner():
		return "stale", false
	case g.ReleasingAll:
		return "shutdown", false
	}
	if u := g.ineligibleReason(); u != 0 && u != election.UnfitConflict {
		return u.String(), false
	}
	if g.Unfenced && len(g.failingReasons()) > 0 { // nobody names another owner here, so this host lets go by itself
		return election.UnfitCheck.String(), false
	}
	return "", true
}

// awaitsNext reports whether a group that has a newer owner stays open until this node knows which one: only behind that can its open
// connections go on. That is safe as long as voters have confirmed the lease, because the next owner waits for their notes.
func (g *groupView) isAwaitingNextOwner() bool {
	return g.isOpen() && g.def.KeepFor > 0 && g.lease.unconfirmedSince == 0
}

// heldOn reports whether another node may still hold one of the addresses that this group has open or would open, without proof.
// Addresses that have yet to join an open group do not matter.
func (g *groupView) mayBeHeldElsewhere() bool {
	if !g.isOpen() {
		return len(g.lease.heldElsewhere) > 0
	}
	return g.lease.anyHeldElsewhere(slicesx.Difference(g.bound, g.joining.addrs))
}

// owns reports whether the applied state names this node as the owner. If it names another one, this node lets go at once, and
// does not wait for the end of the lease.
//
//quorate:rule shut-when-named-away
func (g *groupView) isOwner() bool {
	return g.State.Assignments[g.def.Name].Owner == g.Self.ID
}

// mayInherit reports whether an earlier process may have left the group open.
func (g *groupView) mayInherit() bool { return g.groups.PreviousRun.MayInherit(*g.def) }

// unfit returns the reason why this host cannot hold the group now, or zero if it can.
func (g *groupView) ineligibleReason() election.Unfit {
	switch {
	case g.Now < g.groups.manualReleaseUntil:
		return election.UnfitReleased
	case g.groups.isFenceMissing(), g.IsSuperseded(), g.lease.isQueueDelayTooLong():
		return election.UnfitKernel
	case !g.isOpen() && g.groups.VIPBlocklist.Ineligibility(*g.def) != 0:
		return g.groups.VIPBlocklist.Ineligibility(*g.def)
	case !g.resolved.known && !g.resolved.pending:
		return election.UnfitNoDevice
	case g.firstDownLink() != "":
		return election.UnfitNoCarrier
	case g.Now < g.fault.until:
		return g.fault.reason
	}
	return 0
}

// cause explains that reason to people. It is empty if there is none.
func (g *groupView) ineligibleDetail() string {
	u := g.ineligibleReason()
	switch {
	case u == 0:
		return strings.Join(g.failingReasons(), "; ")
	case g.IsSuperseded():
		return g.SupersededErr.Error()
	case g.groups.isFenceMissing():
		return g.FenceAttachErr.Error()
	case !g.isOpen() && u == g.groups.VIPBlocklist.Ineligibility(*g.def):
		return g.groups.VIPBlocklist.ManualVIPProblem(*g.def)
	case u == election.UnfitNoDevice && g.resolved.err != "":
		return g.resolved.err
	case u == election.UnfitConflict && g.conflict.ongoing:
		return g.conflict.String()
	case u == g.fault.reason && g.fault.err != nil:
		return g.fault.err.Error()
	}
	def := *g.def
	def.Interface = cmp.Or(g.firstDownLink(), def.Interface)
	return core.DescribeIneligible(u, def)
}

// fitness returns what this node tells the others about itself and the group: why it cannot hold the group or should not be
// chosen, and what is added to its priority.
func (g *groupView) eligibility() (election.Unfit, int16) {
	u, health := g.ineligibleReason(), g.healthStatus()
	if u == 0 && (g.readOnlyRouterView().ShouldHandOff() || len(health.failing) > 0 || len(health.pending) > 0 && !g.isOpen() && !g.mayInherit()) {
		u = election.UnfitCheck
	}
	if u == 0 {
		u = g.groups.LANs.Ineligibility(g.def)
	}
	return u, int16(health.priorityAdjustment)
}

// ails returns the reasons why this node should not be chosen for the group.
func (g *groupView) failingReasons() []string {
	health := g.healthStatus()
	reasons := health.failing
	if g.readOnlyRouterView().ShouldHandOff() {
		reasons = append(reasons, g.readOnlyRouterView().NoSourceProblem())
	}
	if problem := g.groups.LANs.Problem(g.def); problem != "" {
		reasons = append(reasons, problem)
	}
	if g.isOpen() {
		return reasons
	}
	return append(reasons, health.pending...)
}

// deadLink names a device of the group that cannot carry anything. It is empty if there is none.
func (g *groupView) firstDownLink() string {
	for _, p := range g.resolved.addrs {
		if down, _ := g.groups.IsDown(p.Link); down {
			return p.Link
		}
	}
	return ""
}

// mayBegin reports whether everything that an earlier process left on the host is gone, except for what groups keep. Until then
// this node asks for nothing.
//
//quorate:rule sweep-first
func (h *Groups) isCleanupDone() bool { return h.PreviousRun.Done }

// uncovered reports whether a device has no fence. Such a device would answer for any address that is on the host.
//
//quorate:rule fence-everywhere
func (h *Groups) isFenceMissing() bool { return h.FenceAttachErr != nil }

// fitnessChanged tells the other nodes and the leader's part of this one at once that this host can hold other groups than
// before.
func (h *Groups) onEligibilityChanged() {
	h.RenewSoon()
	h.MarkAllGroupsDirty()
	h.leader.Decide()
}

// covered notes whether all devices have the fence. While one has none the node holds nothing, because that device could answer
// for an address whose lease is over.
func (h *Groups) onFenceAttachResult(err error) {
	h.SetProblem("a device is without the fence, and this node holds nothing until that is mended", err)
	if (err == nil) != (h.FenceAttachErr == nil) {
		h.FenceAttachErr = err
		h.PreviousRun.DropIfIneligible()
		h.onEligibilityChanged()
	}
}

// standBack lets go of everything, including what an earlier process left. If err is nil, this cluster goes on again.
func (h *Groups) onSuperseded(err error) {
	h.SupersededErr = err
	for _, g := range h.all() {
		g.resolved.conflictFree = false // the other cluster may have the addresses
	}
	if err == nil {
		h.Log(core.Warn, "two clusters of one name and key stood back for each other, and this one goes on")
	} else {
		h.Log(core.Error, "this cluster stands back for another one of the same name and key; this node holds nothing any more", "error", err)
	}
	h.PreviousRun.DropIfIneligible()
	h.onEligibilityChanged()
}
