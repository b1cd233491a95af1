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
func New() Signal { return make(Signal, 1) }

// Send says that there is news. It never waits.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// After waits for this long, or until ctx ends. It reports whether ctx goes on.
func After(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// phase differs from one process to the next, so that not all hosts use a disk or call a witness at the same instant.
var phase = rand.N(time.Minute)

// Soon returns how long a chore waits that is done at an interval of whole seconds, which is that interval at most. All such chores of a process are
// due at the same point within a second, so that it wakes once for them.
func Soon(every time.Duration) time.Duration {
	return every - time.Duration(time.Now().Add(phase).UnixNano())%every
}

// Every is for a loop that looks at something at once, and then at regular intervals until ctx ends.
func Every(ctx context.Context, d time.Duration) func(look func() bool) {
	return func(look func() bool) {
		for tick := time.Tick(d); look(); {
			select {
			case <-tick:
			case <-ctx.Done():
				return
			}
		}
	}
}
