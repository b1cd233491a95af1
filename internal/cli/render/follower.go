package render

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
)

// holdBackTimeout limits how long an owner change is held back while waiting for its phase timings,
// which the new owner reports about a second later, or after its before_active hook.
const holdBackTimeout = 3 * time.Second

// IsSameEvent reports whether a and b are versions of the same event.
func IsSameEvent(a, b api.Event) bool {
	return a.Index == b.Index && a.Kind == b.Kind && a.Group == b.Group && a.Node == b.Node && a.Hook == b.Hook
}

// isFinalEvent reports whether no further details will be added to an event.
func isFinalEvent(e api.Event) bool {
	hasNewOwner := e.Kind == fsm.EventOwnerChanged.String() && e.To != "" && e.From != e.To
	if !hasNewOwner {
		return true
	}
	return e.Phases != nil && e.Phases.WaitedMS != nil
}

// An EventFollower selects the events to display while the history is being followed live. It
// briefly holds back incomplete events, so that each event is usually printed only once.
type EventFollower struct {
	After uint64 // the next request should ask for the events after this index

	lastIndex uint64    // the log index that the daemon's last response covered
	heldIndex uint64    // the index of the event that was last held back
	heldSince time.Time // when that event was first received
}

// Process takes the next response from the daemon and returns the events to display. An owner
// change that still lacks its failover timings is held back along with all later events, and After
// is rewound so that they are requested again. After holdBackTimeout the event is displayed as it
// is, and it is displayed a second time when the timings arrive.
func (f *EventFollower) Process(resp api.Events, now time.Time) []api.Event {
	unseen := slices.DeleteFunc(resp.Events, func(e api.Event) bool {
		return e.Index <= f.After && e.Updated <= f.lastIndex
	})
	f.After = resp.Index
	f.lastIndex = resp.Index
	i := slices.IndexFunc(unseen, func(e api.Event) bool { return !isFinalEvent(e) })
	if i < 0 {
		return unseen
	}
	if unseen[i].Index != f.heldIndex {
		f.heldIndex = unseen[i].Index
		f.heldSince = now
	}
	if now.Sub(f.heldSince) >= holdBackTimeout {
		return unseen
	}
	f.After = f.heldIndex - 1
	return slices.DeleteFunc(unseen, func(e api.Event) bool { return e.Index > f.After })
}
