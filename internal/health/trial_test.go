package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/testutil/must"
)

func scriptCheck(name string, argv ...string) fsm.Check {
	return fsm.Check{
		Name: name, Command: &fsm.CommandCheck{Argv: argv},
		Interval: time.Second, Timeout: 800 * time.Millisecond, Rise: 1, Fall: 1,
	}
}

func TestTrialHasTheEnvironmentOfTheCheck(t *testing.T) {
	check := scriptCheck("app", "/bin/sh", "-c", `echo "$QUORATE_CHECK,$QUORATE_NODE,$QUORATE_GROUP"; exit 1`)
	check.Timeout = time.Minute
	got := New(Options{Node: "n1"}).Try(t.Context(), []Trial{{Check: check, Groups: "web db"}})[0]
	if want := "app,n1,web db"; !got.Known || got.Failure.Output != want {
		t.Errorf("Try() = %+v, want a failure with the output %q", got, want)
	}
}

func TestTrialNamesItsTargetButNoSecret(t *testing.T) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	must.Do(t, l.Close())
	url := fmt.Sprintf("http://user:hunter2@%s/hunter2?token=hunter2", l.Addr())
	check := fsm.Check{Name: "app", HTTP: &fsm.HTTPCheck{URL: url}, Timeout: time.Minute}
	got := New(Options{}).Try(t.Context(), []Trial{{Check: check}})[0]
	if text := got.Failure.String(); text == "" || strings.Contains(text, "hunter2") {
		t.Errorf("Try() fails with %q, want an error without the secrets in the URL", text)
	}
	if want := netip.MustParseAddr("127.0.0.1"); got.Target != want {
		t.Errorf("Try() has the target %v, want %v", got.Target, want)
	}
}

// TestTrialDoesNotOverlapWithCheck uses a script that fails while another run holds its lock. Each run
// takes most of the timeout, so a run whose wait counted towards it would fail too.
func TestTrialDoesNotOverlapWithCheck(t *testing.T) {
	for name, tried := range map[string]Trial{
		"same check": {Check: scriptCheck("app", "/bin/sh", "-c", "exec /bin/locking")},
		"renamed":    {Check: scriptCheck("renamed", "/bin/locking", "--new"), Replaces: []string{"app"}},
	} {
		for _, delay := range []time.Duration{100 * time.Millisecond, 1450 * time.Millisecond, 1900 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " after ", delay), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var isLocked atomic.Bool
					script := func(ctx context.Context) error {
						if isLocked.Swap(true) {
							return errors.New("locked")
						}
						defer isLocked.Store(false)
						syncx.Sleep(ctx, 700*time.Millisecond)
						return ctx.Err()
					}
					doc := fsm.Document{Checks: []fsm.Check{scriptCheck("app", "/bin/locking")}}
					h := start(t, doc, map[string]func(context.Context) error{"app": script, "renamed": script})
					time.Sleep(delay)
					second := tried
					second.Groups = "other"
					for _, got := range h.Try(t.Context(), []Trial{tried, second}) {
						if got != (Result{Known: true}) {
							t.Errorf("Try() = %+v, want a pass", got)
						}
					}
					time.Sleep(5 * time.Second)
					h.mu.Lock()
					defer h.mu.Unlock()
					if got := strings.Join(h.reported, "; "); got != "app true" {
						t.Errorf("the configured check reported %q, want only a pass", got)
					}
				})
			})
		}
	}
}

