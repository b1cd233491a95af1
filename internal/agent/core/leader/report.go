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
type phases struct {
	proposed   map[string]proposal // by group, what this leader has proposed
	fsm.Report                     // what the next reports will have
	at         election.Instant    // when the next report may be proposed
	underWay   bool
}

// A proposal is an assignment on its way into the log.
type proposal struct {
	seen uint64
	to   fsm.InstanceID
	why  fsm.Reason
	at   election.Instant
}

const (
	// reportAfter is the time between the first result and its report. Many groups may move at once. Then all their
	// results go into one entry, which comes after everything for which they wait.
	reportAfter = time.Second
	// reportMost is the most that one report has of each kind.
	reportMost = 128
)

// Measured adds to the next report that groups of this host are open, or why they have left it.
func (d *Duties) Measured(r fsm.Report) {
	if d.State.Level < 6 {
		r.Failed = nil // some node could not read that
	}
	if len(r.Opened)+len(r.Reopened)+len(r.Failed) > 0 {
		d.beginReport()
		all := &d.phases
		all.Opened, all.Reopened, all.Failed = append(all.Opened, r.Opened...), append(all.Reopened, r.Reopened...), append(all.Failed, r.Failed...)
	}
}

// beginReport sets the time of the next report. It is a little later, so that the results of many groups go into one.
func (d *Duties) beginReport() {
	if p := &d.phases; p.empty() {
		p.at = d.Now.Add(reportAfter)
	}
}

// timeChange adds to a change of owner how long it took to decide on it, and remembers when it was proposed. If the old
// owner goes on serving until then, there is nothing to add.
func (d *Duties) timeChange(a *fsm.Assign) {
	d.phases.proposed[a.Group] = proposal{seen: a.Seen, to: a.Owner, why: a.Reason, at: d.Now}
	was, o := d.State.Assignments[a.Group], d.opening[a.Group]
	if was.Owner.IsZero() || o == nil || o.epoch != was.Epoch {
		return
	}
	from, judged := o.from, d.Now
	switch a.Reason {
	case fsm.ReasonLost:
		from, judged = d.lostFrom(was.Owner, o)
	case fsm.ReasonNoLAN: // its clients have had no answer at least since then
		from = max(o.open, d.Now.Add(-hello.LostAfter))
	case fsm.ReasonUnfit, fsm.ReasonNotOpen, fsm.ReasonGone:
		from = max(from, d.letGoAt(a.Group, was.Owner, o))
	default:
		return
	}
	a.Detected, a.Elected = max(0, judged.Sub(from)), max(0, d.Since(judged))
}

// lostFrom returns when a lost owner was last known to hold its group, and when it could be judged lost. A silent owner
// can be judged lost after a lease of silence, even if this node became the leader only later. An owner that is heard,
// and says that it hears no majority, held the group at least until it last said so.
func (d *Duties) lostFrom(owner fsm.InstanceID, o *opening) (from, judged election.Instant) {
	since, _ := d.Hearing.Lost(d.Now, owner, d.Log.Last)
	heard, lease := d.Hearing.LastHeard(d.Now, owner, d.Log.Last), d.Hearing.LeaseOf(owner)
	from = max(o.from, heard)
	if d.Since(from) >= lease {
		return from, min(since, from.Add(lease))
	}
	return o.from, since
}

// letGoAt returns when the owner of a group let go of it, as it says itself. It is zero if the owner has not said so,
// or never had the group open.
func (d *Duties) letGoAt(group string, owner fsm.InstanceID, o *opening) election.Instant {
	s := d.Says(owner, group)
	switch since := s.At.Add(-s.Since); {
	case o.open == 0, s.Phase != election.PhaseIdle:
		return 0
	case since < o.from: // that is before it was last heard to be open, so the owner is letting go of it only now
		return s.At
	default:
		return since
	}
}

// MeasureProposals notes how long the proposals of this leader took to be committed.
func (d *Duties) MeasureProposals() {
	waiting := d.phases.proposed
	if len(waiting) == 0 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(waiting)) {
		p := waiting[name]
		a := d.State.Assignments[name]
		if a.Epoch == p.seen && d.Leader.Self {
			continue
		}
		delete(waiting, name)
		if a.Owner == p.to && a.Reason == p.why && !a.Owner.IsZero() {
			d.beginReport()
			d.phases.Committed = append(d.phases.Committed, fsm.Committed{Group: name, Epoch: a.Epoch, Took: d.Since(p.at)})
		}
	}
}

// Report proposes to put the results into the history. Nothing else needs them, so they can wait.
func (d *Duties) Report() {
	p := &d.phases
	if p.underWay || d.Now < p.at || d.Leader.ID.IsZero() || d.Stopping || p.empty() {
		return
	}
	p.underWay = true
	d.Do(core.Propose{Command: fsm.Command{Report: &fsm.Report{
		Opened: part(p.Opened), Reopened: part(p.Reopened), Committed: part(p.Committed), Failed: part(p.Failed),
	}}})
}

// reported takes the result of a report. One that failed is proposed again.
func (d *Duties) reported(r *fsm.Report, err error) {
	p := &d.phases
	p.underWay = false
	if err != nil {
		p.at = d.Now.Add(reportAfter)
		return
	}
	p.at = d.Now
	p.Opened, p.Committed = p.Opened[len(r.Opened):], p.Committed[len(r.Committed):]
	p.Reopened, p.Failed = p.Reopened[len(r.Reopened):], p.Failed[len(r.Failed):]
}

func (p *phases) empty() bool {
	return len(p.Opened)+len(p.Reopened)+len(p.Committed)+len(p.Failed) == 0
}

// part returns as much of a list as one report may have.
func part[T any](all []T) []T { return slices.Clone(all[:min(len(all), reportMost)]) }
