package groups

import (
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A measured has what this node has seen of one epoch of a group. The history gets it, to show how long each part of a change of
// owner takes. It only watches what the other parts do.
type failoverTimings struct {
	epoch            uint64
	ownedHere        bool // the epoch names this node as the owner
	firstOpenPending bool // the first opening of the group was not reported yet

	assignedAt     election.Instant // when the epoch was applied
	leaseGrantedAt election.Instant // when the lease allowed the group; zero if it has not yet, or if there is nothing to report
	installedAt    election.Instant // when the addresses were on the host; zero if they were not yet

	held        bool             // the group was held in this epoch at the last look
	deadline    election.Instant // its deadline at that time
	closedAt    election.Instant // when it was let go; zero if this process has not done that
	closeReason string           // why it was let go
}

// Measure looks after a step at every group that the step has looked at. It returns for the history which of them have left this node since
// their checks fail here.
func (h *Groups) UpdateTimings() (r fsm.Report) {
	h.forEachMatching(wasAdvanced, func(g *group) {
		m := &g.timings
		if m.ownedHere && !g.isOwner() {
			if failed := g.failedChecks(); failed != "" {
				r.Failed = append(r.Failed, fsm.Failed{Group: g.name, Epoch: g.epoch, Why: failed})
			}
		}
		if m.epoch != g.epoch || m.ownedHere {
			m.update(g)
		}
	})
	return r
}

// failedChecks names the checks by which the last change of owner was decided, if this node was the owner. The output of a check is for this
// node's users only.
func (g *groupView) failedChecks() string {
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

// byRestart is the reason why a group is not held that an earlier process had.
const reasonDaemonRestarted = "daemon-restarted"

// look notes when the group was first seen in its phases, and when it was let go. Only the process that was running when the node
// was named reports the first opening.
func (m *failoverTimings) update(g *group) {
	if m.epoch != g.epoch {
		beforeStart := g.epoch <= g.LogAtStart.LastCommand
		*m = failoverTimings{epoch: g.epoch, ownedHere: g.isOwner(), assignedAt: g.Now, held: g.isOpen()}
		m.firstOpenPending = m.ownedHere && !m.held && !beforeStart // held: the same node was named again, and there was no gap
		if beforeStart {
			m.closeReason = reasonDaemonRestarted
		}
	}
	switch {
	case !m.ownedHere:
	case !g.isOpen():
		if m.held {
			m.held, m.closedAt, m.closeReason = false, min(g.Now, m.deadline), g.notified.closeReason
		}
		m.leaseGrantedAt, m.installedAt = 0, 0 // it has to be opened again
	case m.held:
		m.deadline = g.deadline
	case g.phase == binding && m.leaseGrantedAt == 0 && !g.inherited:
		m.leaseGrantedAt = g.Now
	case g.phase == active:
		m.held, m.deadline = true, g.deadline
		if m.leaseGrantedAt != 0 { // else it was found held
			m.installedAt = g.Now
		}
	}
}

// AnnouncedFirst is called when an open group was announced for the first time. It returns the report for the history.
func (h *Groups) OnFirstAnnouncement(ev core.Announced) (r fsm.Report) {
	g := h.byName[ev.Group]
	if g == nil || !g.timings.held || g.timings.installedAt == 0 || g.timings.epoch != g.epoch {
		return r
	}
	m := &g.timings
	if m.firstOpenPending {
		r.Opened = []fsm.Opened{{
			Group: ev.Group, Epoch: m.epoch, Waited: m.leaseGrantedAt.Sub(m.assignedAt), Bound: m.installedAt.Sub(m.leaseGrantedAt), Announced: h.Since(m.installedAt),
		}}
	} else {
		reopened := fsm.Reopened{Group: ev.Group, Epoch: m.epoch, Why: m.closeReason}
		if m.closedAt != 0 {
			reopened.Dark = h.Since(m.closedAt)
		}
		r.Reopened = []fsm.Reopened{reopened}
	}
	m.firstOpenPending, m.leaseGrantedAt, m.installedAt = false, 0, 0
	return r
}
