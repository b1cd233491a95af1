package hooks

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// awaitResult waits until the outcome of the active hooks of the group web satisfies ok.
func awaitResult(t *testing.T, r *Runner, ok func(failure string) bool) string {
	t.Helper()
	for timeout := time.After(eventually.Slack); ; {
		if failure, known := r.ActiveResults()["web"]; known && ok(failure) {
			return failure
		}
		select {
		case <-r.ResultsChanged():
		case <-timeout:
			t.Fatalf("timed out waiting for the expected result of the active hook of group web; ActiveResults() = %q",
				r.ActiveResults())
		}
	}
}

func isFailure(failure string) bool { return failure != "" }
func isSuccess(failure string) bool { return failure == "" }

func documentWith(h fsm.Hooks) fsm.Document {
	return fsm.Document{Groups: []fsm.Group{group("web", h)}}
}

func fastRetries(r *Runner) { r.firstRetryDelay = time.Millisecond }

func TestActiveFailureIsReportedUntilRelease(t *testing.T) {
	r, rec, stop := startRunner(t, fastRetries)
	r.Update(documentWith(fsm.Hooks{Active: rec.argv("echo try >>$OUT; echo secret; exit 3")}))
	r.Transition(transition("web", backup, active))
	if got := awaitResult(t, r, isFailure); got != "/bin/sh: exit status 3" {
		t.Errorf("result of a failed active hook = %q, want the program and its exit status, without arguments or output",
			got)
	}
	r.Transition(transition("web", active, backup))
	stop()
	if len(r.ActiveResults()) != 0 || len(rec.lines()) != 1 {
		t.Errorf("after the release, ActiveResults() = %q and hook runs = %q; want no result and one run",
			r.ActiveResults(), rec.lines())
	}
}

func TestActiveTimeoutIsAFailure(t *testing.T) {
	r, rec, _ := startRunner(t, nil)
	r.Update(documentWith(fsm.Hooks{Active: rec.argv("sleep 60"), Timeout: 10 * time.Millisecond}))
	r.Transition(transition("web", backup, active))
	if got := awaitResult(t, r, isFailure); !strings.Contains(got, "timed out after 10ms") {
		t.Errorf("result of an active hook that hangs = %q, want it to contain \"timed out after 10ms\"", got)
	}
}

// TestRetryUntilSuccess also checks that a hook that succeeded is not repeated with one that
// failed.
func TestRetryUntilSuccess(t *testing.T) {
	r, rec, stop := startRunner(t, fastRetries)
	doc := documentWith(fsm.Hooks{Active: rec.argv(`echo try >>$OUT; [ $(grep -c try $OUT) = 3 ]`), Retries: 10})
	doc.Hooks = fsm.Hooks{Active: rec.argv("echo other >>$OUT"), Retries: 10}
	r.Update(doc)
	r.Transition(transition("web", backup, active))
	awaitResult(t, r, isSuccess)
	stop()
	if got, want := rec.lines(), []string{"try", "other", "try", "try"}; !slices.Equal(got, want) {
		t.Errorf("hook runs = %q, want %q (only the failed hook is retried)", got, want)
	}
}

func TestRetriesAreLimited(t *testing.T) {
	r, rec, _ := startRunner(t, fastRetries)
	r.Update(documentWith(fsm.Hooks{Active: rec.argv("echo try >>$OUT; false"), Retries: 2}))
	r.Transition(transition("web", backup, active))
	rec.await(t, 3)
	for busy := true; busy; time.Sleep(time.Millisecond) {
		r.mu.Lock()
		busy = len(r.queues) > 0
		r.mu.Unlock()
	}
	if len(rec.lines()) != 3 || r.ActiveResults()["web"] == "" {
		t.Errorf("with 2 retries, hook runs = %q and ActiveResults() = %q; want three runs and a failure",
			rec.lines(), r.ActiveResults())
	}
}

// TestReleaseCancelsRetry checks that a pending retry neither delays the backup hook nor runs
// after it, when it could take the VIP's cloud route away from the new owner.
func TestReleaseCancelsRetry(t *testing.T) {
	r, rec, stop := startRunner(t, func(r *Runner) { r.firstRetryDelay = time.Hour })
	r.Update(documentWith(fsm.Hooks{
		Active:  rec.argv("echo try >>$OUT; false"),
		Backup:  rec.argv("echo backup >>$OUT"),
		Retries: 5,
	}))
	r.Transition(transition("web", backup, active))
	awaitResult(t, r, isFailure)
	r.Transition(transition("web", active, backup))
	rec.await(t, 2)
	stop()
	if got, want := rec.lines(), []string{"try", "backup"}; !slices.Equal(got, want) {
		t.Errorf("hook runs = %q, want %q (no retry after the release)", got, want)
	}
}

func TestChangedHookRunsAgain(t *testing.T) {
	for name, fixed := range map[string]fsm.Hooks{"corrected": {Active: []string{"/bin/true"}}, "removed": {}} {
		t.Run(name, func(t *testing.T) {
			r, _, _ := startRunner(t, nil)
			r.Update(documentWith(fsm.Hooks{Active: []string{"/bin/false"}}))
			r.Transition(transition("web", backup, active))
			awaitResult(t, r, isFailure)
			r.Update(documentWith(fixed))
			awaitResult(t, r, isSuccess)
		})
	}
}
