package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// HistoryLength is the maximum number of events that a State retains.
const HistoryLength = 1024

// An EventKind is the type of an Event.
type EventKind uint8

// Event kinds.
const (
	_                  EventKind = iota
	EventFormed                  // the cluster was formed
	EventOwnerChanged            // a group got a new owner, or was assigned to the same owner again
	EventConfigChanged           // the cluster configuration changed
	EventDrain                   // a node was drained
	EventUndrain                 // a node was undrained
	EventJoined                  // a node joined the cluster
	EventNodeChanged             // a node's name, address or role changed
	EventRemoved                 // a node was removed
	EventLeader                  // a node became the leader of a new term
	EventOwnerResumed            // an owner resumed serving its group after an interruption
	EventHookFailed              // a hook of a group failed on a node
	EventHookSucceeded           // that hook has succeeded since
	EventUnhealthy               // health checks began to fail on a node; see HealthEvent
	EventHealthy                 // health checks pass again on a node; see HealthEvent
)

// String returns the name of the kind as used in JSON output and on the command line.
func (k EventKind) String() string {
	return enum.Name(k, "event",
		"formed", "owner", "document", "drain", "undrain", "joined", "changed", "removed",
		"leader", "reopened", "hook-failed", "hook-succeeded", "unhealthy", "healthy")
}

// An Event is one entry of the cluster's history. Kind determines which fields are set. An Event is
// immutable once it is part of a State; a Report replaces it with an updated copy.
type Event struct {
	Index uint64 // log index; one configuration change can cause several events
	// Log index of the last Report command that updated this event, or zero.
	Updated uint64 `json:",omitzero"`
	// Proposer's wall clock; also used to compute outages and AS path lengths.
	At   time.Time `json:",omitzero"`
	Kind EventKind // type of the event
	// Set for drain, undrain, joined, changed, removed, leader and hook events.
	Node InstanceID `json:",omitzero"`
	By   string     `json:",omitzero"` // requester, such as root@n1; empty if there was none
	// Revision is the revision of a new configuration, and Term is the term of a new leader.
	Revision uint64 `json:",omitzero"`
	Term     uint64 `json:",omitzero"`

	// The remaining fields are set for a change of owner (EventOwnerChanged), whose Index also
	// identifies the new assignment (Assignment.Epoch). EventOwnerResumed uses some of them.
	Group    string         `json:",omitzero"`
	From, To InstanceID     `json:",omitzero"` // zero for no owner
	Reason   Reason         `json:",omitzero"`
	Phases   FailoverPhases `json:",omitzero"`
	// The new owner has reported that it holds and has announced the group.
	Opened bool `json:",omitzero"`
	// Before is how long the group had already been down before the time that Phases covers,
	// because earlier assignees did not bring it up or because all nodes failed its health checks.
	// For EventOwnerResumed it is the whole outage. It is zero if unknown.
	Before time.Duration `json:",omitzero"`
	// StartUnknown means that the group may have gone down earlier than Before and Phases indicate,
	// for example while no node was running.
	StartUnknown bool `json:",omitzero"`
	// For EventOwnerResumed (an owner resumed serving its group), why it had stopped. For
	// EventOwnerChanged (the owner changed), which health checks failed on the previous owner. For
	// EventHookFailed, the hook's error.
	Why string `json:",omitzero"`
	// Cause says why the lease of the previous owner expired, or for EventOwnerResumed that of the
	// owner.
	Cause LapseCause `json:",omitzero"`
	// Released is the previous owner's own reason, if it had stopped serving the group before the
	// change.
	Released string `json:",omitzero"`
	// Hook names the hook of a hook event; empty stands for the active hook.
	Hook string `json:",omitzero"`
	// StopOutcome says how the new owner's wait for the previous owner's service ended, if the
	// group has a before_active hook.
	StopOutcome StopOutcome `json:",omitzero"`
}

// FailoverPhases breaks down the duration of a change of owner. Each phase is measured on a single
// node's clock. The leader reports Detected, Elected and Committed, and the new owner reports the
// rest. Committed, or Waited in a planned move, also takes up any part of TakeoverTiming.Outage that
// the other phases do not cover. For ReasonNoLAN, Detected does.
type FailoverPhases struct {
	// From the last time the old owner was known to hold the group until it was declared lost.
	Detected time.Duration `json:",omitzero"`
	// From when the old owner was declared lost until a new owner was proposed, including any
	// leader election.
	Elected   time.Duration `json:",omitzero"`
	Committed time.Duration `json:",omitzero"` // until the assignment was committed
	// From the commit of the assignment until the new owner was allowed to hold the group.
	Waited time.Duration `json:",omitzero"`
	// With a before_active hook: how long the new owner then waited for the service to stop on
	// other nodes, and after that for the hook to succeed.
	Stopped time.Duration `json:",omitzero"`
	Started time.Duration `json:",omitzero"`
	// Time spent adding the VIPs to the new owner's interfaces.
	Bound time.Duration `json:",omitzero"`
	// Duration of the failover phase that ends when the new owner passes its first announcement to
	// the kernel.
	Announced time.Duration `json:",omitzero"`
}

