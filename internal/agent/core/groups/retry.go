package groups

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file retries a group's failed service, at the times that service.Backoff sets.
//
// A standby cannot test a service that only the owner runs, so it would always look eligible, and a
// service that fails everywhere would move the group from node to node forever. A node on which the
// service has failed therefore reports that it is backing off. If the group is still on the node when
// the backoff ends, no other node was better, and the node starts the service again in place.

// recordFailure starts the backoff after a failed attempt.
func (g *group) recordFailure(a service.FailedAttempt) {
	g.backoff = g.backoff.After(a)
	if left := g.backoff.End(false).Sub(g.shared.Now); left > 0 {
		g.LogForGroup(core.Warn, "backing off after the service failed",
			"failed", a.Subject, "error", a.Detail.Text, "for", left, "failures", g.backoff.Failures)
	}
	g.shared.RenewSoon()
}

// onStartFailed releases a group whose before_active hook has failed, and starts the backoff.
func (g *group) onStartFailed(failure string) {
	if g.backoff.Failures == 0 || !g.isStartUnproven() { // further failures would only fill the history
		g.groups.history.OnStartFailed(g.name, failure)
	}
	g.startError = failure
	g.recordFailure(service.FailedAttempt{
		Cause:   service.StartFailed,
		At:      g.shared.Now,
		Epoch:   g.lifecycle.epoch,
		Subject: "the before_active hook",
		Detail:  nodestatus.Failure{Text: failure},
	})
	g.closeGroup(fsm.ReasonStartFailed.String())
	g.groups.leader.Decide()
}

// onStartSucceeded is called when the before_active hook has succeeded.
func (g *group) onStartSucceeded() {
	g.startError = ""
	if len(g.ownerOnlyChecks()) == 0 { // nothing else can fail
		g.backoff.OnWorking(service.StableAfter)
	}
}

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
	next := g.backoff.After(g.ownerChecks.failure)
	return next.End(false), true
}

// canRestartService reports whether the service has failed on this node, and a hook could start it
// again. A node that holds the group without a quorum would not get it back.
func (g *group) canRestartService() bool {
	if !g.ownerChecks.isFailing || g.lifecycle.phase != active || !g.isOwner() || g.handover.isStarted() {
		return false
	}
	return g.startHook() != "" && g.lease.unconfirmedSince == 0 && !g.shared.Stopping
}

// startHook returns the first hook that a start of the service runs, or "" if there is none.
func (g *group) startHook() core.Hook {
	hook, _ := slicesx.Find([]core.Hook{core.HookBeforeActive, core.HookActive}, g.service.Has)
	return hook
}

// nextAttemptAt returns when this node will start the failed service, or will be given the group for
// that. It returns false if no backoff is pending, or if the group belongs to another node.
func (g *group) nextAttemptAt() (election.Instant, bool) {
	if g.isOwner() && g.isBackingOffFromStart() {
		return g.backoffEnd(), true
	}
	if g.assignment().Owner.IsZero() && g.isBackingOff() && g.startHook() != "" {
		reason, _ := g.eligibility()
		return g.backoffEnd(), reason == election.UnfitBackoff && eligibility.IsAllowed(g.shared.State, g.shared.Self, g.def)
	}
	return g.restartAt()
}

// retryNow makes the next attempt due in the next step. nextAttemptAt must have returned true.
func (g *group) retryNow() {
	g.backoff.Skip()
	g.ownerChecks.isRestarting = g.canRestartService()
	g.MarkDirty()
	g.shared.RenewSoon()
}

// restartService releases the group. This node is still the owner and takes the group again, so the
// service stops and starts by the same steps as in a move.
func (g *group) restartService() {
	g.LogForGroup(core.Warn, "restarting the service in place", "error", g.ownerChecks.failure.Detail.Text)
	g.ownerChecks.isRestarting = true
	g.closeGroup(nodestatus.ReasonServiceRestarted)
}

// updateBackoff adjusts the backoff to what has happened to the service since the last failure.
func (g *group) updateBackoff() {
	b := &g.backoff
	switch {
	case !b.HasFailed():
	case !g.canFailAgain(b.Last.Cause):
		*b = service.Backoff{}
		g.startError = ""
	case g.isOwner():
		if g.lifecycle.isOpen() && g.service.Target().IsStart() && !g.unowned.isRunning() { // the next attempt has begun
			b.Skip()
		}
	default:
		since, isServed := g.workingOnOwnerSince()
		if isServed && g.shared.Since(since) >= service.StableAfter {
			b.OnStableElsewhere(g.shared.Now)
		}
		if isServed && g.shared.Now >= since && g.wouldInterruptOwner() {
			b.OnWouldInterrupt(g.shared.Now)
		}
	}
	g.wakeIfFuture(g.backoffEnd())
}