func TestTrialTimeLimits(t *testing.T) {
	const limit = 5 * time.Second
	hang := func(ctx context.Context) error { <-ctx.Done(); return errTimeout }
	stick := func(context.Context) error { time.Sleep(time.Minute); return nil }
	for name, tc := range map[string]struct {
		probe   func(context.Context) error
		timeout time.Duration
		want    string // the failure; empty for no result
	}{
		"exceeds its timeout":     {hang, time.Second, "timed out (timeout 1s)"},
		"exceeds the limit":       {hang, time.Minute, ""},
		"stuck after its timeout": {stick, time.Second, "timed out, and cannot be cancelled (timeout 1s)"},
		"stuck after the limit":   {stick, time.Minute, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := start(t, fsm.Document{}, map[string]func(context.Context) error{"app": tc.probe})
				check := scriptCheck("app", "/bin/slow")
				check.Timeout = tc.timeout
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				got := h.Try(ctx, []Trial{{Check: check}})[0]
				if got.Known != (tc.want != "") || got.Failure.Text != tc.want {
					t.Errorf("Try() = %+v, want the failure %q", got, tc.want)
				}
				if took := time.Since(h.started); took > limit {
					t.Errorf("Try() took %v, want at most %v", took, limit)
				}
				time.Sleep(2 * time.Minute) // lets the run end
				h.gate.mu.Lock()
				defer h.gate.mu.Unlock()
				if n := len(h.gate.turns); n != 0 {
					t.Errorf("%d entries remain in the gate after the trial, want none", n)
				}
			})
		})
	}
}

// A slow trial is not killed when its request ends, and does not hold up another check of the same program.
func TestSlowTrialHarmsNoCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wasKilled atomic.Bool
		var otherRuns atomic.Int32
		doc := fsm.Document{Checks: []fsm.Check{scriptCheck("other", "/bin/check", "web")}}
		h := start(t, doc, map[string]func(context.Context) error{
			"other": func(context.Context) error { otherRuns.Add(1); return nil },
			"app":   func(ctx context.Context) error { wasKilled.Store(!syncx.Sleep(ctx, 9*time.Second)); return nil },
		})
		check := scriptCheck("app", "/bin/check", "db")
		check.Timeout = time.Minute
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		h.Try(ctx, []Trial{{Check: check}})
		if n := otherRuns.Load(); n < 5 {
			t.Errorf("a check with an interval of 1s ran %d times during a trial of 5s, want at least 5", n)
		}
		time.Sleep(5 * time.Second)
		if wasKilled.Load() {
			t.Error("the trial was cancelled with its request, want it to run until its own timeout")
		}
	})
}

// Unless the user submits another change, a trial that hangs pauses the check that it replaces until its own timeout.
func TestHungTrialPausesCheckUntilItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		doc := document(scriptCheck("app", "/bin/check"))
		h := start(t, doc, map[string]func(context.Context) error{"app": pass, "new": waitForTimeout})
		check := scriptCheck("new", "/bin/hangs")
		check.Timeout = 8 * time.Second
		h.tryFor(t, 5*time.Second, Trial{Check: check, Replaces: []string{"app"}})
		h.setProbe("app", fail)
		runs := h.runCount("app")
		time.Sleep(check.Timeout + commitMargin/2 - time.Since(h.started))
		if n := h.runCount("app") - runs; n != 0 {
			t.Errorf("%d runs began during or just after the trial, where a commit would kill them; want none", n)
		}
		time.Sleep(commitMargin)
		if got := h.Current("app"); got.Failure.Text == "" {
			t.Errorf("Current() = %+v after the trial has timed out, want the failure of the service", got)
		}
	})
}

// The user interrupts a change whose script hangs with its lock, and then applies the right one.
func TestLaterChangeEndsAbandonedTrial(t *testing.T) {
	for name, tc := range map[string]struct {
		before     []fsm.Check
		bad, fixed string
	}{
		"changed": {[]fsm.Check{scriptCheck("app", "/bin/check")}, "app", "app"},
		"renamed": {[]fsm.Check{scriptCheck("app", "/bin/check")}, "bad", "fixed"},
		"new":     {nil, "app", "app"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isLocked atomic.Bool
				h := start(t, document(tc.before...), map[string]func(context.Context) error{"app": pass})
				bad := scriptCheck(tc.bad, "/bin/check", "typo")
				bad.Timeout = time.Minute
				h.setProbe(tc.bad, lockingScript(&isLocked, time.Hour))
				h.tryFor(t, time.Second, Trial{Check: bad, Replaces: []string{"app"}})

				fixed := scriptCheck(tc.fixed, "/bin/check", "right")
				h.setProbe(tc.fixed, lockingScript(&isLocked, 0))
				h.tryFor(t, 5*time.Second, Trial{Check: fixed, Replaces: []string{"app"}})
				h.Update(document(fixed))
				time.Sleep(2 * fixed.Interval)
				if got := h.Current(tc.fixed); got != (Result{Known: true}) {
					t.Errorf("Current() = %+v two intervals after the second change, want a pass", got)
				}
			})
		})
	}
}