// Outage returns an upper bound on how long the group was down, and whether that is known. If the
// old owner served until it applied the change, only the new owner's phases count. If the old owner
// was lost, the outage is measured from its last contact. That can overestimate by up to one lease,
// because a host on which only the daemon died keeps serving until its lease expires.
func (e *Event) Outage() (time.Duration, bool) {
	if e.StartUnknown {
		return 0, false
	}
	return e.measuredOutage()
}

// MinOutage returns the measured part of an outage whose start is unknown. It returns false for
// any other event, and until the new owner has reported its timings.
func (e *Event) MinOutage() (time.Duration, bool) {
	if !e.StartUnknown {
		return 0, false
	}
	return e.measuredOutage()
}

func (e *Event) measuredOutage() (time.Duration, bool) {
	if e.Kind == EventOwnerResumed {
		return e.Before, e.Before > 0
	}
	if e.Kind != EventOwnerChanged || !e.Opened || e.Reason == ReasonFirstOwner || e.From == e.To {
		return 0, false
	}
	out := e.Before + e.Phases.Waited + e.Phases.Stopped + e.Phases.Started + e.Phases.Bound + e.Phases.Announced
	if !e.From.IsZero() && !e.Reason.ServesUntilApplied() {
		out += e.Phases.Detected + e.Phases.Elected + e.Phases.Committed
	}
	return out, true
}

// capBefore limits e.Before to the outage that the new owner has measured on its monotonic clock. Before is the
// difference of two wall clock readings, and NTP can step the clocks between them by years, for example on a
// host without a battery. Without that measurement, the start of the outage is unknown.
func (e *Event) capBefore(o TakeoverTiming) {
	e.StartUnknown = e.StartUnknown || e.Before > 0 && o.Outage <= 0
	e.Before = min(e.Before, max(0, o.Outage))
}

// extendOutage lengthens one phase if the phases add up to less than the given outage. The leader
// and the new owner each time their own steps, so no phase covers the time that the assignment took
// to reach the new owner.
func (e *Event) extendOutage(outage time.Duration) {
	sum, ok := e.measuredOutage()
	if !ok || sum >= outage {
		return
	}
	if e.From.IsZero() || e.Reason.ServesUntilApplied() {
		e.Phases.Waited += outage - sum
		return
	}
	if e.Reason == ReasonNoLAN { // the leader cannot know when the old owner lost its LAN
		e.Phases.Detected += outage - sum
		return
	}
	// The difference includes the commit if the leader has yet to report it. A nonzero Committed
	// keeps that report from counting a second time.
	e.Phases.Committed += outage - sum
}

// ServesUntilApplied reports whether, in a move for this reason, the old owner keeps serving the
// group until it applies the change.
func (r Reason) ServesUntilApplied() bool {
	switch r {
	case ReasonLost, ReasonTakeoverTimeout, ReasonUnfit, ReasonOwnerRemoved, ReasonNoLAN, ReasonStartFailed:
		return false
	}
	return true
}

// Report adds measurements to the history that only the nodes involved can make. It changes nothing
// else except the hook failures and State.HadFullWeights, and ignores events that are no longer in the history.
type Report struct {
	Opened   []TakeoverTiming    `json:",omitempty"` // reported by the owner
	Reopened []OwnerInterruption `json:",omitempty"` // reported by the owner
	// Reported by the leader that proposed the change of owner.
	Committed []CommitTiming `json:",omitempty"`
	// Reported by the previous owner.
	Failed []CheckFailure `json:",omitempty"`
	// Reported by the previous owner when it returns.
	Lapsed []LeaseLapse `json:",omitempty"`
	// Reported by the owner.
	Hooks []HookResult `json:",omitempty"`
	// Reported by the node that ran the hooks.
	NodeHooks []NodeHookResult `json:",omitempty"`
	// Reported by the node that ran the health checks.
	HealthChanges []HealthChange `json:",omitempty"`
	// Reported by the previous owner.
	Released []OwnerRelease `json:",omitempty"`
	// Reported by the leader.
	FullWeights *FullWeights `json:",omitempty"`
}

// OwnerRelease records why the previous owner of a group had stopped serving it.
type OwnerRelease struct {
	Group  string
	Epoch  uint64 // the epoch of the new owner
	Reason string // such as no-carrier
}

// CheckFailure records which health checks failed on the previous owner and caused a group to move.
type CheckFailure struct {
	Group string
	Epoch uint64 // the epoch of the new owner
	Why   string
}

