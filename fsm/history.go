package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// HistoryLength is how many events the state remembers.
const HistoryLength = 1024

// An EventKind says what an Event is about.
type EventKind uint8

// The kinds of events.
const (
	_             EventKind = iota
	EventFormed             // the cluster was formed
	EventOwner              // a group has another owner, or a new epoch under the same one
	EventDocument           // there is a new document
	EventDrain              // a node is drained
	EventUndrain            // and no longer
	EventJoined             // a node has become known
	EventChanged            // a node has another name, address or role
	EventRemoved            // a node was removed
	EventLeader             // a node leads, in a new term
	EventReopened           // the owner of a group holds it again, which it did not for a while
)

// String is the kind as JSON and the command line have it.
func (k EventKind) String() string {
	return enum.Name(k, "event", "formed", "owner", "document", "drain", "undrain", "joined", "changed", "removed", "leader", "reopened")
}

// An Event is one entry of the history. Kind determines which fields are set. An Event never changes once it is in a State. A
// report replaces it by another one.
type Event struct {
	Index   uint64     // of the log entry; one new document can have several events
	Updated uint64     `json:",omitzero"` // the index of the last report about it; zero if there is none
	At      time.Time  `json:",omitzero"` // the proposer's wall clock; for people only
	Kind    EventKind  // what it is about
	Node    InstanceID `json:",omitzero"` // for drain, undrain, joined, changed, removed and leader
	By      string     `json:",omitzero"` // who asked, such as root@n1; empty if nobody did
	// Revision is that of a new document, and Term that of a new leader.
	Revision uint64 `json:",omitzero"`
	Term     uint64 `json:",omitzero"`

	// These are for EventOwner, whose Index is the new epoch, and some of them for EventReopened.
	Group    string     `json:",omitzero"`
	From, To InstanceID `json:",omitzero"` // zero for nobody
	Reason   Reason     `json:",omitzero"`
	Phases   Phases     `json:",omitzero"`
	Opened   bool       `json:",omitzero"` // To has said that it holds the group and has announced it
	// Before is for how long nobody had held the group when the phases began, because nodes that were named did not open it, or
	// because all nodes failed its checks. EventReopened has only this. It is zero if that is not known.
	Before time.Duration `json:",omitzero"`
	Why    string        `json:",omitzero"` // why the group had been let go (EventReopened), or which checks failed on From
}

// Phases has how long the parts of a change of owner took, each by the clock of the node that measured it. The leader reports
// Detected, Elected and Committed, and the new owner the others.
type Phases struct {
	Detected  time.Duration `json:",omitzero"` // from when the old owner was last known to hold the group until it was judged lost
	Elected   time.Duration `json:",omitzero"` // until another was proposed, a change of the leader included
	Committed time.Duration `json:",omitzero"` // until that was committed
	Waited    time.Duration `json:",omitzero"` // until the new owner was allowed to hold it
	Bound     time.Duration `json:",omitzero"` // until the addresses were on its devices
	Announced time.Duration `json:",omitzero"` // until the first announcement was handed to the kernel
}

// Outage returns the longest time for which nobody can have answered for the group, and whether that is known. If the old owner
// served until it was told, only the new owner's part counts. If the old owner was lost, the time counts from when it was last
// heard. That can be up to a lease too long, because an owner of which only the process died still answers until its lease is
// over.
func (e *Event) Outage() (time.Duration, bool) {
	if e.Kind == EventReopened {
		return e.Before, e.Before > 0
	}
	if e.Kind != EventOwner || !e.Opened || e.Reason == ReasonFirst || e.From == e.To {
		return 0, false
	}
	out := e.Before + e.Phases.Waited + e.Phases.Bound + e.Phases.Announced
	if !e.From.IsZero() && !e.Reason.UntilTold() {
		out += e.Phases.Detected + e.Phases.Elected + e.Phases.Committed
	}
	return out, true
}

// UntilTold reports whether the old owner serves the group until it applies the change.
func (r Reason) UntilTold() bool {
	switch r {
	case ReasonLost, ReasonNotOpen, ReasonUnfit, ReasonGone, ReasonNoLAN:
		return false
	}
	return true
}

// Report adds to the history what only the nodes involved could measure. It changes nothing else, and skips events that the
// history has forgotten.
type Report struct {
	Opened    []Opened    `json:",omitempty"` // by the owner
	Reopened  []Reopened  `json:",omitempty"` // by the owner
	Committed []Committed `json:",omitempty"` // by the leader that proposed the change
	Failed    []Failed    `json:",omitempty"` // by the last owner; from level 6 on
}

// Failed says which checks failed on the last owner of a group, so that another node got it.
type Failed struct {
	Group string
	Epoch uint64 // the new one
	Why   string
}

// Opened says how long it took the owner of a group to open it.
type Opened struct {
	Group                    string
	Epoch                    uint64
	Waited, Bound, Announced time.Duration // as in Phases
}

// Reopened says that the owner of a group had let it go, and holds it again in the same epoch. It is an event of its own if the
// group still has that epoch.
type Reopened struct {
	Group string
	Epoch uint64
	Dark  time.Duration // for how long nobody held it; zero if that is not known
	Why   string        // why it was let go
}

// Committed says how long it took until a change of owner was committed.
type Committed struct {
	Group string
	Epoch uint64
	Took  time.Duration
}

