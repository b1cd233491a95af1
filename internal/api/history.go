package api

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// EventsAfter returns the events in st that were added or updated after a log index.
func EventsAfter(st *fsm.State, after uint64) Events {
	events := slicesx.Map(st.EventsAfter(after), func(e *fsm.Event) Event { return toAPIEvent(st, e) })
	events = append(events, healthEventsAfter(st, after)...)
	slices.SortStableFunc(events, func(a, b Event) int { return cmp.Compare(a.Index, b.Index) })
	return Events{Index: st.Index, Events: events}
}

// toAPIEvent converts an event to its API form, replacing instance IDs with current node names.
func toAPIEvent(st *fsm.State, e *fsm.Event) Event {
	out := Event{
		Index:    e.Index,
		Updated:  e.Updated,
		At:       e.At,
		Kind:     e.Kind.String(),
		Node:     st.NameOf(e.Node),
		By:       e.By,
		Revision: e.Revision,
		Term:     e.Term,
	}
	if d, known := e.Outage(); known {
		out.OutageMS = new(election.Millis(d))
	}
	if c := e.Cause; c.Kind != 0 {
		out.Cause = &Cause{
			Kind:              c.Kind.String(),
			DurationMS:        election.Millis(c.For),
			LossPercent:       c.LossPercent,
			SufficientLeaseMS: election.Millis(c.SufficientLease()),
			Message:           st.ExplainCause(e),
		}
	}
	if d, ok := e.MinOutage(); ok {
		out.MinOutageMS = new(election.Millis(d))
	}
	switch e.Kind {
	case fsm.EventHookFailed, fsm.EventHookSucceeded:
		out.Group = e.Group
		out.Hook = cmp.Or(e.Hook, "active")
		out.Error = e.Why
	case fsm.EventOwnerResumed:
		out.Group = e.Group
		out.To = st.NameOf(e.To)
		out.Reason = e.Why
	case fsm.EventOwnerChanged:
		out.Group = e.Group
		out.From = st.NameOf(e.From)
		out.To = st.NameOf(e.To)
		out.Reason = e.Reason.String()
		out.Checks = e.Why
		out.ReleaseReason = e.Released
		p := e.Phases
		if e.Opened || p.Detected+p.Elected+p.Committed > 0 {
			out.Phases = phasesUntilAssigned(e)
		}
		if e.Opened {
			out.Phases.WaitedMS = new(election.Millis(p.Waited))
			out.Phases.BoundMS = new(election.Millis(p.Bound))
			out.Phases.AnnouncedMS = new(election.Millis(p.Announced))
		}
		addHookPhases(&out, st, e)
	}
	return out
}

// phasesUntilAssigned returns the phases up to the assignment of the new owner, except for those
// that fsm.Event.Outage does not count. A first assignment has no outage, and keeps all phases.
func phasesUntilAssigned(e *fsm.Event) *Phases {
	out := &Phases{BeforeMS: election.Millis(e.Before)}
	isFailover := !e.From.IsZero() && !e.Reason.ServesUntilApplied()
	if isFailover || e.Reason == fsm.ReasonFirstOwner {
		out.DetectedMS = election.Millis(e.Phases.Detected)
		out.ElectedMS = election.Millis(e.Phases.Elected + e.Phases.Committed)
	}
	return out
}

// addHookPhases adds to out what the change of owner e says about a before_active hook.
func addHookPhases(out *Event, st *fsm.State, e *fsm.Event) {
	if !e.Opened {
		g, exists := st.Document.Group(e.Group)
		out.StartUnconfirmed = exists && st.Document.HasBeforeActive(&g) && !e.To.IsZero() && e.From != e.To
		return
	}
	if p := e.Phases; p.Stopped+p.Started > 0 {
		out.Phases.StoppedMS = new(election.Millis(p.Stopped))
		out.Phases.StartedMS = new(election.Millis(p.Started))
	}
	if e.StopOutcome != 0 {
		out.StopOutcome = e.StopOutcome.String()
	}
}