// Another change of the same health check is committed meanwhile. A missing result would count as a pass.
func TestConcurrentChangeDoesNotEndTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failSlowly := func(ctx context.Context) error { syncx.Sleep(ctx, 500*time.Millisecond); return fail(ctx) }
		h := start(t, fsm.Document{}, map[string]func(context.Context) error{"app": failSlowly})
		time.AfterFunc(100*time.Millisecond, func() { h.Update(document(scriptCheck("app", "/bin/check"))) })
		if got := h.tryFor(t, 5*time.Second, Trial{Check: scriptCheck("app", "/bin/typo")}); got.Failure.Text == "" {
			t.Errorf("Try() = %+v, want the failure", got)
		}
	})
}

// A check that is configured while its trial is in progress takes that trial as its first run.
func TestCommittedCheckSharesItsTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(context.Context) error { time.Sleep(8 * time.Second); return nil }
		h := start(t, fsm.Document{}, map[string]func(context.Context) error{"app": slow})
		check := scriptCheck("app", "/bin/slow")
		check.Interval, check.Timeout = time.Minute, time.Minute
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		h.Try(ctx, []Trial{{Check: check}})
		h.Update(fsm.Document{Checks: []fsm.Check{check}})
		time.Sleep(4 * time.Second)
		if got, runs := h.Current("app"), h.runCount("app"); got != (Result{Known: true}) || runs != 1 {
			t.Errorf("after the end of the trial, Current() = %+v and the script has run %d times; want a pass and once", got, runs)
		}
	})
}

// lockingScript returns a script that takes the given time, and fails if another such script holds isLocked.
func lockingScript(isLocked *atomic.Bool, took time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		if isLocked.Swap(true) {
			return errors.New("locked")
		}
		defer isLocked.Store(false)
		syncx.Sleep(ctx, took)
		return ctx.Err()
	}
}

// tryFor tries a check, and gives up after limit.
func (h *harness) tryFor(t *testing.T, limit time.Duration, trial Trial) Result {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	return h.Try(ctx, []Trial{trial})[0]
}

// The lock of a slow script outlasts a request that is refused or interrupted.
func TestAbandonedTrialDoesNotFailCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := scriptCheck("app", "/bin/slow")
		check.Interval, check.Timeout = 5*time.Second, 5*time.Second
		script := lockingScript(new(atomic.Bool), 3*time.Second)
		h := start(t, fsm.Document{Checks: []fsm.Check{check}}, map[string]func(context.Context) error{"app": script})
		check.Command = &fsm.CommandCheck{Argv: []string{"/bin/slow", "--new"}}
		for range 20 { // at every phase of the schedule
			time.Sleep(7300 * time.Millisecond)
			h.tryFor(t, time.Second, Trial{Check: check})
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if got := strings.Join(h.reported, "; "); got != "app true" {
			t.Errorf("the configured check reported %q, want only a pass", got)
		}
	})
}

