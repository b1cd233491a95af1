package health

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/background"
)

// A harness runs a Checker with fake probes in virtual time.
type harness struct {
	*Checker
	started  time.Time
	mu       sync.Mutex
	reported []string // omits the reports in which only the last run has changed
	latest   map[string]core.CheckResult
	runs     map[string][]time.Duration // the start times of each check's runs
	probes   map[string]func(context.Context) error
}

// start runs a Checker that uses the given probes, which are keyed by check name.
func start(t *testing.T, doc fsm.Document, probes map[string]func(context.Context) error) *harness {
	t.Helper()
	h := &harness{started: time.Now(), runs: map[string][]time.Duration{}, probes: probes}
	h.latest = map[string]core.CheckResult{}
	h.Checker = New(Options{
		Node:   "n1",
		Log:    slog.New(slog.DiscardHandler),
		Report: h.record,
	})
	h.makeProbe = func(s spec, _ string) probe {
		return func(ctx context.Context) error {
			h.mu.Lock()
			h.runs[s.check.Name] = append(h.runs[s.check.Name], time.Since(h.started))
			do := h.probes[s.check.Name]
			h.mu.Unlock()
			return do(ctx)
		}
	}
	background.Run(t, h.Run)
	h.Update(doc)
	synctest.Wait()
	return h
}

func (h *harness) record(r core.CheckResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	prev, known := h.latest[r.Check]
	h.latest[r.Check] = r
	if known && prev.Pass == r.Pass && (prev.LastRun != r.LastRun || prev.Request != r.Request) {
		return
	}
	h.reported = append(h.reported, strings.TrimSpace(fmt.Sprintf("%s %t %s", r.Check, r.Pass, r.Reason)))
}

// recordNextReport makes expectReports include the check's next report, whatever it changes.
func (h *harness) recordNextReport(check string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.latest, check)
}

func (h *harness) setProbe(check string, do func(context.Context) error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probes[check] = do
}

// expectReports checks the reports since the previous call, and clears them.
func (h *harness) expectReports(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.reported, want) {
		t.Errorf("at %s, the new health reports (check, passing, reason) = %q, want %q",
			time.Since(h.started), h.reported, want)
	}
	h.reported = nil
}

// runGaps returns the intervals between the last n runs of a check.
func (h *harness) runGaps(check string, n int) []time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []time.Duration
	all := h.runs[check]
	for i := max(1, len(all)-n); i < len(all); i++ {
		out = append(out, all[i]-all[i-1])
	}
	return out
}

func (h *harness) runCount(check string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.runs[check])
}

func check(name string) fsm.Check {
	return fsm.Check{
		Name:     name,
		TCP:      "192.0.2.1:80",
		Interval: time.Second,
		Timeout:  500 * time.Millisecond,
		Rise:     2,
		Fall:     3,
	}
}

func document(checks ...fsm.Check) fsm.Document { return fsm.Document{Checks: checks} }

func pass(context.Context) error { return nil }

func fail(context.Context) error { return errors.New("status 500,\n want 200") }

// waitForTimeout blocks until ctx is done, like a probe that gets no reply.
func waitForTimeout(ctx context.Context) error {
	<-ctx.Done()
	return errTimeout
}

// passAfter succeeds after d, unless ctx is done first.
func passAfter(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return errTimeout
	}
}

func TestReportsFirstResultAndChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, document(check("web")), map[string]func(context.Context) error{"web": pass})
		h.expectReports(t, "web true")
		time.Sleep(time.Minute)
		h.expectReports(t)
		h.setProbe("web", fail)
		time.Sleep(2 * time.Second)
		h.expectReports(t)
		time.Sleep(time.Second)
		h.expectReports(t, "web false status 500, want 200")
		h.setProbe("web", pass)
		time.Sleep(time.Second)
		h.expectReports(t)
		time.Sleep(time.Second)
		h.expectReports(t, "web true")
	})
}

