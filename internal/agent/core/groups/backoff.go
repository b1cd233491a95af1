package groups

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A serviceBackoff keeps this node from running a failed service again before the time that
// service.Backoff sets.
//
// A standby cannot test a service that only the owner runs, so it would always look eligible, and a
// service that fails everywhere would move the group from node to node forever. A node on which the
// service has failed therefore reports that it is backing off.
type serviceBackoff struct {
	*groupEnv
	service *service.Machine

	policy service.Backoff
	// startError is the error of the before_active hook, if the hook failed when it last finished.
	startError string
	together   []*groupEnv // the groups that must be together, including this one
}

// recordFailure starts the backoff after a failed attempt.
func (b *serviceBackoff) recordFailure(a service.FailedAttempt) {
	b.policy = b.policy.After(a)
	if left := b.policy.End(false).Sub(b.shared.Now); left > 0 {
		b.LogForGroup(core.Warn, "backing off after the service failed",
			"failed", a.Subject, "error", a.Detail.Text, "for", left, "failures", b.policy.Failures)
	}
	b.shared.RenewSoon()
}

// recordFailureAndSkip counts a failed attempt without starting a backoff, because the backoff has
// passed while the service was failing, or an operator has ended it.
func (b *serviceBackoff) recordFailureAndSkip(a service.FailedAttempt) {
	b.policy = b.policy.After(a)
	b.policy.Skip()
}

// onStartFailed starts the backoff after a failure of the before_active hook.
func (b *serviceBackoff) onStartFailed(failure string) {
	b.startError = failure
	b.recordFailure(service.FailedAttempt{
		Cause:   service.StartFailed,
		At:      b.shared.Now,
		Epoch:   b.lifecycle.epoch,
		Subject: "the before_active hook",
		Detail:  nodestatus.Failure{Text: failure},
	})
}

// onStartSucceeded is called when the before_active hook has succeeded.
func (b *serviceBackoff) onStartSucceeded() {
	b.startError = ""
	if len(b.ownerOnlyChecks()) == 0 { // nothing else can fail
		b.policy.OnWorking(service.StableAfter)
	}
}

// onWorking is called while the owner-only health checks have passed for the given time.
func (b *serviceBackoff) onWorking(d time.Duration) { b.policy.OnWorking(d) }

// skip ends the current backoff early.
func (b *serviceBackoff) skip() { b.policy.Skip() }

func (b *serviceBackoff) setTogether(groups []*groupEnv) { b.together = groups }

// update adjusts the backoff to what has happened to the service since the last failure.
// isServiceUnowned is true if the service still runs from an earlier attempt; see unownedService.
func (b *serviceBackoff) update(isServiceUnowned bool) {
	policy := &b.policy
	switch {
	case !policy.HasFailed():
	case !b.canFailAgain(policy.Last.Cause):
		*policy = service.Backoff{}
		b.startError = ""
	case b.isOwner():
		if b.lifecycle.isOpen() && b.service.Target().IsStart() && !isServiceUnowned { // the next attempt has begun
			policy.Skip()
		}
	default:
		since, isServed := b.workingOnOwnerSince()
		if isServed && b.shared.Since(since) >= service.StableAfter {
			policy.OnStableElsewhere(b.shared.Now)
		}
		if isServed && b.shared.Now >= since && b.wouldInterruptOwner() {
			policy.OnWouldInterrupt(b.shared.Now)
		}
	}
	b.wakeIfFuture(b.endsAt())
}

// canFailAgain reports whether the hook or the kind of health check that has failed is still configured.
func (b *serviceBackoff) canFailAgain(cause service.Cause) bool {
	if cause == service.StartFailed {
		return b.hasBeforeActive()
	}
	return len(b.ownerOnlyChecks()) > 0
}

// endsAt returns the end of the backoff that applies now.
func (b *serviceBackoff) endsAt() election.Instant {
	policy := &b.policy
	if !policy.SparesWorkingService() || !b.wouldInterruptOwner() {
		return policy.End(false)
	}
	// Wait until the owner's service is known to work, so that the interruption counts.
	since, _ := b.workingOnOwnerSince()
	return max(policy.End(true), since)
}

// endsAtAfter returns when the backoff would end if the given attempt were recorded as failed.
func (b *serviceBackoff) endsAtAfter(a service.FailedAttempt) election.Instant {
	next := b.policy.After(a)
	return next.End(false)
}

