package groups

import (
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A failoverTimings records when this node passed each stage of taking over a group, for one epoch.
// The event history uses it to show how long each stage of a failover took. It only observes the
// group and influences no decision.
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

// UpdateTimings updates the failover timings of every group whose state machine ran for the current
// event. It returns a report for the event history that lists the groups which left this node
// because of failing health checks or an expired lease.
func (gs *Groups) UpdateTimings() (r fsm.Report) {
	gs.table.forEachMatching(wasAdvanced, func(g *group) {
		t := &g.timings
		if t.ownedHere && !g.isOwner() {
			if failed := g.failedChecks(); failed != "" {
				r.Failed = append(r.Failed, fsm.CheckFailure{Group: g.name, Epoch: g.lifecycle.epoch, Why: failed})
			}
			g.recordLapse()
		}
		if lapsed, ok := g.explainLapse(); ok {
			r.Lapsed = append(r.Lapsed, lapsed)
		}
		if t.epoch != g.lifecycle.epoch || t.ownedHere {
			t.update(g)
		}
	})
	return r
}

// failedChecks returns the names of the health checks that caused the group to leave this node, or
// "" if it left for another reason. It omits the checks' output, which only users of this node may
// see.
func (g *group) failedChecks() string {
	health := g.healthStatus()
	names := health.failingNames
	switch g.assignment().Reason {
	case fsm.ReasonCheck, fsm.ReasonNoHealthyNode:
	case fsm.ReasonPreempt:
		names = health.weightedNames
	default:
		return ""
	}
	return strings.Join(names, ", ")
}

// reasonDaemonRestarted is the reason reported for an interruption of a group that was assigned
// before this process started.
const reasonDaemonRestarted = "daemon-restarted"

// update records when the group first reached each phase of a takeover, and when this node stopped
// serving it. If the group was assigned before this process started, the initial takeover is not
// reported.
func (t *failoverTimings) update(g *group) {
	if t.epoch != g.lifecycle.epoch {
		beforeStart := g.lifecycle.epoch <= g.shared.LogAtStart.LastCommand
		*t = failoverTimings{
			epoch:      g.lifecycle.epoch,
			ownedHere:  g.isOwner(),
			assignedAt: g.shared.Now,
			held:       g.lifecycle.isOpen() && g.lifecycle.phase != preparing,
		}
		// If the group is already held, it was reassigned to this node without interruption, and
		// there is no takeover to report.
		t.firstOpenPending = t.ownedHere && !t.held && !beforeStart
		if beforeStart {
			t.closeReason = reasonDaemonRestarted
		}
	}
	switch {
	case !t.ownedHere:
	case !g.lifecycle.isOpen():
		if t.held {
			t.held = false
			t.closedAt = min(g.shared.Now, t.deadline)
			t.closeReason = g.notified.closeReason
		}
		// The group must be opened again.
		t.leaseGrantedAt = 0
		t.stoppedElsewhereAt = 0
		t.preparedAt = 0
		t.installedAt = 0
	case t.held:
		t.deadline = g.lifecycle.deadline
	case g.lifecycle.phase != active && t.leaseGrantedAt == 0 && !g.installed.inherited:
		t.leaseGrantedAt = g.shared.Now
	case g.lifecycle.phase == active:
		t.held = true
		t.deadline = g.lifecycle.deadline
		if t.leaseGrantedAt != 0 { // zero if the previous run of the daemon obtained the lease
			t.installedAt = g.shared.Now
		}
	}
}

// OnFirstAnnouncement is called when a group's VIPs have been announced for the first time since
// this node began serving them. It returns the failover timings as a report for the event history.
func (gs *Groups) OnFirstAnnouncement(ev core.Announced) (r fsm.Report) {
	g := gs.table.byName[ev.Group]
	if g == nil || !g.timings.held || g.timings.installedAt == 0 || g.timings.epoch != g.lifecycle.epoch {
		return r
	}
	t := &g.timings
	if t.firstOpenPending {
		r.Opened = []fsm.TakeoverTiming{g.takeoverTiming()}
	} else {
		reopened := fsm.OwnerInterruption{Group: ev.Group, Epoch: t.epoch, Why: t.closeReason}
		if t.closedAt != 0 {
			reopened.Dark = gs.shared.Since(t.closedAt)
		}
		if t.closeReason == reasonLeaseExpired {
			reopened.Cause = gs.voters.CauseOfExpiry(t.closedAt)
		}
		r.Reopened = []fsm.OwnerInterruption{reopened}
	}
	t.firstOpenPending = false
	t.leaseGrantedAt = 0
	t.installedAt = 0
	return r
}

// takeoverTiming returns the phases of a takeover that has just ended with the first announcement.
func (g *group) takeoverTiming() fsm.TakeoverTiming {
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
		StopOutcome:  g.preparation.outcome,
		Outage:       outage,
		StartUnknown: !known,
	}
}
