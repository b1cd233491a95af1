// Package syncx provides helpers for goroutines that wait: a coalescing wake-up signal, a lock, and
// sleeps and tickers that respect a context.
package syncx

import (
	"context"
	"math/rand/v2"
	"time"
)

// A Signal wakes a goroutine that receives from it. Notifications are coalesced: any number of
// calls to Notify between two receives cause one wake-up.
type Signal chan struct{}

// NewSignal returns a Signal with no pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// A ChanMutex is a mutual exclusion lock whose holder may sleep, for example in a write to a simulated
// disk. Virtual time stands still while any goroutine waits for a sync.Mutex.
type ChanMutex chan struct{}

// NewChanMutex returns an unlocked ChanMutex.
func NewChanMutex() ChanMutex { return make(ChanMutex, 1) }

// Lock waits until it has locked m.
func (m ChanMutex) Lock() { m <- struct{}{} }

// TryLock locks m unless m is already locked, and reports whether it has done so.
func (m ChanMutex) TryLock() bool {
	select {
	case m <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock unlocks m, which must be locked.
func (m ChanMutex) Unlock() { <-m }

// IsClosed reports whether c, on which nothing is ever sent, has been closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Sleep waits until d has elapsed or ctx is done. It returns false if ctx is done.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// processPhase is a random offset per process, so that hosts do not all access a disk or call a
// witness at the same instant.
var processPhase = rand.N(time.Minute)

// AlignedDelay returns the time until the next run of a periodic task, which is at most interval.
// All tasks of a process whose intervals are whole seconds become due at the same point within a
// second, so that the process wakes up only once for them.
func AlignedDelay(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().Add(processPhase).UnixNano())%interval
}

// Ticks returns an iterator that yields immediately and then once per interval, until ctx is done.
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

// Await returns the results of a call that takes no context. If ctx is done first, Await returns the
// cause of that, and the call continues in the background.
func Await[T any](ctx context.Context, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := call()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var zero T
		return zero, context.Cause(ctx)
	}
}
