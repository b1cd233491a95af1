package history

import (
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A failoverTimings records when this node passed each stage of taking over a group, for one epoch.
// The event history uses it to show how long each stage of a failover took.
type failoverTimings struct {
	epoch     uint64
	ownedHere bool // the assignment names this node as the owner
	// The timings of this takeover have yet to be reported to the event history.
	firstOpenPending bool

	assignedAt election.Instant // when the assignment was applied
	// When the lease first allowed this node to serve the group; zero if it has not yet, or if
	// there is no takeover to report.
	leaseGrantedAt election.Instant
	// With a before_active hook: when the wait for the other nodes ended, and when the hook succeeded.
	stoppedElsewhereAt, preparedAt election.Instant
	installedAt                    election.Instant // when the addresses were installed; zero until then

	held     bool             // this node was serving the group's VIPs at the last update
	deadline election.Instant // the group's lease deadline at the last update
	// When this node stopped serving the group's VIPs; zero if that has not happened in this
	// process.
	closedAt    election.Instant
	closeReason string // why the group was closed
}

// reasonDaemonRestarted is the reason reported for an interruption of a group that was assigned
// before this process started.
const reasonDaemonRestarted = "daemon-restarted"

// AssignedAt returns when this node applied the group's assignment.
func (g *Group) AssignedAt() election.Instant { return g.timings.assignedAt }

// OnLeaseGranted is called when the lease allows this node to open the group.
func (g *Group) OnLeaseGranted() {
	g.timings.leaseGrantedAt = g.shared.Now
	g.stopOutcome = 0
}

// OnLeaseExtended is called when the deadline moves without a run of the group's state machine.
func (g *Group) OnLeaseExtended(deadline election.Instant) { g.timings.deadline = deadline }

// OnStoppedElsewhere is called when the before_active hook no longer waits for other nodes.
func (g *Group) OnStoppedElsewhere(outcome fsm.StopOutcome) {
	g.timings.stoppedElsewhereAt = g.shared.Now
	g.stopOutcome = outcome
}

// OnPrepared is called when the before_active hook has succeeded.
func (g *Group) OnPrepared() { g.timings.preparedAt = g.shared.Now }

// WasOwner reports whether this node owned the group at the last Update.
func (g *Group) WasOwner() bool { return g.timings.ownedHere }

// OnMovedAway is called before Update when the group has left this node. failing and weighted name
// the failing health checks without and with a weight. They must not include the checks' output,
// which only users of this node may see.
func (g *Group) OnMovedAway(failing, weighted []string) {
	current := g.assignment()
	var causes []string
	switch current.Reason {
	case fsm.ReasonCheck, fsm.ReasonNoHealthyNode:
		causes = failing
	case fsm.ReasonPreempt:
		causes = weighted
	}
	if len(causes) > 0 {
		failure := fsm.CheckFailure{Group: g.name, Epoch: current.Epoch, Why: strings.Join(causes, ", ")}
		g.recorder.AddTimings(fsm.Report{Failed: []fsm.CheckFailure{failure}})
	}
	g.recordLapse()
	g.recordRelease()
}

// recordRelease reports why this node had stopped serving the group before the leader moved it. The leader may
// know only that the node was lost or unfit.
func (g *Group) recordRelease() {
	t := &g.timings
	e, found := g.shared.State.NextOwnerChange(g.name, t.epoch)
	if !found || t.held || t.closedAt == 0 || e.Reason.ServesUntilApplied() {
		return
	}
	switch t.closeReason {
	case ReasonLeaseExpired, ReasonStale, e.Reason.String(): // these add nothing to the event and its cause
	default:
		g.recorder.AddTimings(fsm.Report{Released: []fsm.OwnerRelease{{Group: g.name, Epoch: e.Index, Reason: t.closeReason}}})
	}
}

// beginEpoch resets the timings for a new assignment. If the group was assigned before this process
// started, the initial takeover is not reported.
func (g *Group) beginEpoch(a fsm.Assignment, stage Stage) {
	beforeStart := a.Epoch <= g.shared.LogAtStart.LastCommand
	t := &g.timings
	*t = failoverTimings{
		epoch:      a.Epoch,
		ownedHere:  a.Owner == g.shared.Self.ID,
		assignedAt: g.shared.Now,
		held:       stage >= Installing,
	}
	// If the group is already held, it was reassigned to this node without interruption, and there
	// is no takeover to report.
	t.firstOpenPending = t.ownedHere && !t.held && !beforeStart
	if beforeStart {
		t.closeReason = reasonDaemonRestarted
	}
}

// update records when the group first reached each phase of a takeover, and when this node stopped
// serving it.
func (t *failoverTimings) update(now election.Instant, state GroupState) {
	switch {
	case state.Stage == Closed:
		if t.held {
			t.held = false
			t.closedAt = min(now, t.deadline)
			t.closeReason = state.CloseReason
		}
		// The group must be opened again.
		t.leaseGrantedAt = 0
		t.stoppedElsewhereAt = 0
		t.preparedAt = 0
		t.installedAt = 0
	case t.held:
		t.deadline = state.Deadline
	case state.Stage != Serving && t.leaseGrantedAt == 0 && !state.Inherited:
		t.leaseGrantedAt = now
	case state.Stage == Serving:
		t.held = true
		t.deadline = state.Deadline
		if t.leaseGrantedAt != 0 { // zero if the previous run of the daemon obtained the lease
			t.installedAt = now
		}
	}
}

// OnAnnounced is called when a group's VIPs have been announced for the first time since this node
// began serving them. That ends a takeover or an interruption.
func (r *Recorder) OnAnnounced(ev core.Announced) {
	g := r.groups[ev.Group]
	if g == nil || !g.timings.held || g.timings.installedAt == 0 || g.timings.epoch != g.assignment().Epoch {
		return
	}
	t := &g.timings
	if t.firstOpenPending {
		r.AddTimings(fsm.Report{Opened: []fsm.TakeoverTiming{g.takeoverTiming()}})
	} else {
		r.AddTimings(fsm.Report{Reopened: []fsm.OwnerInterruption{g.ownerInterruption()}})
	}
	t.firstOpenPending = false
	t.leaseGrantedAt = 0
	t.installedAt = 0
}

// ownerInterruption describes an interruption that has just ended with the first announcement.
func (g *Group) ownerInterruption() fsm.OwnerInterruption {
	t := &g.timings
	in := fsm.OwnerInterruption{Group: g.name, Epoch: t.epoch, Why: t.closeReason}
	if t.closedAt != 0 {
		in.Dark = g.shared.Since(t.closedAt)
	}
	if t.closeReason == ReasonLeaseExpired {
		in.Cause = g.recorder.causeOfExpiry(t.closedAt)
	}
	return in
}

// takeoverTiming returns the phases of a takeover that has just ended with the first announcement.
func (g *Group) takeoverTiming() fsm.TakeoverTiming {
	t := &g.timings
	stoppedElsewhereAt := max(t.leaseGrantedAt, t.stoppedElsewhereAt)
	preparedAt := max(stoppedElsewhereAt, t.preparedAt)
	outage, known := g.measureOutage()
	return fsm.TakeoverTiming{
		Group:        g.name,
		Epoch:        t.epoch,
		Waited:       t.leaseGrantedAt.Sub(t.assignedAt),
		Stopped:      stoppedElsewhereAt.Sub(t.leaseGrantedAt),
		Started:      preparedAt.Sub(stoppedElsewhereAt),
		Bound:        t.installedAt.Sub(preparedAt),
		Announced:    g.shared.Since(t.installedAt),
		StopOutcome:  g.stopOutcome,
		Outage:       outage,
		StartUnknown: !known,
	}
}
