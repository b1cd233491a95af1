package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestHookWait checks that a hook of one minute suspends the default timeout but not an explicit one,
// and that each reason to wait is printed once.
func TestHookWait(t *testing.T) {
	for isExplicit, want := range map[bool]time.Duration{false: 65 * time.Second, true: 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newMoveCommand()
			var progress strings.Builder
			c.SetErr(&progress)
			if isExplicit {
				must.Do(t, c.Flags().Set("timeout", "5s"))
			}
			wait, ctx, stop := newHookWait(t.Context(), c, 5*time.Second)
			defer stop()
			start := time.Now()
			for ctx.Err() == nil && time.Since(start) <= time.Minute {
				wait.observe(ctx, nodestatus.VIPStatus{Name: "db", WaitingFor: "the before_active hook on n2"})
			}
			<-ctx.Done()
			if got := time.Since(start); got != want || !errors.Is(context.Cause(ctx), errTimeout) {
				t.Errorf("with an explicit timeout = %t, the wait ended after %v (%v), want %v (%v)",
					isExplicit, got, context.Cause(ctx), want, errTimeout)
			}
			if got, want := progress.String(), "db: waiting for the before_active hook on n2\n"; got != want {
				t.Errorf("progress = %q, want %q", got, want)
			}
		})
	}
}

// TestMoveAndDrainReportHooks checks the errors and warnings of move and drain for a group with a
// before_active hook.
func TestMoveAndDrainReportHooks(t *testing.T) {
	for name, tc := range map[string]struct {
		change   func(*nodestatus.VIPStatus)
		timesOut bool
		wantCode int
		want     string
	}{
		"still waiting": {func(v *nodestatus.VIPStatus) { v.WaitingFor = "the service to stop on n1" }, true,
			exitFailed, "it is waiting for the service to stop on n1"},
		"backing off": {func(v *nodestatus.VIPStatus) { v.StartFailed = true }, false, exitFailed,
			"the before_active hook of web failed on n2: killed\nThe group is down"},
		"moved on": {func(v *nodestatus.VIPStatus) {
			v.Owner = "n3"
			v.Epoch++
			v.Reason = "start-failed"
			v.Open = true
		}, false, exitFailed, ": killed\nThe group has moved on to n3"},
		"not stopped": {func(v *nodestatus.VIPStatus) {
			v.Open = true
			v.State = nodestatus.GroupBackup
			v.StopHookFailures = []nodestatus.StopHookFailure{{Node: "n1", Hook: "backup", Error: "killed"}}
		}, false, exitOK, "warning: the backup hook of web failed on n1, so the service may still be running"},
		"not stopped, and not on record yet": {func(v *nodestatus.VIPStatus) {
			v.Open = true
			v.State = nodestatus.GroupBackup
			v.BeforeActive = true
		}, false, exitOK, "warning: the fault hook of web failed on n1, so the service may still be running"},
	} {
		for _, command := range []string{"move web n2", "drain n1"} {
			admin := &fakeAdmin{groupStatus: []nodestatus.VIPStatus{{
				StartError:       "killed",
				StopHookFailures: []nodestatus.StopHookFailure{{Node: "n1", Hook: "fault", Error: "killed"}},
			}}}
			f := &fakeAgent{state: healthyStatus(), Admin: admin}
			f.move = func(*nodestatus.Status, string, string) error { return nil }
			// Both commands read the status twice before they look for the result.
			f.next = []func(*nodestatus.Status){
				noChange, noChange,
				func(s *nodestatus.Status) { _ = commitMove(s, "web", "n2") },
				func(s *nodestatus.Status) { tc.change(&s.VIPs[0]) },
			}
			ctx := t.Context()
			if tc.timesOut {
				ctx = f.timeoutContext(t)
				f.polls = 8 // expire after two polls instead of ten, because these are slow
			}
			_, socket := startDaemon(t, f)
			var out strings.Builder
			code := execute(ctx, append(strings.Fields(command), "--socket", socket), &out, &out)
			if code != tc.wantCode || !strings.Contains(out.String(), tc.want) {
				t.Errorf("%s, %s: exit %d, output %q; want exit %d and %q",
					command, name, code, out.String(), tc.wantCode, tc.want)
			}
		}
	}
}

func TestStatusWhileWaitingForHook(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	must.Do(t, commitMove(&f.state, "web", "n2"))
	v := &f.state.VIPs[0]
	v.VRRP.State = "Backup"
	v.BeforeActive = true
	v.Service = nodestatus.ServiceStopping
	v.PendingHook = "backup"
	v.WaitingFor = "the service to stop on n1"
	dir, socket := startDaemon(t, f)
	golden(t, "status-waiting-for-hook", dir, "status", "--wait", "1ns", "--socket", socket)
}
