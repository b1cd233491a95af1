package health

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
)

func (h *harness) expectLatest(t *testing.T, pass bool, lastRun core.RunOutcome, request uint64) {
	t.Helper()
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.latest["web"]; r.Pass != pass || r.LastRun != lastRun || r.Request != request {
		t.Errorf("at %s, the latest report = %+v, want Pass %t, LastRun %d and Request %d",
			time.Since(h.started), r, pass, lastRun, request)
	}
}

// An extra run must be reported at once, must not count towards fall, and must not be repeated
// within the interval.
func TestRunNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := check("web")
		c.Fall = 1
		h := start(t, document(c), map[string]func(context.Context) error{"web": pass})
		h.setProbe("web", fail)
		h.RunNow(core.RunCheck{Check: "web", Gen: 7})
		h.expectLatest(t, true, core.RunFailed, 7)
		h.RunNow(core.RunCheck{Check: "web", Gen: 8})
		h.expectLatest(t, true, core.RunFailed, 7)
		time.Sleep(c.Interval)
		h.expectLatest(t, false, core.RunFailed, 8)
		if got := h.runCount("web"); got != 3 {
			t.Errorf("number of runs = %d, want 2 scheduled ones and 1 extra", got)
		}
	})
}

// An unlimited run neither waits for the next interval nor uses up the extra run of this one.
func TestRunNowUnlimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, document(check("web")), map[string]func(context.Context) error{"web": pass})
		for gen, isUnlimited := range []bool{true, false, true} {
			h.RunNow(core.RunCheck{Check: "web", Gen: uint64(gen + 1), Unlimited: isUnlimited})
			h.expectLatest(t, true, core.RunPassed, uint64(gen+1))
		}
	})
}

// A run that began before the request must not answer it.
func TestRunNowDuringRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const runTime = 100 * time.Millisecond
		slowPass := func(context.Context) error {
			time.Sleep(runTime)
			return nil
		}
		h := start(t, document(check("web")), map[string]func(context.Context) error{"web": slowPass})
		h.RunNow(core.RunCheck{Check: "web", Gen: 7})
		time.Sleep(runTime)
		h.expectLatest(t, true, core.RunPassed, 0)
		time.Sleep(runTime)
		h.expectLatest(t, true, core.RunPassed, 7)
		if got, want := h.runGaps("web", 2), []time.Duration{runTime}; !slices.Equal(got, want) {
			t.Errorf("times between the starts of the runs = %v, want %v", got, want)
		}
	})
}

// TestLastRun feeds in results (p passes, f fails) and compares the outcomes (F is
// core.RunFailedAgain).
func TestLastRun(t *testing.T) {
	for _, c := range []struct {
		rise, fall    int
		results, want string
	}{
		{2, 3, "pffffp", "pfFFFp"},
		{2, 3, "pfpfpf", "pfpfpf"},
		{2, 1, "pfpfpf", "pfpFpf"},
		{3, 1, "pffppff", "pfFppfF"},
	} {
		state := checkState{rise: c.rise, fall: c.fall}
		got := ""
		for _, r := range c.results {
			state.observe(r == 'p')
			state.observeRun(r == 'p', true)
			got += string("?pfF"[state.lastRun])
		}
		if got != c.want {
			t.Errorf("rise %d, fall %d, results %s: outcomes = %s, want %s", c.rise, c.fall, c.results, got, c.want)
		}
	}
}