// TestRunsKeepSchedule checks that runs start on a fixed schedule, regardless of how long they
// take.
func TestRunsKeepSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took := time.Duration(0)
		h := start(t, document(check("web")), map[string]func(context.Context) error{
			"web": func(ctx context.Context) error {
				took = (took + 130*time.Millisecond) % (400 * time.Millisecond)
				return passAfter(ctx, took)
			},
		})
		time.Sleep(time.Minute)
		for _, gap := range h.runGaps("web", 50) {
			if gap != time.Second {
				t.Fatalf("interval between two runs of a slow check = %s, want 1s; all intervals: %v",
					gap, h.runGaps("web", 50))
			}
		}
		if first := h.runs["web"][1]; first <= 500*time.Millisecond || first > time.Second {
			t.Errorf("the second run began after %s, want half an interval to a whole one", first)
		}
	})
}

// TestHungRun checks that a hung run fails at its timeout, delays no other check, and is not
// overlapped by another run.
func TestHungRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		h := start(t, document(check("hung"), check("healthy")), map[string]func(context.Context) error{
			"hung":    func(context.Context) error { <-release; return nil },
			"healthy": pass,
		})
		h.expectReports(t, "healthy true")
		time.Sleep(700 * time.Millisecond)
		h.expectReports(t, "hung false timed out (timeout 500ms), and cannot be cancelled")
		time.Sleep(time.Minute)
		if n := h.runCount("hung"); n != 1 {
			t.Errorf("the hung check was started %d times, want 1 (no overlapping runs)", n)
		}
		if n := h.runCount("healthy"); n < 60 {
			t.Errorf("while another check hung, the healthy check ran %d times in a minute, want at least 60", n)
		}
		h.setProbe("hung", pass)
		close(release) // the late success is ignored
		h.expectReports(t)
		time.Sleep(2 * time.Second)
		h.expectReports(t, "hung true")
	})
}

// TestHangAfterPassing checks that a passing check that starts to hang goes down as fast as one
// that fails.
func TestHangAfterPassing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		h := start(t, document(check("web")), map[string]func(context.Context) error{"web": pass})
		h.expectReports(t, "web true")
		h.setProbe("web", func(context.Context) error { <-release; return nil })
		time.Sleep(4 * time.Second)
		synctest.Wait()
		if len(h.reported) != 1 || !strings.HasPrefix(h.reported[0], "web false the run that started ") {
			t.Errorf("reports after a passing check hung = %q, want one failure about the stuck run", h.reported)
		}
		close(release)
	})
}

// TestTimeoutLongerThanInterval checks that a timeout may exceed the interval, and that runs then
// follow each other without overlapping.
func TestTimeoutLongerThanInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := check("slow")
		c.Timeout = 2500 * time.Millisecond
		c.Interval = time.Second
		h := start(t, document(c), map[string]func(context.Context) error{"slow": waitForTimeout})
		time.Sleep(2500 * time.Millisecond)
		h.expectReports(t, "slow false timed out (timeout 2.5s)")
		h.setProbe("slow", func(ctx context.Context) error { return passAfter(ctx, 2400*time.Millisecond) })
		time.Sleep(7 * time.Second)
		h.expectReports(t, "slow true")
	})
}

func TestUpdateRestartsOnlyChangedChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, document(check("a"), check("b"), check("c")),
			map[string]func(context.Context) error{"a": pass, "b": pass, "c": pass, "d": fail})
		h.expectReports(t, inAnyOrder(h, "a true", "b true", "c true")...)
		time.Sleep(10300 * time.Millisecond)
		changed := check("b")
		changed.TCP = "192.0.2.1:81"
		h.setProbe("b", fail)
		h.recordNextReport("b")
		h.Update(document(check("d"), changed, check("a")))
		// The changed check keeps its result until the new definition has failed often enough.
		h.expectReports(t, inAnyOrder(h, "b true", "d false status 500, want 200")...)
		time.Sleep(10 * time.Second)
		h.expectReports(t, "b false status 500, want 200")
		for _, gap := range h.runGaps("a", 18) {
			if gap != time.Second {
				t.Errorf("after Update, the intervals between runs of an unchanged check = %v, want 1s each",
					h.runGaps("a", 18))
			}
		}
		if n := h.runCount("c"); n > 11 {
			t.Errorf("the check removed after 10.3s ran %d times, want at most 11", n)
		}
		h.Update(document())
		synctest.Wait()
		was := h.runCount("a")
		time.Sleep(time.Minute)
		if h.runCount("a") != was {
			t.Error("a check ran after Update removed all checks, want no runs")
		}
	})
}

