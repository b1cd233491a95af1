package clock

import (
	"math"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// TestNow checks that the clock never goes backwards and runs at about the same rate as other
// clocks.
func TestNow(t *testing.T) {
	outer := time.Now()
	first := Now()
	inner := time.Now()
	last := first
	for time.Since(inner) < 20*time.Millisecond {
		now := Now()
		if now.Before(last) {
			t.Fatalf("Now() = %v after an earlier Now() = %v, want a clock that never goes backwards", now, last)
		}
		last = now
	}
	least := time.Since(inner)
	d := Now().Sub(first)
	if most := time.Since(outer); d < least*3/4 || d > most*5/4 {
		t.Errorf("Now() advanced by %v, want within 25%% of the %v to %v that really elapsed", d, least, most)
	}
}

// TestSuspendTracker checks that a delay between the two clock readings is not mistaken for a
// suspend, and does not lower the estimate.
func TestSuspendTracker(t *testing.T) {
	s := &suspendTracker{}
	s.Store(math.MinInt64)
	for i, c := range []struct{ seen, want time.Duration }{
		{-200, -200},
		{-90, -90},
		{-8_000_000, -90},
		{3e9 - 70, 3e9 - 70},
		{2e9, 3e9 - 70},
		{3e9, 3e9},
	} {
		if got := s.observe(c.seen); got != c.want {
			t.Errorf("sample %d: suspendTracker.observe(%d) = %d, want %d, the maximum so far", i, c.seen, got, c.want)
		}
	}
}

// rates lists speeds at which the fence's clock may run, relative to real time.
var rates = []float64{0.9, 0.917, 1, 1.1}

// TestFenceDeadline checks that the fence closes by the lease deadline however its clock is slewed,
// and at most about 10% early.
func TestFenceDeadline(t *testing.T) {
	const boot, now = vipctl.Boottime(7e9), election.Instant(5e9)
	for _, left := range []time.Duration{1, 9, 3 * time.Millisecond, 250 * time.Millisecond, 30 * time.Second} {
		entry := Reading{boot, now}.FenceDeadline(now.Add(left))
		for _, rate := range rates {
			after := time.Duration(float64(entry-boot) / rate)
			if after > left || after < time.Duration(float64(left)*0.9/rate)-2 {
				t.Errorf("FenceDeadline(now+%v) at clock rate %v closes the fence after %v, want by the deadline and at most 10%% early",
					left, rate, after)
			}
		}
	}
	if got := (Reading{boot, now}).FenceDeadline(0); got != 0 {
		t.Errorf("FenceDeadline(0) = %v, want 0 (no deadline)", got)
	}
	if got := (Reading{3, now}).FenceDeadline(1); got <= 0 || got > 3 {
		t.Errorf("FenceDeadline(long expired) at boot time 3 = %v, want an expired nonzero deadline (1 to 3)", got)
	}
}

// TestInherit checks that an inherited fence entry is held no longer than the previous run could
// have held it, and counts as open until the fence has certainly closed.
func TestInherit(t *testing.T) {
	const boot, now, lease = vipctl.Boottime(7e9), election.Instant(5e9), 250 * time.Millisecond
	entry := Reading{boot, now}.FenceDeadline(now.Add(lease))
	for _, before := range rates { // until the new process starts
		for _, after := range rates {
			const passed = 100 * time.Millisecond
			r := Reading{boot + vipctl.Boottime(before*float64(passed)), now.Add(passed)}
			holdUntil, closedBy := r.Inherit(entry)
			fenceCloses := r.Now.Add(time.Duration(float64(entry-r.Boot) / after))
			if holdUntil.After(now.Add(lease)) || closedBy.Before(fenceCloses) {
				t.Errorf("Inherit() at clock rate %v, then %v = holdUntil %v, closedBy %v; want holdUntil <= %v, closedBy >= %v",
					before, after, holdUntil, closedBy, now.Add(lease), fenceCloses)
			}
		}
	}
}