// The abandoned trial holds the script's lock for much longer than a run of the configured check may take. It may
// take the lock so late that the configured check could have passed beside it before.
func TestSlowerAbandonedTrialDoesNotFailCheck(t *testing.T) {
	for _, lockAfter := range []time.Duration{0, 3 * time.Second} {
		t.Run(fmt.Sprint("lock after ", lockAfter), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isLocked atomic.Bool
				h := start(t, document(scriptCheck("app", "/bin/check")), map[string]func(context.Context) error{
					"app": lockingScript(&isLocked, 0),
					"deep": func(ctx context.Context) error {
						time.Sleep(lockAfter)
						return lockingScript(&isLocked, 6*time.Second)(ctx)
					},
				})
				deep := scriptCheck("deep", "/bin/check", "--deep")
				deep.Timeout = 10 * time.Second
				h.tryFor(t, time.Second, Trial{Check: deep, Replaces: []string{"app"}})
				time.Sleep(deep.Timeout)
				h.expectReports(t, "app true")
			})
		})
	}
}

// A typo makes a script hang with its lock. The repair is tried at once, whether the hung run is the typo's trial or a
// later one.
func TestRepairOfHungCheck(t *testing.T) {
	for _, wait := range []time.Duration{time.Second, 70 * time.Second} {
		t.Run(fmt.Sprint("after ", wait), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isLocked atomic.Bool
				good, bad := scriptCheck("app", "/bin/check"), scriptCheck("app", "/bin/check", "typo")
				bad.Timeout, bad.Fall = time.Minute, 2
				h := start(t, document(good), map[string]func(context.Context) error{"app": lockingScript(&isLocked, 0)})
				h.setProbe("app", lockingScript(&isLocked, time.Hour))
				h.tryFor(t, 5*time.Second, Trial{Check: bad})
				h.Update(document(bad))
				time.Sleep(wait)
				h.setProbe("app", lockingScript(&isLocked, 0))
				if got := h.tryFor(t, time.Millisecond, Trial{Check: good}); got != (Result{Known: true}) {
					t.Errorf("Try() of the earlier check = %+v, want a pass without delay", got)
				}
				h.Update(document(good))
				time.Sleep(2 * time.Second)
				if got := h.Current("app"); got != (Result{Known: true}) {
					t.Errorf("Current() = %+v after the rollback, want a pass", got)
				}
				if slices.ContainsFunc(h.reported, func(r string) bool { return r != "app true" }) {
					t.Errorf("the configured check reported %q, want only passes", h.reported)
				}
			})
		})
	}
}

// The user interrupts a change whose script is slow, and then submits a part of the configuration.
func TestLaterSubmissionEndsAbandonedTrial(t *testing.T) {
	slow := scriptCheck("new", "/bin/slow")
	slow.Timeout = time.Minute
	trial := Trial{Check: slow, Replaces: []string{"app"}}
	for name, tc := range map[string]struct {
		isCommitted bool
		part        string
		revision    uint64
		changed     []string
		wantKilled  bool
	}{
		"earlier configuration": {wantKilled: true},
		"another part":          {part: "team"},
		"same change":           {changed: []string{"new"}},
		"commit yet to arrive":  {revision: 1},
		"after the commit":      {isCommitted: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var wasKilled atomic.Bool
				h := start(t, document(scriptCheck("app", "/bin/check")), map[string]func(context.Context) error{
					"app": pass,
					"new": func(ctx context.Context) error { wasKilled.Store(!syncx.Sleep(ctx, time.Hour)); return nil },
				})
				h.tryFor(t, time.Second, trial)
				if tc.isCommitted {
					h.Update(document(slow))
				}
				h.setProbe("app", fail)
				h.CancelTrials(tc.part, tc.revision, tc.changed)
				time.Sleep(time.Second)
				hasResumed := h.Current("app").Failure.Text != ""
				if got := wasKilled.Load(); got != tc.wantKilled || hasResumed != tc.wantKilled {
					t.Errorf("the trial was killed: %t, and the old check has resumed: %t; want %t for both",
						got, hasResumed, tc.wantKilled)
				}
			})
		})
	}
}

