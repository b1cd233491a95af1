package syncx

import (
	"context"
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
			t.Errorf("was woken after %s, want 2s", time.Since(began))
		}
		if Sleep(ctx, 2*time.Second) || time.Since(began) != 3*time.Second {
			t.Errorf("the context has ended after 3s, and that was told after %s", time.Since(began))
		}
	})
}

func TestTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		began := time.Now()
		looks := 0
		for range Ticks(ctx, time.Second) {
			if got, want := time.Since(began), time.Duration(looks)*time.Second; got != want {
				t.Errorf("look %d after %s, want %s", looks, got, want)
			}
			looks++
		}
		if looks != 4 || time.Since(began) != 3500*time.Millisecond {
			t.Errorf("%d looks in %s, want 4 in 3.5s", looks, time.Since(began))
		}
		for range Ticks(t.Context(), time.Second) {
			looks++
			if looks == 6 {
				break
			}
		}
	})
}

// TestAlignedDelay checks that tasks with different intervals are due at the same point within a
// second, and keep their interval even though they take time to run.
func TestAlignedDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, every := range []time.Duration{2 * time.Second, 5 * time.Second} {
			for _, took := range []time.Duration{0, 1, 300 * time.Millisecond, every - 1} {
				time.Sleep(AlignedDelay(every))
				if time.Sleep(took); AlignedDelay(every) != every-took ||
					time.Now().Add(processPhase-took).Nanosecond() != 0 {
					t.Errorf("at %v, after a chore of %v, one of every %v is due in %v",
						time.Now(), took, every, AlignedDelay(every))
				}
			}
		}
	})
}
