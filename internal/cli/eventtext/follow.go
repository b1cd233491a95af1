package eventtext

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
)

// patience is how long a change of owner is held back, because the new owner reports its phases about a second later.
const holdBackTimeout = 3 * time.Second

// Same reports whether two events are versions of the same event.
func IsSameEvent(a, b api.Event) bool {
	return a.Index == b.Index && a.Kind == b.Kind && a.Group == b.Group && a.Node == b.Node
}

// complete reports whether an event has all the details that it will ever have.
func isComplete(e api.Event) bool {
	return e.Kind != fsm.EventOwner.String() || e.To == "" || e.From == e.To || e.Phases != nil && e.Phases.WaitedMS != nil
}

// A Follower shows events to a person as they come.
type Follower struct {
	After uint64 // the index behind which to ask next

	lastIndex uint64    // the last answer had all up to this index
	heldIndex uint64    // the event that was held back last
	heldSince time.Time // when it came
}

// Take returns what to show of the next answer. An event that is not complete is held back with all that came after it, and asked
// for again. If it is shown after all, it is shown once more when the report comes.
func (f *Follower) Process(resp api.Events, now time.Time) []api.Event {
	unseen := slices.DeleteFunc(resp.Events, func(e api.Event) bool { return e.Index <= f.After && e.Updated <= f.lastIndex })
	f.After, f.lastIndex = resp.Index, resp.Index
	i := slices.IndexFunc(unseen, func(e api.Event) bool { return !isComplete(e) })
	if i < 0 {
		return unseen
	}
	if unseen[i].Index != f.heldIndex {
		f.heldIndex, f.heldSince = unseen[i].Index, now
	}
	if now.Sub(f.heldSince) >= holdBackTimeout {
		return unseen
	}
	f.After = f.heldIndex - 1
	return slices.DeleteFunc(unseen, func(e api.Event) bool { return e.Index > f.After })
}
