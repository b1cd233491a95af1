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
		{2, 3, "pffpfffp", "P.....F."}, // a pass in between resets the count
		{3, 1, "pfppfppp", "PF.....P"},
		{1, 1, "pfpf", "PFPF"},
		{100, 100, "f" + "ppppp", "F....."},
	} {
		state := checkState{rise: c.rise, fall: c.fall, reported: true}
		got := ""
		for _, r := range c.results {
			switch {
			case !state.observe(r == 'p'):
				got += "."
			case state.pass:
				got += "P"
			default:
				got += "F"
			}
		}
		if got != c.want {
			t.Errorf("rise %d, fall %d, results %s: reports = %s, want %s (P pass, F fail, . none)",
				c.rise, c.fall, c.results, got, c.want)
		}
	}
}

// TestCheckStateAfterChange checks that a reconfigured check keeps its state and reports it again.
func TestCheckStateAfterChange(t *testing.T) {
	state := checkState{rise: 2, fall: 2, reported: true}
	state.observe(true)
	state.reported = false
	if !state.observe(false) || !state.pass {
		t.Errorf("state after a reconfiguration and one failure = %+v, want it still passing, and reported", state)
	}
	if !state.observe(false) || state.pass {
		t.Errorf("state after two failures with fall 2 = %+v, want it failing, and reported", state)
	}
}

func TestNextRunOffsetKeepsSchedule(t *testing.T) {
	const s = time.Second
	for _, c := range []struct{ elapsed, interval, jitter, want time.Duration }{
		{0, s, 0, s},
		{1, s, 0, s},
		{s - 1, s, 0, s},
		{s, s, 0, 2 * s},
		{5*s + 3, s, 0, 6 * s}, // missed runs are skipped
		{0, s, s / 4, 3 * s / 4},
		{3 * s / 4, s, s / 4, 7 * s / 4},
	} {
		if got := nextRunOffset(c.elapsed, c.interval, c.jitter); got != c.want {
			t.Errorf("nextRunOffset(%s, %s, %s) = %s, want %s", c.elapsed, c.interval, c.jitter, got, c.want)
		}
	}
	spread := map[time.Duration]bool{}
	for i := range 50 {
		got := scheduleJitter("check-"+strconv.Itoa(i), s)
		if got < 0 || got >= s/2 {
			t.Errorf("scheduleJitter() = %s, want at least 0 and less than half the interval %s", got, s)
		}
		spread[got.Truncate(50*time.Millisecond)] = true
	}
	if len(spread) < 8 {
		t.Errorf("scheduleJitter() spreads 50 checks over %d slots of 50ms, want at least 8", len(spread))
	}
	if scheduleJitter("x", 1) != 0 {
		t.Errorf("scheduleJitter(interval 1ns) = %v, want 0", scheduleJitter("x", 1))
	}
}
