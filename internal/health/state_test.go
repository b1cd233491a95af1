package health

import (
	"strconv"
	"testing"
	"time"
)

// TestCheckState feeds in results (p passes, f fails) and compares the reports (P, F, or . for
// none).
func TestCheckState(t *testing.T) {
	for _, c := range []struct {
		rise, fall    int
		results, want string
	}{
		{2, 3, "ppp", "P.."},
		{2, 3, "fpp", "F.P"},
		{2, 3, "pfffpp", "P..F.P"},
		{2, 3, "pffpfffp", "P.....F."}, // a pass in between begins the count anew
		{3, 1, "pfppfppp", "PF.....P"},
		{1, 1, "pfpf", "PFPF"},
		{100, 100, "f" + "ppppp", "F....."},
	} {
		v := checkState{rise: c.rise, fall: c.fall, reported: true}
		got := ""
		for _, r := range c.results {
			switch {
			case !v.observe(r == 'p'):
				got += "."
			case v.pass:
				got += "P"
			default:
				got += "F"
			}
		}
		if got != c.want {
			t.Errorf("rise %d, fall %d, %s: reported %s, want %s", c.rise, c.fall, c.results, got, c.want)
		}
	}
}

// TestCheckStateAfterChange checks that a reconfigured check keeps its state and reports it again.
func TestCheckStateAfterChange(t *testing.T) {
	v := checkState{rise: 2, fall: 2, reported: true}
	v.observe(true)
	v.reported = false
	if !v.observe(false) || !v.pass {
		t.Errorf("the first result after a change: %+v, want the old verdict reported", v)
	}
	if !v.observe(false) || v.pass {
		t.Errorf("the second failure: %+v, want a failure reported", v)
	}
}

func TestNextRunOffsetKeepsSchedule(t *testing.T) {
	const s = time.Second
	for _, c := range []struct{ elapsed, interval, shift, want time.Duration }{
		{0, s, 0, s},
		{1, s, 0, s},
		{s - 1, s, 0, s},
		{s, s, 0, 2 * s},
		{5*s + 3, s, 0, 6 * s}, // what was missed is left out
		{0, s, s / 4, 3 * s / 4},
		{3 * s / 4, s, s / 4, 7 * s / 4},
	} {
		if got := nextRunOffset(c.elapsed, c.interval, c.shift); got != c.want {
			t.Errorf("due(%s, %s, %s) = %s, want %s", c.elapsed, c.interval, c.shift, got, c.want)
		}
	}
	spread := map[time.Duration]bool{}
	for i := range 50 {
		got := scheduleJitter("check-"+strconv.Itoa(i), s)
		if got < 0 || got >= s/2 {
			t.Errorf("shift %s, want less than half of %s", got, s)
		}
		spread[got.Truncate(50*time.Millisecond)] = true
	}
	if len(spread) < 8 {
		t.Errorf("50 checks begin at only %d times", len(spread))
	}
	if scheduleJitter("x", 1) != 0 {
		t.Error("a shift in an interval without room")
	}
}
