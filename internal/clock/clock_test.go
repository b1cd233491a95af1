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
			t.Fatalf("%v came after %v", now, last)
		}
		last = now
	}
	least := time.Since(inner)
	d := Now().Sub(first)
	if most := time.Since(outer); d < least*3/4 || d > most*5/4 {
		t.Errorf("between %v and %v have passed, and it shows %v", least, most, d)
	}
}

// TestSuspendTracker: a process that had to wait between two readings does not take that for sleep,
// nor forget what it knows.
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
			t.Errorf("%d: after %d it is %d, want %d", i, c.seen, got, c.want)
		}
	}
}

// rates are those at which the fence's clock may run.
var rates = []float64{0.9, 0.917, 1, 1.1}

// TestFenceDeadline: the fence is shut at the deadline, however its clock is steered, and never
// much more than a tenth too early.
func TestFenceDeadline(t *testing.T) {
	const boot, now = vipctl.Boottime(7e9), election.Instant(5e9)
	for _, left := range []time.Duration{1, 9, 3 * time.Millisecond, 250 * time.Millisecond, 30 * time.Second} {
		entry := Reading{boot, now}.FenceDeadline(now.Add(left))
		for _, rate := range rates {
			after := time.Duration(float64(entry-boot) / rate)
			if after > left || after < time.Duration(float64(left)*0.9/rate)-2 {
				t.Errorf("%v before the deadline, with a clock at %v of its rate: it shuts after %v", left, rate, after)
			}
		}
	}
	if got := (Reading{boot, now}).FenceDeadline(0); got != 0 {
		t.Errorf("no deadline became %v", got)
	}
	if got := (Reading{3, now}).FenceDeadline(1); got <= 0 || got > 3 {
		t.Errorf("a deadline that has long passed became %v", got)
	}
}

// TestInherit checks that an inherited fence entry is held no longer than the previous run could
// have held it, and counts as open until the fence has certainly closed.
func TestInherit(t *testing.T) {
	const boot, now, lease = vipctl.Boottime(7e9), election.Instant(5e9), 250 * time.Millisecond
	entry := Reading{boot, now}.FenceDeadline(now.Add(lease))
	for _, before := range rates { // of the new process
		for _, after := range rates {
			const passed = 100 * time.Millisecond
			r := Reading{boot + vipctl.Boottime(before*float64(passed)), now.Add(passed)}
			until, over := r.Inherit(entry)
			shut := r.Now.Add(time.Duration(float64(entry-r.Boot) / after))
			if until.After(now.Add(lease)) || over.Before(shut) {
				t.Errorf("at %v and then %v of its rate: held until %v, open until %v, and the fence shuts at %v",
					before, after, until, over, shut)
			}
		}
	}
}