// The user interrupts a change whose script hangs, and then configures that script beside the one that it was to replace.
func TestCommitResumesCheckThatIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		app, hangs := scriptCheck("app", "/bin/check"), scriptCheck("new", "/bin/hangs")
		hangs.Timeout = time.Minute
		var wasKilled atomic.Bool
		h := start(t, document(app), map[string]func(context.Context) error{
			"app": pass,
			"new": func(ctx context.Context) error { wasKilled.Store(!syncx.Sleep(ctx, time.Hour)); return nil },
		})
		h.tryFor(t, 2*time.Second, Trial{Check: hangs, Replaces: []string{"app"}})
		h.setProbe("app", fail)
		h.Update(document(app, hangs))
		synctest.Wait()
		if got := h.Current("app"); got.Failure.Text == "" {
			t.Errorf("Current() = %+v after the commit, want the failure of the service", got)
		}
		h.tryFor(t, time.Second, Trial{Check: scriptCheck("app", "/bin/check", "--new")})
		if wasKilled.Load() {
			t.Error("a trial of the kept check has killed the first run of the other, want no effect")
		}
	})
}

// The user turns back while the first change still waits for its trial, which is then refused or stale.
func TestOutdatedTrialEndsWithItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		doc := document(scriptCheck("app", "/bin/check"))
		h := start(t, doc, map[string]func(context.Context) error{"app": pass, "new": waitForTimeout})
		hangs := scriptCheck("new", "/bin/hangs")
		hangs.Timeout = time.Minute
		time.AfterFunc(time.Second, func() { h.CancelTrials("", 0, nil) })
		h.tryFor(t, 5*time.Second, Trial{Check: hangs, Replaces: []string{"app"}})
		h.setProbe("app", fail)
		time.Sleep(doc.Checks[0].Interval + time.Millisecond)
		if got := h.Current("app"); got.Failure.Text == "" {
			t.Errorf("Current() = %+v an interval after the request has ended, want the failure of the service", got)
		}
	})
}

// Another node applies the unchanged file while a change waits for its trial. That change is committed all the same.
func TestOutdatedTrialSurvivesItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wasKilled atomic.Bool
		h := start(t, document(scriptCheck("app", "/bin/check")), map[string]func(context.Context) error{
			"app": pass,
			"new": func(ctx context.Context) error { wasKilled.Store(!syncx.Sleep(ctx, time.Hour)); return nil },
		})
		slow := scriptCheck("new", "/bin/slow")
		slow.Timeout = time.Minute
		time.AfterFunc(time.Second, func() { h.CancelTrials("", 0, nil) })
		h.tryFor(t, 5*time.Second, Trial{Check: slow, Replaces: []string{"app"}})
		time.Sleep(commitMargin / 2)
		h.Update(document(slow))
		time.Sleep(2 * commitMargin)
		if wasKilled.Load() {
			t.Error("the trial was killed, want it to become the first run of the committed check")
		}
	})
}

// The user interrupts a change and submits it again. The old script must not run between two trials, because the commit
// would kill it.
func TestRepeatedChangeKillsNoRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kills atomic.Int32
		slow := func(ctx context.Context) error {
			if !syncx.Sleep(ctx, 4*time.Second) {
				kills.Add(1)
			}
			return nil
		}
		old, next := scriptCheck("app", "/bin/slow"), scriptCheck("app", "/bin/slow", "--new")
		old.Timeout, next.Timeout = time.Minute, time.Minute
		h := start(t, document(old), map[string]func(context.Context) error{"app": slow})
		time.Sleep(8500 * time.Millisecond) // shortly before the end of the second run
		h.tryFor(t, 2*time.Second, Trial{Check: next})
		if got := h.tryFor(t, 5*time.Second, Trial{Check: next}); got != (Result{Known: true}) {
			t.Errorf("the second Try() = %+v, want the pass of the first", got)
		}
		h.Update(document(next))
		time.Sleep(10 * time.Second)
		if n := kills.Load(); n != 0 {
			t.Errorf("%d runs were killed, want none", n)
		}
	})
}

