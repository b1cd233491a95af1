package leader

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// phases has the durations that are to be reported to the history.
type pendingTimings struct {
	proposed   map[string]proposal // by group, what this leader has proposed
	fsm.Report                     // what the next reports will have
	dueAt      election.Instant    // when the next report may be proposed
	inFlight   bool
}

// A proposal is an assignment on its way into the log.
type proposal struct {
	baseEpoch uint64
	to        fsm.InstanceID
	reason    fsm.Reason
	at        election.Instant
}

const (
	// reportAfter is the time between the first result and its report. Many groups may move at once. Then all their
	// results go into one entry, which comes after everything for which they wait.
	reportDelay = time.Second
	// reportMost is the most that one report has of each kind.
	maxReportItems = 128
)

// Measured adds to the next report that groups of this host are open, or why they have left it.
func (lc *Controller) AddTimings(r fsm.Report) {
	if lc.State.Level < 6 {
		r.Failed = nil // some node could not read that
	}
	if len(r.Opened)+len(r.Reopened)+len(r.Failed) > 0 {
		lc.scheduleReport()
		all := &lc.timings
		all.Opened, all.Reopened, all.Failed = append(all.Opened, r.Opened...), append(all.Reopened, r.Reopened...), append(all.Failed, r.Failed...)
	}
}

// beginReport sets the time of the next report. It is a little later, so that the results of many groups go into one.
func (lc *Controller) scheduleReport() {
	if p := &lc.timings; p.isEmpty() {
		p.dueAt = lc.Now.Add(reportDelay)
	}
}

// timeChange adds to a change of owner how long it took to decide on it, and remembers when it was proposed. If the old
// owner goes on serving until then, there is nothing to add.
func (lc *Controller) recordDecisionTimes(a *fsm.Assign) {
	lc.timings.proposed[a.Group] = proposal{baseEpoch: a.Seen, to: a.Owner, reason: a.Reason, at: lc.Now}
	prev, o := lc.State.Assignments[a.Group], lc.openings[a.Group]
	if prev.Owner.IsZero() || o == nil || o.epoch != prev.Epoch {
		return
	}
	from, detected := o.since, lc.Now
	switch a.Reason {
	case fsm.ReasonLost:
		from, detected = lc.lossTimes(prev.Owner, o)
	case fsm.ReasonNoLAN: // its clients have had no answer at least since then
		from = max(o.openedAt, lc.Now.Add(-hello.LostAfter))
	case fsm.ReasonUnfit, fsm.ReasonNotOpen, fsm.ReasonGone:
		from = max(from, lc.releasedAt(a.Group, prev.Owner, o))
	default:
		return
	}
	a.Detected, a.Elected = max(0, detected.Sub(from)), max(0, lc.Since(detected))
}

// lostFrom returns when a lost owner was last known to hold its group, and when it could be judged lost. A silent owner
// can be judged lost after a lease of silence, even if this node became the leader only later. An owner that is heard,
// and says that it hears no majority, held the group at least until it last said so.
func (lc *Controller) lossTimes(owner fsm.InstanceID, o *openProgress) (from, detected election.Instant) {
	since, _ := lc.Detector.Lost(lc.Now, owner, lc.VoterLog.Last)
	lastSeen, lease := lc.Detector.LastHeard(lc.Now, owner, lc.VoterLog.Last), lc.Detector.LeaseOf(owner)
	from = max(o.since, lastSeen)
	if lc.Since(from) >= lease {
		return from, min(since, from.Add(lease))
	}
	return o.since, since
}

// letGoAt returns when the owner of a group let go of it, as it says itself. It is zero if the owner has not said so,
// or never had the group open.
func (lc *Controller) releasedAt(group string, owner fsm.InstanceID, o *openProgress) election.Instant {
	s := lc.LastReport(owner, group)
	switch since := s.ReceivedAt.Add(-s.Since); {
	case o.openedAt == 0, s.Phase != election.PhaseIdle:
		return 0
	case since < o.since: // that is before it was last heard to be open, so the owner is letting go of it only now
		return s.ReceivedAt
	default:
		return since
	}
}

// MeasureProposals notes how long the proposals of this leader took to be committed.
func (lc *Controller) MeasureProposals() {
	waiting := lc.timings.proposed
	if len(waiting) == 0 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(waiting)) {
		p := waiting[name]
		a := lc.State.Assignments[name]
		if a.Epoch == p.baseEpoch && lc.Leader.Self {
			continue
		}
		delete(waiting, name)
		if a.Owner == p.to && a.Reason == p.reason && !a.Owner.IsZero() {
			lc.scheduleReport()
			lc.timings.Committed = append(lc.timings.Committed, fsm.Committed{Group: name, Epoch: a.Epoch, Took: lc.Since(p.at)})
		}
	}
}

// Report proposes to put the results into the history. Nothing else needs them, so they can wait.
func (lc *Controller) ProposeReport() {
	p := &lc.timings
	if p.inFlight || lc.Now < p.dueAt || lc.Leader.ID.IsZero() || lc.Stopping || p.isEmpty() {
		return
	}
	p.inFlight = true
	lc.Emit(core.Propose{Command: fsm.Command{Report: &fsm.Report{
		Opened: reportChunk(p.Opened), Reopened: reportChunk(p.Reopened), Committed: reportChunk(p.Committed), Failed: reportChunk(p.Failed),
	}}})
}

// reported takes the result of a report. One that failed is proposed again.
func (lc *Controller) onReportProposed(r *fsm.Report, err error) {
	p := &lc.timings
	p.inFlight = false
	if err != nil {
		p.dueAt = lc.Now.Add(reportDelay)
		return
	}
	p.dueAt = lc.Now
	p.Opened, p.Committed = p.Opened[len(r.Opened):], p.Committed[len(r.Committed):]
	p.Reopened, p.Failed = p.Reopened[len(r.Reopened):], p.Failed[len(r.Failed):]
}

func (p *pendingTimings) isEmpty() bool {
	return len(p.Opened)+len(p.Reopened)+len(p.Committed)+len(p.Failed) == 0
}

// part returns as much of a list as one report may have.
func reportChunk[T any](all []T) []T { return slices.Clone(all[:min(len(all), maxReportItems)]) }
