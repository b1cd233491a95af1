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
	"github.com/quorate/quorate/tests/testutil/background"
)

// A bench is a Checker with made-up probes, in virtual time.
type bench struct {
	*Checker
	began time.Time
	mu    sync.Mutex
	told  []string
	runs  map[string][]time.Duration // when runs of a check began
	act   map[string]func(context.Context) error
}

// start runs a Checker on probes that do what act says of their check.
func start(t *testing.T, doc fsm.Document, act map[string]func(context.Context) error) *bench {
	t.Helper()
	b := &bench{began: time.Now(), runs: map[string][]time.Duration{}, act: act}
	b.Checker = New(Options{
		Node: "n1",
		Log:  slog.New(slog.DiscardHandler),
		Report: func(check string, pass bool, why string) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.told = append(b.told, strings.TrimSpace(fmt.Sprintf("%s %t %s", check, pass, why)))
		},
	})
	b.makeProbe = func(s spec, _ string) probe {
		return func(ctx context.Context) error {
			b.mu.Lock()
			b.runs[s.check.Name] = append(b.runs[s.check.Name], time.Since(b.began))
			do := b.act[s.check.Name]
			b.mu.Unlock()
			return do(ctx)
		}
	}
	background.Run(t, b.Run)
	b.Update(doc)
	synctest.Wait()
	return b
}

func (b *bench) set(check string, do func(context.Context) error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.act[check] = do
}

// expect takes what was reported since the last time.
func (b *bench) expect(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(b.told, want) {
		t.Errorf("at %s reported %q, want %q", time.Since(b.began), b.told, want)
	}
	b.told = nil
}

// gaps are the times between the last n runs.
func (b *bench) gaps(check string, n int) []time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []time.Duration
	all := b.runs[check]
	for i := max(1, len(all)-n); i < len(all); i++ {
		out = append(out, all[i]-all[i-1])
	}
	return out
}

func (b *bench) count(check string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.runs[check])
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

// until waits for the context, as a probe does that hears nothing.
func until(ctx context.Context) error {
	<-ctx.Done()
	return errTimeout
}

// lasts passes after a time.
func lasts(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return errTimeout
	}
}

func TestReportsFirstResultAndChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, document(check("web")), map[string]func(context.Context) error{"web": pass})
		b.expect(t, "web true")
		time.Sleep(time.Minute)
		b.expect(t)
		b.set("web", fail)
		time.Sleep(2 * time.Second)
		b.expect(t)
		time.Sleep(time.Second)
		b.expect(t, "web false status 500, want 200")
		b.set("web", pass)
		time.Sleep(time.Second)
		b.expect(t)
		time.Sleep(time.Second)
		b.expect(t, "web true")
	})
}

// TestRunsKeepSchedule checks that runs start on a fixed schedule, regardless of how long they
// take.
func TestRunsKeepSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took := time.Duration(0)
		b := start(t, document(check("web")), map[string]func(context.Context) error{
			"web": func(ctx context.Context) error {
				took = (took + 130*time.Millisecond) % (400 * time.Millisecond)
				return lasts(ctx, took)
			},
		})
		time.Sleep(time.Minute)
		for _, gap := range b.gaps("web", 50) {
			if gap != time.Second {
				t.Fatalf("a gap of %s, want 1s: %v", gap, b.gaps("web", 50))
			}
		}
		if first := b.runs["web"][1]; first <= 500*time.Millisecond || first > time.Second {
			t.Errorf("the second run began after %s, want half an interval to a whole one", first)
		}
	})
}

// TestHungRun checks that a hung run fails at its timeout, delays no other check, and is not
// overlapped by another run.
func TestHungRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		b := start(t, document(check("deaf"), check("well")), map[string]func(context.Context) error{
			"deaf": func(context.Context) error { <-release; return nil }, "well": pass,
		})
		b.expect(t, "well true")
		time.Sleep(700 * time.Millisecond)
		b.expect(t, "deaf false timed out (timeout 500ms), and cannot be cancelled")
		time.Sleep(time.Minute)
		if n := b.count("deaf"); n != 1 {
			t.Errorf("%d runs beside each other", n)
		}
		if n := b.count("well"); n < 60 {
			t.Errorf("the other ran %d times in a minute", n)
		}
		b.set("deaf", pass)
		close(release) // its late success counts for nothing
		b.expect(t)
		time.Sleep(2 * time.Second)
		b.expect(t, "deaf true")
	})
}

// TestHangAfterPassing checks that a passing check that starts to hang goes down as fast as one
// that fails.
func TestHangAfterPassing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		b := start(t, document(check("web")), map[string]func(context.Context) error{"web": pass})
		b.expect(t, "web true")
		b.set("web", func(context.Context) error { <-release; return nil })
		time.Sleep(4 * time.Second)
		synctest.Wait()
		if len(b.told) != 1 || !strings.HasPrefix(b.told[0], "web false the run that started ") {
			t.Errorf("reported %q", b.told)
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
		b := start(t, document(c), map[string]func(context.Context) error{"slow": until})
		time.Sleep(2500 * time.Millisecond)
		b.expect(t, "slow false timed out (timeout 2.5s)")
		b.set("slow", func(ctx context.Context) error { return lasts(ctx, 2400*time.Millisecond) })
		time.Sleep(7 * time.Second)
		b.expect(t, "slow true")
	})
}

func TestUpdateRestartsOnlyChangedChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, document(check("a"), check("b"), check("c")),
			map[string]func(context.Context) error{"a": pass, "b": pass, "c": pass, "d": fail})
		b.expect(t, sorted(b, "a true", "b true", "c true")...)
		time.Sleep(10300 * time.Millisecond)
		changed := check("b")
		changed.TCP = "192.0.2.1:81"
		b.set("b", fail)
		b.Update(document(check("d"), changed, check("a")))
		// The changed one keeps its verdict until the new form has failed often enough.
		b.expect(t, sorted(b, "b true", "d false status 500, want 200")...)
		time.Sleep(10 * time.Second)
		b.expect(t, "b false status 500, want 200")
		for _, gap := range b.gaps("a", 18) {
			if gap != time.Second {
				t.Errorf("the unchanged one was disturbed: %v", b.gaps("a", 18))
			}
		}
		if n := b.count("c"); n > 11 {
			t.Errorf("the removed one ran on: %d runs", n)
		}
		b.Update(document())
		synctest.Wait()
		was := b.count("a")
		time.Sleep(time.Minute)
		if b.count("a") != was {
			t.Error("without checks, a check ran")
		}
	})
}

// sorted waits and returns what is expected in the order in which it came: checks that
// begin together report in any.
func sorted(b *bench, want ...string) []string {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	slices.Sort(b.told)
	slices.Sort(want)
	return want
}

// TestUpdateRiseAndFall checks that new rise and fall values apply immediately.
func TestUpdateRiseAndFall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, document(check("a")), map[string]func(context.Context) error{"a": pass})
		time.Sleep(5100 * time.Millisecond)
		c := check("a")
		c.Fall = 1
		c.Weight = 20
		b.expect(t, "a true")
		b.set("a", fail)
		b.Update(document(c))
		time.Sleep(2 * time.Second)
		b.expect(t, "a false status 500, want 200")
	})
}

// TestUpdateRemovesAndRestoresCheck checks that a check that is removed and then restored reports
// its result again, even if both updates arrive together. The consumer discarded the result at the
// first update and waits for a new one.
func TestUpdateRemovesAndRestoresCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, document(check("a"), check("b")), map[string]func(context.Context) error{"a": pass, "b": pass})
		b.told = nil
		b.Update(document(check("b")))
		b.Update(document(check("a"), check("b")))
		b.expect(t, "a true")
	})
}

// TestUpdateDuringHungRun checks that an update does not wait for a hung run of the old definition.
func TestUpdateDuringHungRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		b := start(t, document(check("a")), map[string]func(context.Context) error{
			"a": func(context.Context) error { <-release; return nil },
		})
		time.Sleep(100 * time.Millisecond)
		changed := check("a")
		changed.TCP = "192.0.2.1:81"
		b.set("a", fail)
		b.Update(document(changed))
		b.expect(t, "a false status 500, want 200")
		close(release)
		b.expect(t)
	})
}

// TestStopReportsNothing checks that runs cancelled by shutdown are not reported.
func TestStopReportsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := New(Options{
			Node: "n1",
			Log:  slog.New(slog.DiscardHandler),
			Report: func(check string, pass bool, why string) {
				t.Errorf("reported %s %t %s", check, pass, why)
			},
		})
		c.makeProbe = func(spec, string) probe { return until }
		c.Update(document(check("a"), check("b")))
		ended := make(chan error, 1)
		go func() { ended <- c.Run(ctx) }()
		time.Sleep(100 * time.Millisecond)
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// TestUpdateDuringShutdown covers an update that arrives as the daemon shuts down, when nothing
// will start the new definition of a check.
func TestUpdateDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		c := New(Options{Log: slog.New(slog.DiscardHandler), Report: func(string, bool, string) {}})
		c.makeProbe = func(spec, string) probe { return pass }
		watches := map[string]*monitor{}
		c.Update(document(check("web")))
		c.reconcile(ctx, watches)
		end()
		synctest.Wait()
		slower := check("web")
		slower.Interval = time.Minute
		c.Update(document(slower))
		c.reconcile(ctx, watches)
	})
}

// TestCommandReceivesGroups checks that a command is given the names of the groups that use the
// check.
func TestCommandReceivesGroups(t *testing.T) {
	c := New(Options{})
	c.Update(fsm.Document{Checks: []fsm.Check{check("a"), check("b")}, Groups: []fsm.Group{
		{Name: "web", Checks: []string{"a", "b"}}, {Name: "db", Checks: []string{"a"}}, {Name: "dns"},
	}})
	if want, _ := c.takeDesired(); want[0].groups != "web db" || want[1].groups != "web" {
		t.Errorf("groups %q and %q", want[0].groups, want[1].groups)
	}
}
