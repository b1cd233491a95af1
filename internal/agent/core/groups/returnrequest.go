package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/eligibility"
)

// A returnRequest undoes a move that nothing forced, if the stop hook of a group with a before_active hook
// fails on this node. The node continues to report that the service is stopping, so that no other node starts
// it, and asks the leader for the group. It withdraws the request if the move turns into a failover.
type returnRequest struct {
	*groupEnv
	service     *service.Machine
	eligibility *groupEligibility
	backoff     *serviceBackoff

	applied fsm.Assignment  // the group's assignment as of the last call of onAssigned
	failure service.Failure // the cause of the latest request; zero once a planned stop has succeeded

	move unforcedMove
}

// An unforcedMove is a move away from this node that can still be undone. It is zero if there is none.
type unforcedMove struct {
	epoch uint64
	hang  hangWatch
	// isPulled means that the group had returned before, and now follows others that are together with it.
	isPulled bool
	until    election.Instant // when the request expires; zero until it is made
	term     uint64           // the term of the leader for which until was set
}

// A leader has returnLeases leases plus returnMargin to answer a request. That includes the time to notice
// its loss and elect another, which then has the same time again.
const (
	returnLeases = 2
	returnMargin = 2 * time.Second
)

// onAssigned is called when the group's epoch has changed. isReplayed means that the assignment is older
// than this run of the daemon.
func (r *returnRequest) onAssigned(isReplayed bool) {
	before := r.applied
	r.applied = r.assignment()
	if r.isOwner() && r.move.until != 0 { // the target's lease may have to expire now
		r.restartTimer()
	}
	if before.Owner != r.shared.Self.ID || r.isOwner() {
		return
	}
	r.move = unforcedMove{}
	left := r.applied
	if e, ok := r.shared.State.NextOwnerChange(r.name, before.Epoch); ok { // it may have moved on since
		left = fsm.Assignment{Epoch: e.Index, Reason: e.Reason}
	}
	if left.Reason.IsUnforced() && !isReplayed && r.hasBeforeActive() {
		r.move.epoch = left.Epoch
		r.move.hang = r.newHangWatch()
		r.move.isPulled = before.Reason == fsm.ReasonStopFailed && left.Reason == fsm.ReasonAffinity
	}
}

// update makes, extends or withdraws the request.
func (r *returnRequest) update() {
	if r.move.epoch == 0 {
		return
	}
	switch phase := r.service.Phase(); {
	case phase == election.ServiceStopped:
		r.move, r.failure = unforcedMove{}, service.Failure{}
	case r.isOwner() && r.lifecycle.isOpen():
		r.move = unforcedMove{}
	case phase.HasFailedToStop():
		r.updateAfterFailure()
	}
}

func (r *returnRequest) updateAfterFailure() {
	switch reason := r.whyNotUndone(); {
	case reason != "":
		r.giveUp(reason)
	case r.move.until == 0:
		r.requestUnlessHung()
	case r.move.term != r.shared.Leader.Term:
		r.restartTimer()
	}
	r.WakeAt(r.move.until)
}

// requestUnlessHung makes the request once the health checks have shown that the service works.
func (r *returnRequest) requestUnlessHung() {
	switch hangs, wakeAt := r.move.hang.advance(r.shared, r.groups.healthChecks.results); {
	case hangs:
		r.giveUp("a health check has begun to fail, so the service may hang")
	case wakeAt != 0:
		r.WakeAt(wakeAt)
	default:
		r.failure = r.service.Failure()
		r.LogForGroup(core.Warn, "the service failed to stop; undoing the move", "hook", string(r.failure.Hook))
		r.restartTimer()
		r.shared.RenewSoon()
		r.groups.leader.DecidePaced()
	}
}

func (r *returnRequest) giveUp(reason string) {
	r.LogForGroup(core.Warn, "the service failed to stop, but the move is not undone", "reason", reason)
	r.move = unforcedMove{}
}

func (r *returnRequest) restartTimer() {
	r.move.until = r.shared.Now.Add(returnLeases*r.shared.Lease + returnMargin)
	r.move.term = r.shared.Leader.Term
}

// blocksStartElsewhere reports whether the other nodes must not learn yet that the stop hook has failed, because
// they would stop waiting for it. That lasts until this node has the lease again: the target of the move may be
// the last to learn of the return.
//
//quorate:rule no-start-after-failed-stop
func (r *returnRequest) blocksStartElsewhere() bool {
	return r.move.epoch != 0 && r.service.Phase().HasFailedToStop()
}

// isRequested reports whether this node asks the leader for the group.
func (r *returnRequest) isRequested() bool { return r.move.until != 0 && !r.isOwner() }

// whyNotUndone returns why the move must proceed like a failover, or "" if the group should return.
func (r *returnRequest) whyNotUndone() string {
	s := r.shared
	switch {
	case s.Stopping:
		return "the daemon is stopping"
	case r.lifecycle.deleted, !r.hasBeforeActive():
		return "the group or its before_active hook has been removed"
	case !s.Leader.Self && !s.Peer(s.Leader.ID).Health.ReturnsGroups: // waiting would only prolong the outage
		return "the leader runs an older version"
	case s.UnableReason(s.Now, s.Self.ID) != "", r.eligibility.isRuledOutAsOwner():
		return "this node is ineligible"
	case r.hasStartedElsewhere():
		return "another node has started the service"
	case r.followsFailover():
		return "a group that must be together with this one cannot come back"
	case s.IsDue(r.move.until) && r.move.term == s.Leader.Term:
		return "the group has not come back in time"
	}
	return ""
}

// hasStartedElsewhere reports whether another node has begun to start the service since the move, as it does
// after losing contact with this node. That node may have newer data by now.
func (r *returnRequest) hasStartedElsewhere() bool {
	return r.shared.State.WasOpenedSince(r.name, r.move.epoch) || r.shared.AnyOtherNode(func(n fsm.Node) bool {
		report := r.shared.Peer(n.ID).Groups[r.name]
		hasStarted := report.Service == election.ServiceStarting || report.Service == election.ServiceRunning
		return hasStarted && report.Epoch >= r.move.epoch
	})
}

// followsFailover reports whether a group that must be together with this one has a reason to stay on the new
// owner. It would pull this group there again.
func (r *returnRequest) followsFailover() bool {
	owner := r.assignment().Owner
	return !r.isOwner() && slices.ContainsFunc(r.backoff.together, func(other *groupEnv) bool {
		a := other.assignment()
		if other == r.groupEnv || a.Owner != owner {
			return false
		}
		worksThere := !eligibility.Of(r.shared.Peer(owner).Groups[other.name].Unfit).Disqualifies()
		failsHere := r.groups.table.byName[other.name].eligibility.isRuledOutAsOwner()
		e, isKnown := r.shared.State.OwnerChange(other.name, a.Epoch)
		wasForcedAway := isKnown && e.From == r.shared.Self.ID && !a.Reason.IsUnforced()
		return worksThere && failsHere || r.move.isPulled && (wasForcedAway || a.Reason == fsm.ReasonStopFailed)
	})
}

// isRuledOutAsOwner reports whether a fault or the service's role on this node would make the leader take the
// group away again at once.
func (e *groupEligibility) isRuledOutAsOwner() bool {
	unfit, _ := e.report()
	ownerHasAddress := !e.isOwner() && !e.shared.Peer(e.assignment().Owner).Groups[e.name].NoAddress
	return eligibility.Of(unfit).Disqualifies() || e.health.mayHaveOtherRole() || e.lostLink() != "" && ownerHasAddress
}