// canFailAgain reports whether the hook or the kind of health check that has failed is still configured.
func (g *group) canFailAgain(cause service.Cause) bool {
	if cause == service.StartFailed {
		return g.hasBeforeActive()
	}
	return len(g.ownerOnlyChecks()) > 0
}

// backoffEnd returns the end of the backoff that applies now.
func (g *group) backoffEnd() election.Instant {
	b := &g.backoff
	if !b.SparesWorkingService() || !g.wouldInterruptOwner() {
		return b.End(false)
	}
	// Wait until the owner's service is known to work, so that the interruption counts.
	since, _ := g.workingOnOwnerSince()
	return max(b.End(true), since)
}

// isBackingOff reports whether this node should not run the service again yet. A new assignment
// overrides the backoff: it comes from an operator, or means that no other node is left.
func (g *group) isBackingOff() bool {
	return g.backoff.HasFailed() && !g.isAssignedSinceFailure() && g.shared.Now < g.backoffEnd()
}

func (g *group) isAssignedSinceFailure() bool {
	return g.isOwner() && g.assignment().Epoch > g.backoff.Last.Epoch
}

// isStartUnproven reports whether the before_active hook failed when it last finished on this node.
func (g *group) isStartUnproven() bool { return g.startError != "" && g.hasBeforeActive() }

// isBackingOffFromStart reports whether this node must not run the before_active hook again yet.
func (g *group) isBackingOffFromStart() bool { return g.isStartUnproven() && g.isBackingOff() }

// isUnproven reports whether the service failed when this node last ran it. An owner that is trying
// again is judged by its health checks.
func (g *group) isUnproven() bool {
	isTrying := g.isAssignedSinceFailure() || g.lifecycle.isOpen()
	return g.backoff.HasFailed() && !isTrying || g.isStartUnproven()
}

// addBackoffStatus adds to out that this node is backing off, if it is.
func (g *group) addBackoffStatus(out *healthSummary) {
	if !g.isBackingOff() {
		return
	}
	last := &g.backoff.Last
	left := g.backoffEnd().Sub(g.shared.Now).Round(time.Second)
	name := fmt.Sprintf("backing off for another %s after a failure of %s", left, last.Subject)
	out.addFault(name, nodestatus.Failure{Text: name + ": " + last.Detail.Text, Output: last.Detail.Output})
	out.backingOff = true
}

// ownerReport returns the report of another node that has the group and, as far as this node can tell,
// has had no failure of the service.
func (g *group) ownerReport() (_ core.GroupReport, ok bool) {
	a := g.assignment()
	r := g.shared.Peer(a.Owner).Groups[g.name]
	if g.isOwner() || !r.RequestsLease() || !g.shared.ReceivesFrom(a.Owner) {
		return r, false
	}
	// An owner reports a trend only if nothing but its ordinary health checks fails.
	mayFailOwnerCheck := r.Phase == election.PhaseServing && r.Unfit == election.UnfitCheckFailed && r.Checks.Trend == 0
	hasFailed := r.Unfit == election.UnfitBackoff || mayFailOwnerCheck && len(g.ownerOnlyChecks()) > 0
	return r, !hasFailed && r.Unfit != election.UnfitNoLAN
}

// wouldInterruptOwner reports whether placement would take the group from an owner whose service
// works, if this node were eligible: because the owner fails another health check, or to join the groups
// that must be together with this one.
func (g *group) wouldInterruptOwner() bool {
	r, ok := g.ownerReport()
	if !ok {
		return false
	}
	isFailing := r.Unfit != 0 && r.Unfit != election.UnfitCheckNotPassedYet
	return isFailing || slices.ContainsFunc(g.together, func(other *group) bool {
		owner := other.assignment().Owner
		return !owner.IsZero() && owner != g.assignment().Owner
	})
}

// workingOnOwnerSince returns from when the service is known to work on the node that serves the group,
// unless that node reports a failure first. The owner does not report when its health checks first
// passed, so this is the end of the longest possible start, and may be in the future.
func (g *group) workingOnOwnerSince() (_ election.Instant, isServed bool) {
	r, ok := g.ownerReport()
	if !ok || !r.HoldsAllVIPs() {
		return 0, false
	}
	servedSince := r.ReceivedAt.Add(-r.Since)
	if checkTime := g.ownerCheckTime(); checkTime > 0 {
		return servedSince.Add(g.service.Timeout(core.HookActive) + checkTime), true
	}
	return servedSince, true
}

// updateTogether sets the field together of all groups from the cluster configuration.
func (gs *Groups) updateTogether() {
	doc := &gs.shared.State.Document
	roots := doc.AffinityRoots()
	sets := make([][]*group, len(roots))
	for i, root := range roots {
		sets[root] = append(sets[root], gs.table.byName[doc.Groups[i].Name])
	}
	for _, set := range sets {
		for _, g := range set {
			g.together = set
		}
	}
}
