// Package wake wakes a goroutine that waits: for news, or for its time.
package wake

import (
	"context"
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

// Soon returns when a chore is next due that is done at this interval of some seconds: between a half and one and a half of it from now.
// All chores are due at whole seconds, so that the process wakes once for all of them.
func Soon(every time.Duration) time.Duration {
	return every + every/2 - time.Duration(time.Now().Add(every/2).UnixNano())%every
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
