package groups

import (
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A failoverTimings records when this node passed each stage of taking over a group, for one
// assignment (epoch). The event history uses it to show how long each stage of a failover took. It
// only observes the group and influences no decision.
type failoverTimings struct {
	epoch     uint64
	ownedHere bool // the assignment names this node as the owner
	// The timings of this takeover have yet to be reported to the event history.
	firstOpenPending bool

	assignedAt election.Instant // when the assignment was applied
	// When the lease first allowed this node to serve the group; zero if it has not yet, or if
	// there is no takeover to report.
	leaseGrantedAt election.Instant
	installedAt    election.Instant // when the addresses were installed; zero until then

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
func (h *Groups) UpdateTimings() (r fsm.Report) {
	h.table.forEachMatching(wasAdvanced, func(g *group) {
		m := &g.timings
		if m.ownedHere && !g.isOwner() {
			if failed := g.failedChecks(); failed != "" {
				r.Failed = append(r.Failed, fsm.CheckFailure{Group: g.name, Epoch: g.lifecycle.epoch, Why: failed})
			}
			g.recordLapse()
		}
		if lapsed, ok := g.explainLapse(); ok {
			r.Lapsed = append(r.Lapsed, lapsed)
		}
		if m.epoch != g.lifecycle.epoch || m.ownedHere {
			m.update(g)
		}
	})
	return r
}

// failedChecks returns the names of the health checks that caused the group to leave this node, or
// "" if it left for another reason. It strips the checks' output, which only users of this node may
// see.
func (g *group) failedChecks() string {
	health := g.healthStatus()
	names := health.failing
	switch g.assignment().Reason {
	case fsm.ReasonCheck, fsm.ReasonAllFail:
	case fsm.ReasonPreempt:
		names = health.weightedFailing
	default:
		return ""
	}
	for i := range names {
		names[i], _, _ = strings.Cut(names[i], ": ")
	}
	return strings.Join(names, ", ")
}

// reasonDaemonRestarted is the reason reported for an interruption of a group that was assigned
// before this process started.
const reasonDaemonRestarted = "daemon-restarted"

// update records when the group first reached each phase of a takeover, and when this node stopped
// serving it. If the group was assigned before this process started, the initial takeover is not
// reported.
func (m *failoverTimings) update(g *group) {
	if m.epoch != g.lifecycle.epoch {
		beforeStart := g.lifecycle.epoch <= g.shared.LogAtStart.LastCommand
		*m = failoverTimings{
			epoch:      g.lifecycle.epoch,
			ownedHere:  g.isOwner(),
			assignedAt: g.shared.Now,
			held:       g.lifecycle.isOpen(),
		}
		// If the group is already held, it was reassigned to this node without interruption, and
		// there is no takeover to report.
		m.firstOpenPending = m.ownedHere && !m.held && !beforeStart
		if beforeStart {
			m.closeReason = reasonDaemonRestarted
		}
	}
	switch {
	case !m.ownedHere:
	case !g.lifecycle.isOpen():
		if m.held {
			m.held = false
			m.closedAt = min(g.shared.Now, m.deadline)
			m.closeReason = g.notified.closeReason
		}
		// the group must be opened again
		m.leaseGrantedAt = 0
		m.installedAt = 0
	case m.held:
		m.deadline = g.lifecycle.deadline
	case g.lifecycle.phase == binding && m.leaseGrantedAt == 0 && !g.installed.inherited:
		m.leaseGrantedAt = g.shared.Now
	case g.lifecycle.phase == active:
		m.held = true
		m.deadline = g.lifecycle.deadline
		if m.leaseGrantedAt != 0 { // zero if the previous run of the daemon obtained the lease
			m.installedAt = g.shared.Now
		}
	}
}

// OnFirstAnnouncement is called when a group's VIPs have been announced for the first time since
// this node began serving them. It returns the failover timings as a report for the event history.
func (h *Groups) OnFirstAnnouncement(ev core.Announced) (r fsm.Report) {
	g := h.table.byName[ev.Group]
	if g == nil || !g.timings.held || g.timings.installedAt == 0 || g.timings.epoch != g.lifecycle.epoch {
		return r
	}
	m := &g.timings
	if m.firstOpenPending {
		r.Opened = []fsm.TakeoverTiming{{
			Group:     ev.Group,
			Epoch:     m.epoch,
			Waited:    m.leaseGrantedAt.Sub(m.assignedAt),
			Bound:     m.installedAt.Sub(m.leaseGrantedAt),
			Announced: h.shared.Since(m.installedAt),
		}}
	} else {
		reopened := fsm.Interruption{Group: ev.Group, Epoch: m.epoch, Why: m.closeReason}
		if m.closedAt != 0 {
			reopened.Dark = h.shared.Since(m.closedAt)
		}
		if m.closeReason == reasonLeaseExpired {
			reopened.Cause = h.voters.CauseOfExpiry(m.closedAt)
		}
		r.Reopened = []fsm.Interruption{reopened}
	}
	m.firstOpenPending = false
	m.leaseGrantedAt = 0
	m.installedAt = 0
	return r
}
