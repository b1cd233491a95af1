package leader

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/protocol/feature"
	"github.com/quorate/quorate/vipctl/hello"
)

// pendingTimings holds the failover timings that have not been recorded in the event history yet.
type pendingTimings struct {
	proposed   map[string]proposal // this leader's proposals, by group
	fsm.Report                     // content of the next reports
	dueAt      election.Instant    // earliest time to propose the next report
	inFlight   bool
}

// A proposal is an assignment that was proposed but not yet applied.
type proposal struct {
	baseEpoch uint64
	to        fsm.InstanceID
	reason    fsm.Reason
	at        election.Instant
}

const (
	// reportDelay is how long failover timings are collected before they are proposed for the event
	// history. When many groups move at once, their timings then share one log entry, which comes
	// after the assignments and so does not delay them.
	reportDelay = time.Second
	// maxReportItems limits the length of each list in one fsm.Report, the log entry that carries
	// failover timings.
	maxReportItems = 128
)

// AddTimings adds to the next event history report the groups that this host has begun serving, and
// the failed health checks or expired leases that made other groups leave it.
func (c *Controller) AddTimings(r fsm.Report) {
	if !feature.FailedCheckReports.In(c.shared.State.Level) {
		r.Failed = nil // older nodes cannot decode this field
	}
	if !feature.LapseCauses.In(c.shared.State.Level) { // nor can they decode causes
		r.Lapsed = nil
		r.Reopened = slices.Clone(r.Reopened)
		for i := range r.Reopened {
			r.Reopened[i].Cause = fsm.LapseCause{}
		}
	}
	if !feature.MeasuredOutages.In(c.shared.State.Level) { // nor the new owner's measurement of the outage
		r.Opened = slices.Clone(r.Opened)
		for i := range r.Opened {
			r.Opened[i].Outage = 0
			r.Opened[i].StartUnknown = false
		}
	}
	if len(r.Opened)+len(r.Reopened)+len(r.Failed)+len(r.Lapsed) > 0 {
		c.scheduleReport()
		all := &c.timings
		all.Lapsed = append(all.Lapsed, r.Lapsed...)
		all.Opened = append(all.Opened, r.Opened...)
		all.Reopened = append(all.Reopened, r.Reopened...)
		all.Failed = append(all.Failed, r.Failed...)
	}
}

// scheduleReport sets the time of the next report if none is pending. The delay lets the timings of
// many groups share one report.
func (c *Controller) scheduleReport() {
	if p := &c.timings; p.isEmpty() {
		p.dueAt = c.shared.Now.Add(reportDelay)
	}
}

// recordDecisionTimes stores in a new owner assignment how long failure detection and leader
// election took, and remembers when the assignment was proposed. It stores no durations if the
// previous owner keeps serving until the move.
func (c *Controller) recordDecisionTimes(a *fsm.Assign) {
	c.timings.proposed[a.Group] = proposal{baseEpoch: a.Seen, to: a.Owner, reason: a.Reason, at: c.shared.Now}
	prev := c.shared.State.Assignments[a.Group]
	o := c.openings[a.Group]
	if prev.Owner.IsZero() || o == nil || o.epoch != prev.Epoch {
		return
	}
	a.StartUnknown = feature.UnknownOutageStart.In(c.shared.State.Level) && c.isOutageStartUnknown(o, a.Reason)
	from := o.since
	detected := c.shared.Now
	switch a.Reason {
	case fsm.ReasonLost:
		from, detected = c.lossTimes(prev.Owner, o)
	case fsm.ReasonNoLAN:
		from = max(o.openedAt, c.lanLostAt(a.Group))
	case fsm.ReasonUnfit, fsm.ReasonTakeoverTimeout, fsm.ReasonOwnerRemoved:
		from = max(from, c.releasedAt(a.Group, prev.Owner, o))
	default:
		return
	}
	a.Detected = max(0, detected.Sub(from))
	a.Elected = max(0, c.shared.Since(detected))
}

// lanLostAt returns from when the leader counts the outage of a group whose owner has no LAN. Only
// that owner knows how long the detection took. From format version 8 it tells the next owner, whose
// report adds the time. That does not cover the loss of BGP sessions.
func (c *Controller) lanLostAt(group string) election.Instant {
	if g := c.shared.Group(group); feature.MeasuredOutages.In(c.shared.State.Level) && g != nil && !g.UsesBGP() {
		return c.shared.Now
	}
	return c.shared.Now.Add(-hello.LostAfter)
}