// TakeoverTiming records how long a new owner took to bring a group up.
type TakeoverTiming struct {
	Group                    string
	Epoch                    uint64
	Waited, Bound, Announced time.Duration // see FailoverPhases
	// Outage is the time from when any node was last known to serve the group until the first
	// announcement. If the new owner cannot tell, it sets StartUnknown, and Outage is the part that
	// it has measured, or zero.
	Outage       time.Duration `json:",omitempty"`
	StartUnknown bool          `json:",omitempty"`
	// The remaining fields are set for a group with a before_active hook. See FailoverPhases and
	// Event.
	Stopped, Started time.Duration `json:",omitempty"`
	StopOutcome      StopOutcome   `json:",omitempty"`
}

// OwnerInterruption records that an owner released its group and later resumed serving it under the
// same assignment. It creates an EventOwnerResumed if that assignment is still current.
type OwnerInterruption struct {
	Group string
	Epoch uint64
	Dark  time.Duration // how long the group was down; zero if unknown
	Why   string        // why the group was released
	Cause LapseCause    `json:",omitzero"` // why the lease expired
}

// CommitTiming records how long a change of owner took to commit.
type CommitTiming struct {
	Group string
	Epoch uint64
	Took  time.Duration
}

// maxWhyLen is the maximum length of Event.Why in bytes.
const maxWhyLen = 64

func truncateWhy(why string) string { return strings.ToValidUTF8(why[:min(len(why), maxWhyLen)], "") }

// appendEvent adds an event to a copy of the history, dropping the oldest one if the history is
// full.
func (s *State) appendEvent(e Event) {
	s.Events = append(slices.Clone(s.Events[max(0, len(s.Events)+1-HistoryLength):]), &e)
}

// OwnerChange returns the event for the group's assignment with the given epoch, if that event is
// still in the history.
func (s *State) OwnerChange(group string, epoch uint64) (*Event, bool) {
	if i := s.findOwnerEvent(group, epoch); i >= 0 {
		return s.Events[i], true
	}
	return nil, false
}

// NextOwnerChange returns the group's first change of owner after the assignment with the given
// epoch, if that event is still in the history.
func (s *State) NextOwnerChange(group string, epoch uint64) (*Event, bool) {
	for _, e := range s.eventsFrom(epoch + 1) {
		if e.Kind == EventOwnerChanged && e.Group == group && e.From != e.To {
			return e, true
		}
	}
	return nil, false
}

// eventsFrom returns the events that were created at the given log index or later.
func (s *State) eventsFrom(index uint64) []*Event {
	i, _ := slices.BinarySearchFunc(s.Events, index, func(e *Event, index uint64) int {
		return cmp.Compare(e.Index, index)
	})
	return s.Events[i:]
}

// findOwnerEvent returns the position in s.Events of the event for the group's assignment with the
// given epoch, or -1.
func (s *State) findOwnerEvent(group string, epoch uint64) int {
	for i := len(s.Events) - len(s.eventsFrom(epoch)); i < len(s.Events) && s.Events[i].Index == epoch; i++ {
		if e := s.Events[i]; e.Kind == EventOwnerChanged && e.Group == group {
			return i
		}
	}
	return -1
}

// EventsAfter returns the events that were created or updated after the given log index, oldest
// first.
func (s *State) EventsAfter(index uint64) (out []*Event) {
	for _, e := range s.Events {
		if max(e.Index, e.Updated) > index {
			out = append(out, e)
		}
	}
	return out
}

// priorOutage returns how long the group had already been down before the change of owner e, not
// counting the phases of e itself.
func (s *State) priorOutage(e Event, prevEpoch uint64) time.Duration {
	last, ok := s.OwnerChange(e.Group, prevEpoch)
	switch {
	case !ok:
		return 0
	case e.Reason == ReasonCheckRecovered:
		return max(0, e.At.Sub(last.At))
	case e.Reason == ReasonTakeoverTimeout && !last.Opened && !last.Reason.ServesUntilApplied():
		return last.Before + last.Phases.Detected + last.Phases.Elected + last.Phases.Committed
	case e.Reason == ReasonStartFailed && !last.Opened:
		return last.Before + last.Phases.Detected + last.Phases.Elected + max(0, e.At.Sub(last.At))
	}
	return 0
}

// continuesUnknownOutage reports whether the owner change e follows one whose outage had an unknown
// start and has not ended.
func (s *State) continuesUnknownOutage(e Event, prevEpoch uint64) bool {
	last, ok := s.OwnerChange(e.Group, prevEpoch)
	stillDown := e.Reason == ReasonTakeoverTimeout || e.Reason == ReasonCheckRecovered || e.Reason == ReasonStartFailed
	return ok && stillDown && last.StartUnknown && !last.Opened
}

