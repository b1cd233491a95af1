package history

import (
	"iter"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file proposes this node's reports to Raft, one at a time. The streams take turns, so that
// none can hold up the others, however busy it is and however often its reports fail. Each report
// comes from a single stream, so that a rejected one takes nothing else with it.

// retryDelay is the time from a failed proposal to the next proposal.
const retryDelay = time.Second

// LocalResults provides the current results of this node's hooks and health checks. Collecting them
// takes time for each group, so they are read only when a report is due.
type LocalResults interface {
	HookResults() iter.Seq[HookResults]
	// FailingChecks returns the failing health checks, in any order and possibly more than once.
	FailingChecks() iter.Seq[string]
}

// A stream is the source of one kind of report, and limits its rate.
type stream interface {
	// next returns the report to propose now, or nil. The stream keeps the content until onCommitted.
	next(LocalResults) *fsm.Report
	onCommitted(*fsm.Report)
}

// An outbox tracks the report that is being proposed.
type outbox struct {
	streams []stream // the one whose turn is next comes first
	due     bool     // a tick or a result has arrived since the last Flush
	retryAt election.Instant

	inFlight  *fsm.Report // nil if no result is awaited
	sender    stream      // the source of inFlight
	abandoned *fsm.Report // a report whose result is no longer awaited
}

// Flush is called at the end of every step, and proposes a report if one is due. It waits for a tick
// or for the result of the previous report, so that results which arrive together share a report.
func (r *Recorder) Flush(local LocalResults) {
	o := &r.outbox
	switch {
	case r.shared.Leader.ID.IsZero():
	case r.shared.Stopping:
		r.flushBeforeExit(local)
	case o.due && o.inFlight == nil && r.shared.Now >= o.retryAt:
		for range o.streams {
			if proposed := r.propose(o.takeTurn(), local); proposed {
				break
			}
		}
	}
	o.due = false
}

// flushBeforeExit proposes only hook results, because a service that failed to stop may go on running
// while the daemon is down. The node exits too soon to wait for a tick, for retryDelay, or for
// another stream's proposal to time out.
func (r *Recorder) flushBeforeExit(local LocalResults) {
	o := &r.outbox
	if o.inFlight != nil && o.sender != &r.hooks {
		o.abandoned = o.inFlight
		o.inFlight = nil
	}
	if o.inFlight == nil {
		r.propose(&r.hooks, local)
	}
}

// takeTurn moves the first stream to the end of the line, and returns it.
func (o *outbox) takeTurn() stream {
	first := o.streams[0]
	copy(o.streams, o.streams[1:])
	o.streams[len(o.streams)-1] = first
	return first
}

// propose proposes the next report of a stream, and returns false if there is none.
func (r *Recorder) propose(from stream, local LocalResults) bool {
	report := from.next(local)
	if report == nil {
		return false
	}
	r.outbox.inFlight = report
	r.outbox.sender = from
	r.shared.Emit(core.Propose{Command: fsm.Command{Report: report}})
	return true
}

// OnProposed handles the result of proposing a report.
func (r *Recorder) OnProposed(report *fsm.Report, err error) {
	o := &r.outbox
	if o.inFlight == nil || report == o.abandoned {
		return
	}
	if err == nil {
		o.sender.onCommitted(o.inFlight)
	} else {
		r.shared.Log(core.Debug, "cannot add to the event history, retrying", "error", err)
		o.retryAt = r.shared.Now.Add(retryDelay)
	}
	o.inFlight = nil
	o.due = true
}

// shouldDefer reports whether entries that only add to the event history must wait. They must
// while a host with the whole log reaches a shared witness, but not this node, the leader. Unless the
// witness keeps a backlog, any further entry would cost that host the witness's vote for the rest of the cut.
func shouldDefer(s *core.NodeState) bool {
	isCutOff := func(n fsm.Node) bool {
		return n.Role == fsm.Member && s.IsCaughtUp(n.ID) && !s.HasMutualContact(n.ID) &&
			s.ReachesMajority(s.Now, n.ID)
	}
	return s.Leader.Self && s.HasSharedWitness() && s.AnyOtherNode(isCutOff)
}
