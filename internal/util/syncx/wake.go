// Package syncx wakes a goroutine that waits: for news, or for its time.
package syncx

import (
	"context"
	"math/rand/v2"
	"time"
)

// A Signal says that there is news. Whoever reads from it is woken once, however often that was said meanwhile.
type Signal chan struct{}

// New returns a Signal.
func NewSignal() Signal { return make(Signal, 1) }

// Send says that there is news. It never waits.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// After waits for this long, or until ctx ends. It reports whether ctx goes on.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// phase differs from one process to the next, so that not all hosts use a disk or call a witness at the same instant.
var processPhase = rand.N(time.Minute)

// Soon returns how long a chore waits that is done at an interval of whole seconds, which is that interval at most. All such chores of a process are
// due at the same point within a second, so that it wakes once for them.
func AlignedDelay(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().Add(processPhase).UnixNano())%interval
}

// Every is for a loop that looks at something at once, and then at regular intervals until ctx ends.
func Ticks(ctx context.Context, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		for tick := time.Tick(interval); yield(); {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
		}
	}
}