// applyReport applies a Report. Only the first report of each measurement for an assignment counts.
func (s *State) applyReport(index uint64, c Command) {
	r := c.Report
	s.Events = slices.Clone(s.Events)
	update := func(i int) *Event { // events are shared with earlier states, so modify a copy
		s.Events[i] = new(*s.Events[i])
		s.Events[i].Updated = index
		return s.Events[i]
	}
	for _, o := range r.Opened {
		if i := s.findOwnerEvent(o.Group, o.Epoch); i >= 0 && !s.Events[i].Opened {
			e := update(i)
			e.Opened = true
			e.Phases.Waited = max(0, o.Waited)
			e.Phases.Stopped = max(0, o.Stopped)
			e.Phases.Started = max(0, o.Started)
			e.StopOutcome = o.StopOutcome
			e.Phases.Bound = max(0, o.Bound)
			e.Phases.Announced = max(0, o.Announced)
			e.StartUnknown = e.StartUnknown || o.StartUnknown
			if gateCappedOutages.In(s.Level) {
				e.capBefore(o)
			}
			e.extendOutage(o.Outage)
		}
	}
	for _, o := range r.Reopened {
		if a := s.Assignments[o.Group]; a.Epoch == o.Epoch && !a.Owner.IsZero() {
			s.appendEvent(Event{
				Index:  index,
				At:     c.At,
				Kind:   EventOwnerResumed,
				Group:  o.Group,
				To:     a.Owner,
				Before: max(0, o.Dark),
				Why:    truncateWhy(o.Why),
				Cause:  o.Cause,
			})
		}
	}
	for _, f := range r.Failed {
		if i := s.findOwnerEvent(f.Group, f.Epoch); i >= 0 && s.Events[i].Why == "" && truncateWhy(f.Why) != "" {
			update(i).Why = truncateWhy(f.Why)
		}
	}
	for _, l := range r.Lapsed {
		if i := s.findOwnerEvent(l.Group, l.Epoch); i >= 0 && s.Events[i].Cause.Kind == 0 {
			update(i).Cause = l.Cause
		}
	}
	for _, o := range r.Released {
		if i := s.findOwnerEvent(o.Group, o.Epoch); i >= 0 && s.Events[i].Released == "" {
			update(i).Released = truncateWhy(o.Reason)
		}
	}
	s.applyFullWeights(r.FullWeights)
	s.applyHookResults(index, c)
	s.applyNodeHookResults(index, c)
	s.applyHealthChanges(index, c)
	for _, c := range r.Committed {
		if i := s.findOwnerEvent(c.Group, c.Epoch); i >= 0 && s.Events[i].Phases.Committed == 0 {
			update(i).Phases.Committed = max(0, c.Took)
		}
	}
}

// recordCommand appends the event for a command that was applied successfully. applyAssign and
// applyReplace append their own events.
func (s *State) recordCommand(prev *State, index uint64, c Command) {
	e := Event{Index: index, At: c.At}
	switch {
	case c.Form != nil:
		e.Kind = EventFormed
		e.Revision = s.Document.Revision
	case c.Lead != nil:
		if !s.Formed() || prev.Term == s.Term { // this term's leader is already recorded
			return
		}
		e.Kind = EventLeader
		e.Node = c.Lead.Node
		e.Term = s.Term
	case c.Enrol != nil:
		before, known := prev.Nodes[c.Enrol.Node.ID]
		if before == c.Enrol.Node {
			return
		}
		e.Kind = EventJoined
		e.Node = c.Enrol.Node.ID
		if known {
			e.Kind = EventNodeChanged
		} else if s.Drained[e.Node] {
			s.appendEvent(e)
			e.Kind = EventDrain
			e.By = InheritedDrain(c.Enrol.Node).By
		}
	case c.Drain != nil:
		if prev.Drained[c.Drain.Node] == c.Drain.Drained {
			return
		}
		e.Kind = EventUndrain
		e.Node = c.Drain.Node
		e.By = c.Drain.By
		if c.Drain.Drained {
			e.Kind = EventDrain
		}
	case c.Retire != nil:
		if len(prev.Retired) == len(s.Retired) {
			return
		}
		e.Kind = EventRemoved
		e.Node = c.Retire.Node
		e.By = c.Retire.By
	default:
		return
	}
	s.appendEvent(e)
}

// LastOwnerChanges returns, for each group, the most recent event that changed its owner. Groups
// without such an event in the history are omitted.
func (s *State) LastOwnerChanges() map[string]*Event {
	out := map[string]*Event{}
	for _, e := range slices.Backward(s.Events) {
		if _, later := out[e.Group]; !later && e.Kind == EventOwnerChanged && e.From != e.To {
			out[e.Group] = e
		}
	}
	return out
}