// isOutageStartUnknown reports whether a group that is about to move may have been down for longer
// than this node can measure. That is the case if it has never seen the current owner serve the
// group, and either the assignment predates this process or the owner failed. The history itself
// accounts for an owner that merely did not bring the group up.
func (c *Controller) isOutageStartUnknown(o *openProgress, reason fsm.Reason) bool {
	if o.openedAt != 0 {
		return false
	}
	predatesProcess := o.epoch <= c.shared.LogAtStart.LastCommand
	neverCameUp := reason == fsm.ReasonTakeoverTimeout || reason == fsm.ReasonStartFailed
	return predatesProcess || !reason.ServesUntilApplied() && !neverCameUp
}

// lossTimes returns when a lost owner was last known to hold its group, and when its loss became
// detectable. The loss of an unreachable owner is detectable once it has been silent for one lease
// duration, even if this node became leader only later. If the owner is reachable but reports
// having no quorum, it is known to have held the group until its last report of holding it.
func (c *Controller) lossTimes(owner fsm.InstanceID, o *openProgress) (from, detected election.Instant) {
	since, _ := c.shared.Detector.Lost(c.shared.Now, owner, c.shared.VoterLog.Last)
	lastSeen := c.shared.Detector.LastSeenByMajority(c.shared.Now, owner, c.shared.VoterLog.Last)
	lease := c.shared.Detector.SilenceTimeout(owner)
	from = max(o.since, lastSeen)
	if c.shared.Since(from) >= lease {
		return from, min(since, from.Add(lease))
	}
	return o.since, since
}

// releasedAt returns when the owner released a group, according to its own report. It is zero if
// the owner has not reported a release, or never served the group's VIPs.
func (c *Controller) releasedAt(group string, owner fsm.InstanceID, o *openProgress) election.Instant {
	s := c.LastReport(owner, group)
	switch since := s.ReceivedAt.Add(-s.Since); {
	case o.openedAt == 0, s.Phase != election.PhaseIdle:
		return 0
	case since < o.since:
		// The owner reports being idle since a time before it was last seen serving the group. It
		// must be releasing the group only now, so use the arrival time of its report.
		return s.ReceivedAt
	default:
		return since
	}
}

// MeasureProposals records how long this leader's assignments took to commit.
func (c *Controller) MeasureProposals() {
	waiting := c.timings.proposed
	if len(waiting) == 0 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(waiting)) {
		p := waiting[name]
		a := c.shared.State.Assignments[name]
		if a.Epoch == p.baseEpoch && c.shared.Leader.Self {
			continue
		}
		delete(waiting, name)
		if a.Owner == p.to && a.Reason == p.reason && !a.Owner.IsZero() {
			c.scheduleReport()
			c.timings.Committed = append(c.timings.Committed, fsm.CommitTiming{
				Group: name,
				Epoch: a.Epoch,
				Took:  c.shared.Since(p.at),
			})
		}
	}
}

// ProposeReport proposes a Raft entry that adds the pending failover timings to the event history,
// once they are due. Nothing else depends on the timings, so they can wait.
func (c *Controller) ProposeReport() {
	p := &c.timings
	if p.inFlight || c.shared.Now < p.dueAt || c.shared.Leader.ID.IsZero() || c.shared.Stopping || p.isEmpty() {
		return
	}
	if c.shared.ShouldDeferHistory() {
		return
	}
	p.inFlight = true
	c.shared.Emit(core.Propose{Command: fsm.Command{Report: &fsm.Report{
		Opened:    reportChunk(p.Opened),
		Reopened:  reportChunk(p.Reopened),
		Committed: reportChunk(p.Committed),
		Failed:    reportChunk(p.Failed),
		Lapsed:    reportChunk(p.Lapsed),
	}}})
}

// onReportProposed handles the result of proposing failover timings for the event history, and
// schedules a retry if the proposal failed.
func (c *Controller) onReportProposed(r *fsm.Report, err error) {
	p := &c.timings
	p.inFlight = false
	if err != nil {
		p.dueAt = c.shared.Now.Add(reportDelay)
		return
	}
	p.dueAt = c.shared.Now
	p.Opened = p.Opened[len(r.Opened):]
	p.Committed = p.Committed[len(r.Committed):]
	p.Reopened = p.Reopened[len(r.Reopened):]
	p.Failed = p.Failed[len(r.Failed):]
	p.Lapsed = p.Lapsed[len(r.Lapsed):]
}

func (p *pendingTimings) isEmpty() bool {
	return len(p.Opened)+len(p.Reopened)+len(p.Committed)+len(p.Failed)+len(p.Lapsed) == 0
}

// reportChunk returns a copy of the leading items that fit into one report.
func reportChunk[T any](all []T) []T { return slices.Clone(all[:min(len(all), maxReportItems)]) }