// maxWhy bounds how many bytes of a reason the history keeps.
const maxWhyLen = 64

func truncateWhy(why string) string { return strings.ToValidUTF8(why[:min(len(why), maxWhyLen)], "") }

// record adds an event, and forgets the oldest one if there are too many.
func (s *State) appendEvent(e Event) {
	s.Events = append(slices.Clone(s.Events[max(0, len(s.Events)+1-HistoryLength):]), &e)
}

// Change returns the event by which a group got this epoch, if the history still has it.
func (s *State) Change(group string, epoch uint64) (*Event, bool) {
	if i := s.findOwnerEvent(group, epoch); i >= 0 {
		return s.Events[i], true
	}
	return nil, false
}

// find returns the place of that event, or -1 if there is none.
func (s *State) findOwnerEvent(group string, epoch uint64) int {
	i, _ := slices.BinarySearchFunc(s.Events, epoch, func(e *Event, index uint64) int { return cmp.Compare(e.Index, index) })
	for ; i < len(s.Events) && s.Events[i].Index == epoch; i++ {
		if e := s.Events[i]; e.Kind == EventOwner && e.Group == group {
			return i
		}
	}
	return -1
}

// EventsAfter returns the events after a log index, and those about which there was a report after it, the oldest first.
func (s *State) EventsAfter(index uint64) (out []*Event) {
	for _, e := range s.Events {
		if max(e.Index, e.Updated) > index {
			out = append(out, e)
		}
	}
	return out
}

// darkBefore returns for how long nobody has held a group that gets another owner, besides what the phases of that change say.
func (s *State) priorOutage(e Event, prevEpoch uint64) time.Duration {
	last, ok := s.Change(e.Group, prevEpoch)
	switch {
	case !ok:
		return 0
	case e.Reason == ReasonRestore:
		return max(0, e.At.Sub(last.At))
	case e.Reason == ReasonNotOpen && !last.Opened && !last.Reason.UntilTold():
		return last.Before + last.Phases.Detected + last.Phases.Elected + last.Phases.Committed
	}
	return 0
}

// report applies a Report. For each epoch only the first report counts.
func (s *State) applyReport(index uint64, c Command) {
	r := c.Report
	s.Events = slices.Clone(s.Events)
	update := func(i int) *Event { // earlier states have the same events, so a copy is changed
		s.Events[i] = new(*s.Events[i])
		s.Events[i].Updated = index
		return s.Events[i]
	}
	for _, o := range r.Opened {
		if i := s.findOwnerEvent(o.Group, o.Epoch); i >= 0 && !s.Events[i].Opened {
			e := update(i)
			e.Opened = true
			e.Phases.Waited, e.Phases.Bound, e.Phases.Announced = max(0, o.Waited), max(0, o.Bound), max(0, o.Announced)
		}
	}
	for _, o := range r.Reopened {
		if a := s.Assignments[o.Group]; a.Epoch == o.Epoch && !a.Owner.IsZero() {
			s.appendEvent(Event{Index: index, At: c.At, Kind: EventReopened, Group: o.Group, To: a.Owner, Before: max(0, o.Dark), Why: truncateWhy(o.Why)})
		}
	}
	for _, f := range r.Failed {
		if i := s.findOwnerEvent(f.Group, f.Epoch); i >= 0 && s.Events[i].Why == "" && truncateWhy(f.Why) != "" {
			update(i).Why = truncateWhy(f.Why)
		}
	}
	for _, c := range r.Committed {
		if i := s.findOwnerEvent(c.Group, c.Epoch); i >= 0 && s.Events[i].Phases.Committed == 0 {
			update(i).Phases.Committed = max(0, c.Took)
		}
	}
}

// note records what a command has done. assign and replace record that themselves.
func (s *State) recordCommand(prev *State, index uint64, c Command) {
	e := Event{Index: index, At: c.At}
	switch {
	case c.Form != nil:
		e.Kind, e.Revision = EventFormed, s.Document.Revision
	case c.Lead != nil:
		if !s.Formed() || prev.Term == s.Term { // this was said before in the same term
			return
		}
		e.Kind, e.Node, e.Term = EventLeader, c.Lead.Node, s.Term
	case c.Enrol != nil:
		before, known := prev.Nodes[c.Enrol.Node.ID]
		if before == c.Enrol.Node {
			return
		}
		e.Kind, e.Node = EventJoined, c.Enrol.Node.ID
		if known {
			e.Kind = EventChanged
		}
	case c.Drain != nil:
		if prev.Drained[c.Drain.Node] == c.Drain.Drained {
			return
		}
		e.Kind, e.Node, e.By = EventUndrain, c.Drain.Node, c.Drain.By
		if c.Drain.Drained {
			e.Kind = EventDrain
		}
	case c.Retire != nil:
		if len(prev.Retired) == len(s.Retired) {
			return
		}
		e.Kind, e.Node, e.By = EventRemoved, c.Retire.Node, c.Retire.By
	default:
		return
	}
	s.appendEvent(e)
}

// Given returns for each group the change that brought it to its owner, as far as the history has it.
func (s *State) Given() map[string]*Event {
	out := map[string]*Event{}
	for _, e := range slices.Backward(s.Events) {
		if _, later := out[e.Group]; !later && e.Kind == EventOwner && e.From != e.To {
			out[e.Group] = e
		}
	}
	return out
}
