package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core/history"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl"
)

// This file decides whether this node should try to hold a group.

// shouldHold reports whether this node should try to hold the group. If not, the string gives the
// reason.
func (g *group) shouldHold() (string, bool) {
	switch {
	case g.lifecycle.deleted:
		return nodestatus.ReasonDeleted, false
	case !g.isOwner():
		return g.assignment().Reason.String(), false
	case g.mayBeHeldElsewhere():
		return "held-on", false
	case !g.groups.isCleanupDone():
		return "starting", false
	case g.lifecycle.isStale() && !g.isAwaitingNextOwner():
		return history.ReasonStale, false
	case g.shared.ReleasingAll:
		return "shutdown", false
	case g.backoff.blocksStart():
		return fsm.ReasonStartFailed.String(), false
	}
	if u := g.eligibility.ineligibleReason(); u != 0 && u != election.UnfitConflict {
		return u.String(), false
	}
	// In standalone mode no leader reassigns the group, so this host releases it.
	if g.shared.Standalone && len(g.eligibility.failingReasons()) > 0 {
		return election.UnfitCheckFailed.String(), false
	}
	return "", true
}

// isAwaitingNextOwner reports whether this node should keep serving a group after a voter has said
// that it was reassigned. The node does so until it learns who the new owner is, which it must know
// to keep its established connections alive. This is safe while a majority has confirmed the lease,
// because the voters make the new owner wait until that lease expires, unless this host's clock has
// stood still.
func (g *group) isAwaitingNextOwner() bool {
	confirmed := g.lease.unconfirmedSince == 0 && !g.groups.suspectsStoppedClock()
	return g.lifecycle.isOpen() && g.def.KeepFor > 0 && confirmed
}

// mayBeHeldElsewhere reports whether another node might still serve one of the group's addresses
// without a quorum (on_quorum_loss: hold). If this node already serves the group, addresses that
// have yet to be added are ignored.
func (g *group) mayBeHeldElsewhere() bool {
	if !g.lifecycle.isOpen() {
		return len(g.lease.heldElsewhere) > 0
	}
	return g.lease.anyHeldElsewhere(g.change.servedAddrs())
}

// isCleanupDone reports whether all stale state of the previous run is gone from the host, apart
// from the VIPs that this process continues to serve. Until then this node requests no leases.
//
//quorate:rule cleanup-before-first-renewal
func (gs *Groups) isCleanupDone() bool { return gs.PreviousRun.Done }

// isAddressInUse reports whether one of the group's addresses is still installed for another group
// or is being removed. The group must then wait. Otherwise the pending removal would delete the
// address, or its fence entry, after this group has installed it.
//
//quorate:rule await-address-removal
func (g *group) isAddressInUse() bool {
	// Also wait while this host is terminating connections left from when it last owned the group.
	if g.relay.isStopping() {
		return true
	}
	for _, addr := range g.def.ScopedAddrs() {
		matches := func(p vipctl.Address) bool { return p.ScopedAddr() == addr }
		for _, o := range g.groups.table.groupsWithAddr(addr) {
			if slices.ContainsFunc(o.change.leaving.Addrs, matches) ||
				o != g && slices.ContainsFunc(o.installed.bound, matches) {
				return true
			}
		}
	}
	return false
}

// needsLease reports whether this node must request the group's lease from the voters.
func (g *group) needsLease() bool {
	opening := g.lifecycle.phase == waiting || g.lifecycle.phase == probing
	return opening || g.lifecycle.isOpen() && !g.handover.isStarted()
}
