package syncx

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		if !Sleep(ctx, 2*time.Second) || time.Since(began) != 2*time.Second {
			t.Errorf("Sleep(2s) returned after %s, want it to return true after 2s", time.Since(began))
		}
		if Sleep(ctx, 2*time.Second) || time.Since(began) != 3*time.Second {
			t.Errorf("Sleep() under a context that expires at 3s returned at %s, want it to return false at 3s",
				time.Since(began))
		}
	})
}

func TestTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		began := time.Now()
		ticks := 0
		for range Ticks(ctx, time.Second) {
			if got, want := time.Since(began), time.Duration(ticks)*time.Second; got != want {
				t.Errorf("Ticks(1s) yielded tick %d after %s, want %s", ticks, got, want)
			}
			ticks++
		}
		if ticks != 4 || time.Since(began) != 3500*time.Millisecond {
			t.Errorf("Ticks(1s) under a 3.5s timeout yielded %d ticks in %s, want 4 in 3.5s", ticks, time.Since(began))
		}
		for range Ticks(t.Context(), time.Second) {
			ticks++
			if ticks == 6 {
				break
			}
		}
	})
}

// TestAlignedDelay checks that tasks with different intervals are due at the same point within a
// second, and keep their interval even though they take time to run.
func TestAlignedDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, interval := range []time.Duration{2 * time.Second, 5 * time.Second} {
			for _, took := range []time.Duration{0, 1, 300 * time.Millisecond, interval - 1} {
				time.Sleep(AlignedDelay(interval))
				time.Sleep(took)
				if AlignedDelay(interval) != interval-took || time.Now().Add(processPhase-took).Nanosecond() != 0 {
					t.Errorf("at %v, after a task that took %v, AlignedDelay(%v) = %v; want %v, in phase with the process",
						time.Now(), took, interval, AlignedDelay(interval), interval-took)
				}
			}
		}
	})
}

func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		call := func() (int, error) {
			time.Sleep(time.Minute)
			return 7, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got, err := Await(ctx, call); got != 0 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Await() of a call that outlasts its context = %d, %v; want 0 and the context's error", got, err)
		}
		if got, err := Await(t.Context(), call); got != 7 || err != nil {
			t.Errorf("Await() = %d, %v; want 7, nil", got, err)
		}
	})
}