// inAnyOrder waits for the Checker to become idle, and sorts both the recorded reports and want.
// Checks that start together may report in any order.
func inAnyOrder(h *harness, want ...string) []string {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	slices.Sort(h.reported)
	slices.Sort(want)
	return want
}

// TestUpdateRiseAndFall checks that new rise and fall values apply immediately.
func TestUpdateRiseAndFall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, document(check("a")), map[string]func(context.Context) error{"a": pass})
		time.Sleep(5100 * time.Millisecond)
		c := check("a")
		c.Fall = 1
		c.Weight = 20
		h.expectReports(t, "a true")
		h.setProbe("a", fail)
		h.Update(document(c))
		time.Sleep(2 * time.Second)
		h.expectReports(t, "a false status 500, want 200")
	})
}

// TestUpdateRemovesAndRestoresCheck checks that a check that is removed and then restored reports
// its result again, even if both updates arrive together. The consumer discarded the result at the
// first update and waits for a new one.
func TestUpdateRemovesAndRestoresCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, document(check("a"), check("b")), map[string]func(context.Context) error{"a": pass, "b": pass})
		h.reported = nil
		h.Update(document(check("b")))
		h.Update(document(check("a"), check("b")))
		h.expectReports(t, "a true")
	})
}

// TestUpdateDuringHungRun checks that an update does not wait for a hung run of the old definition.
func TestUpdateDuringHungRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		h := start(t, document(check("a")), map[string]func(context.Context) error{
			"a": func(context.Context) error { <-release; return nil },
		})
		time.Sleep(100 * time.Millisecond)
		changed := check("a")
		changed.TCP = "192.0.2.1:81"
		h.setProbe("a", fail)
		h.Update(document(changed))
		h.expectReports(t, "a false status 500, want 200")
		close(release)
		h.expectReports(t)
	})
}

// TestStopReportsNothing checks that runs cancelled by shutdown are not reported.
func TestStopReportsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := New(Options{
			Node: "n1",
			Log:  slog.New(slog.DiscardHandler),
			Report: func(r core.CheckResult) {
				t.Errorf("a run cancelled by shutdown reported %+v, want no report", r)
			},
		})
		c.makeProbe = func(spec, string) probe { return waitForTimeout }
		c.Update(document(check("a"), check("b")))
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx) }()
		time.Sleep(100 * time.Millisecond)
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run() = %v after cancellation, want nil", err)
		}
	})
}

// TestUpdateDuringShutdown covers an update that arrives as the daemon shuts down, when nothing
// will start the new definition of a check.
func TestUpdateDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := New(Options{Log: slog.New(slog.DiscardHandler), Report: func(core.CheckResult) {}})
		c.makeProbe = func(spec, string) probe { return pass }
		monitors := map[string]*monitor{}
		c.Update(document(check("web")))
		c.reconcile(ctx, monitors)
		cancel()
		synctest.Wait()
		slower := check("web")
		slower.Interval = time.Minute
		c.Update(document(slower))
		c.reconcile(ctx, monitors)
	})
}

// TestCommandReceivesGroups checks that a command is given the names of the groups that use the
// check.
func TestCommandReceivesGroups(t *testing.T) {
	c := New(Options{})
	c.Update(fsm.Document{Checks: []fsm.Check{check("a"), check("b")}, Groups: []fsm.Group{
		{Name: "web", Checks: []string{"a", "b"}}, {Name: "db", Checks: []string{"a"}}, {Name: "dns"},
	}})
	if specs, _ := c.takeDesired(); specs[0].groups != "web db" || specs[1].groups != "web" {
		t.Errorf(`groups of checks a and b = %q and %q, want "web db" and "web"`, specs[0].groups, specs[1].groups)
	}
}
