package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file has the transitions that retry a group's failed service. If the group is still on this
// node when the serviceBackoff ends, no other node was better, and the node starts the service again
// in place.

// restartIfDue restarts a failed service in place once its backoff has passed.
func (g *group) restartIfDue() {
	at, ok := g.restartAt()
	if ok && g.shared.Now >= at {
		g.restartService()
	} else if ok {
		g.WakeAt(at)
	}
}

// restartAt returns when this node will restart its failed service, or false if it will not.
func (g *group) restartAt() (election.Instant, bool) {
	if !g.canRestartService() {
		return 0, false
	}
	if g.ownerChecks.isRestarting { // on request
		return g.shared.Now, true
	}
	return g.backoff.endsAtAfter(g.ownerChecks.failure), true
}

// canRestartService reports whether the service has failed on this node, and a hook could start it
// again. A node that holds the group without a quorum would not get it back.
func (g *group) canRestartService() bool {
	if !g.ownerChecks.isFailing || g.lifecycle.phase != active || !g.isOwner() || g.handover.isStarted() {
		return false
	}
	return startHook(g.service) != "" && g.lease.unconfirmedSince == 0 && !g.shared.Stopping
}

// nextAttemptAt returns when this node will start the failed service, or will be given the group for
// that. It returns false if no backoff is pending, or if the group belongs to another node.
func (g *group) nextAttemptAt() (election.Instant, bool) {
	if g.isOwner() && g.backoff.blocksStart() {
		return g.backoff.endsAt(), true
	}
	if g.assignment().Owner.IsZero() && g.backoff.isActive() && startHook(g.service) != "" {
		reason, _ := g.eligibility.report()
		isAllowed := eligibility.IsAllowed(g.shared.State, g.shared.Self, g.def)
		return g.backoff.endsAt(), reason == election.UnfitBackoff && isAllowed
	}
	return g.restartAt()
}

// retryNow makes the next attempt due in the next step. nextAttemptAt must have returned true.
func (g *group) retryNow() {
	g.backoff.skip()
	g.ownerChecks.setRestarting(g.canRestartService())
	g.MarkDirty()
	g.shared.RenewSoon()
}

// restartService releases the group. This node is still the owner and takes the group again, so the
// service stops and starts by the same steps as in a move.
func (g *group) restartService() {
	g.LogForGroup(core.Warn, "restarting the service in place", "error", g.ownerChecks.failure.Detail.Text)
	g.ownerChecks.setRestarting(true)
	g.closeGroup(nodestatus.ReasonServiceRestarted)
}

// updateTogether tells each group which groups the cluster configuration keeps together with it.
func (gs *Groups) updateTogether() {
	for _, set := range gs.shared.State.Document.AffinitySets() {
		together := slicesx.Map(set, func(g *fsm.Group) *groupEnv { return &gs.table.byName[g.Name].groupEnv })
		for _, g := range set {
			gs.table.byName[g.Name].backoff.setTogether(together)
		}
	}
}