// isActive reports whether this node should not run the service again yet. A new assignment
// overrides the backoff: it comes from an operator, or means that no other node is left.
func (b *serviceBackoff) isActive() bool {
	return b.policy.HasFailed() && !b.isAssignedSinceFailure() && b.shared.Now < b.endsAt()
}

func (b *serviceBackoff) isAssignedSinceFailure() bool {
	return b.isOwner() && b.assignment().Epoch > b.policy.Last.Epoch
}

// isStartUnproven reports whether the before_active hook failed when it last finished on this node.
func (b *serviceBackoff) isStartUnproven() bool { return b.startError != "" && b.hasBeforeActive() }

// blocksStart reports whether this node must not run the before_active hook again yet.
func (b *serviceBackoff) blocksStart() bool { return b.isStartUnproven() && b.isActive() }

// isRepeatedStartFailure reports whether a failure of the before_active hook would follow another.
func (b *serviceBackoff) isRepeatedStartFailure() bool {
	return b.policy.Failures > 0 && b.isStartUnproven()
}

// isDownSinceStartFailed reports whether the before_active hook has failed on this node, and no node
// has served the group since.
func (b *serviceBackoff) isDownSinceStartFailed() bool {
	return b.isStartUnproven() && b.shared.State.IsDownSince(b.name, b.policy.Last.Epoch)
}

// isUnproven reports whether the service failed when this node last ran it. An owner that is trying
// again is judged by its health checks.
func (b *serviceBackoff) isUnproven() bool {
	isTrying := b.isAssignedSinceFailure() || b.lifecycle.isOpen()
	return b.policy.HasFailed() && !isTrying || b.isStartUnproven()
}

// addStatus adds to out that this node is backing off, if it is.
func (b *serviceBackoff) addStatus(out *healthSummary) {
	if !b.isActive() {
		return
	}
	last := &b.policy.Last
	left := b.endsAt().Sub(b.shared.Now).Round(time.Second)
	name := fmt.Sprintf("backing off for another %s after a failure of %s", left, last.Subject)
	out.addFault(name, nodestatus.Failure{Text: name + ": " + last.Detail.Text, Output: last.Detail.Output})
	out.backingOff = true
}

// ownerReport returns the report of another node that has the group and, as far as this node can tell,
// has had no failure of the service.
func (b *serviceBackoff) ownerReport() (_ core.GroupReport, ok bool) {
	r, ok := b.peerOwnerReport()
	if !ok {
		return r, false
	}
	// An owner reports a trend only if nothing but its ordinary health checks fails.
	mayFailOwnerCheck := r.Phase == election.PhaseServing && r.Unfit == election.UnfitCheckFailed && r.Checks.Trend == 0
	hasFailed := r.Unfit == election.UnfitBackoff || mayFailOwnerCheck && len(b.ownerOnlyChecks()) > 0
	return r, !hasFailed && r.Unfit != election.UnfitNoLAN
}

// wouldInterruptOwner reports whether placement would take the group from an owner whose service
// works, if this node were eligible: because the owner fails another health check, or to join the groups
// that must be together with this one.
func (b *serviceBackoff) wouldInterruptOwner() bool {
	r, ok := b.ownerReport()
	if !ok {
		return false
	}
	isFailing := eligibility.Of(r.Unfit).Disqualifies() || r.LacksAddress()
	return isFailing || slices.ContainsFunc(b.together, func(other *groupEnv) bool {
		owner := other.assignment().Owner
		return !owner.IsZero() && owner != b.assignment().Owner
	})
}

// workingOnOwnerSince returns from when the service is known to work on the node that serves the group,
// unless that node reports a failure first. The owner does not report when its health checks first
// passed, so this is the end of the longest possible start, and may be in the future.
func (b *serviceBackoff) workingOnOwnerSince() (_ election.Instant, isServed bool) {
	r, ok := b.ownerReport()
	if !ok || !r.HoldsAllVIPs() {
		return 0, false
	}
	servedSince := r.ReceivedAt.Add(-r.Since)
	if checkTime := b.ownerCheckTime(); checkTime > 0 {
		return servedSince.Add(b.service.Timeout(core.HookActive) + checkTime), true
	}
	return servedSince, true
}