// The user interrupts a change, repairs its script, and submits the same file while the broken script still runs.
func TestRepeatedChangeIgnoresEarlierFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failSlowly := func(ctx context.Context) error { time.Sleep(2 * time.Second); return fail(ctx) }
		h := start(t, fsm.Document{}, map[string]func(context.Context) error{"app": failSlowly})
		check := scriptCheck("app", "/bin/check")
		check.Timeout = time.Minute
		h.tryFor(t, time.Second, Trial{Check: check})
		h.setProbe("app", pass)
		if got := h.tryFor(t, 5*time.Second, Trial{Check: check}); got != (Result{Known: true}) {
			t.Errorf("Try() of the repaired script = %+v, want a pass", got)
		}
	})
}

// A trial waits for the slow run of a check that works, because a killed script may leave its lock behind.
func TestTrialKillsNoRunOfPassingCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kills atomic.Int32
		slow := func(ctx context.Context) error {
			if !syncx.Sleep(ctx, 700*time.Millisecond) {
				kills.Add(1)
			}
			return nil
		}
		h := start(t, document(scriptCheck("app", "/bin/check")), map[string]func(context.Context) error{"app": slow})
		for range 20 { // at every phase of the schedule
			time.Sleep(2050 * time.Millisecond)
			h.tryFor(t, 5*time.Second, Trial{Check: scriptCheck("app", "/bin/check", "--new")})
		}
		if n := kills.Load(); n != 0 {
			t.Errorf("%d runs were killed, want none", n)
		}
	})
}

// A script repeats a change that is refused, while the service hangs.
func TestRepeatedTrialsDoNotHideFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := scriptCheck("app", "/bin/check")
		check.Fall = 3
		h := start(t, document(check), map[string]func(context.Context) error{"app": pass, "new": fail})
		h.setProbe("app", waitForTimeout)
		for time.Since(h.started) < 10*time.Second {
			h.tryFor(t, 5*time.Second, Trial{Check: scriptCheck("new", "/bin/typo"), Replaces: []string{"app"}})
			time.Sleep(commitMargin / 2)
		}
		if got := h.Current("app"); got.Failure.Text == "" {
			t.Errorf("Current() = %+v after 10s of trials, want the failure", got)
		}
	})
}

func TestRepeatedTrialsDoNotStarveCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		doc := fsm.Document{Checks: []fsm.Check{scriptCheck("app", "/bin/check")}}
		h := start(t, doc, map[string]func(context.Context) error{"app": pass, "new": fail})
		for time.Since(h.started) < 10*time.Second {
			h.tryFor(t, 5*time.Second, Trial{Check: scriptCheck("new", "/bin/typo"), Replaces: []string{"app"}})
			time.Sleep(commitMargin / 2)
		}
		if n := h.runCount("app"); n < 9 {
			t.Errorf("a check with an interval of 1s ran %d times in 10s of trials, want at least 9", n)
		}
	})
}

func TestTrialsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(context.Context) error { time.Sleep(time.Second); return nil }
		h := start(t, fsm.Document{}, map[string]func(context.Context) error{"": slow})
		h.Try(t.Context(), slices.Repeat([]Trial{{Check: fsm.Check{Timeout: time.Minute}}}, 3*maxConcurrentTrials))
		if took := time.Since(h.started); took != 3*time.Second {
			t.Errorf("Try() of three times the concurrency limit took %v, want three rounds of 1s", took)
		}
	})
}

func TestCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fail := func(context.Context) error { return errors.New("refused") }
		doc := fsm.Document{Checks: []fsm.Check{scriptCheck("app", "/bin/check")}}
		h := start(t, doc, map[string]func(context.Context) error{"app": fail})
		if got := h.Current("app"); !got.Known || got.Failure.Text != "refused" {
			t.Errorf("Current() of a failing check = %+v, want its failure", got)
		}
		h.Update(fsm.Document{})
		synctest.Wait()
		if got := h.Current("app"); got.Known {
			t.Errorf("Current() of a removed check = %+v, want no result", got)
		}
	})
}
