package eventtext

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
)

// patience is how long a change of owner is held back, because the new owner reports its phases about a second later.
const patience = 3 * time.Second

// Same reports whether two events are versions of the same event.
func Same(a, b api.Event) bool {
	return a.Index == b.Index && a.Kind == b.Kind && a.Group == b.Group && a.Node == b.Node
}

// complete reports whether an event has all the details that it will ever have.
func complete(e api.Event) bool {
	return e.Kind != fsm.EventOwner.String() || e.To == "" || e.From == e.To || e.Phases != nil && e.Phases.WaitedMS != nil
}

// A Follower shows events to a person as they come.
type Follower struct {
	After uint64 // the index behind which to ask next

	told  uint64    // the last answer had all up to this index
	held  uint64    // the event that was held back last
	since time.Time // when it came
}

// Take returns what to show of the next answer. An event that is not complete is held back with all that came after it, and asked
// for again. If it is shown after all, it is shown once more when the report comes.
func (f *Follower) Take(got api.Events, now time.Time) []api.Event {
	news := slices.DeleteFunc(got.Events, func(e api.Event) bool { return e.Index <= f.After && e.Updated <= f.told })
	f.After, f.told = got.Index, got.Index
	i := slices.IndexFunc(news, func(e api.Event) bool { return !complete(e) })
	if i < 0 {
		return news
	}
	if news[i].Index != f.held {
		f.held, f.since = news[i].Index, now
	}
	if now.Sub(f.since) >= patience {
		return news
	}
	f.After = f.held - 1
	return slices.DeleteFunc(news, func(e api.Event) bool { return e.Index > f.After })
}
