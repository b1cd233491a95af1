package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

func (a *fakeAdmin) Rerun(_ context.Context, req api.RerunRequest, _ string) (api.RerunStarted, error) {
	return api.RerunStarted{Group: req.Group, Node: cmp.Or(req.Node, "n1"), Hook: "active"}, a.err
}

func (a *fakeAdmin) GroupStatus(_ context.Context, group, _ string) (nodestatus.VIPStatus, error) {
	if len(a.groupStatus) == 0 {
		return nodestatus.VIPStatus{Name: group, State: nodestatus.GroupActive}, nil
	}
	v := a.groupStatus[0]
	if len(a.groupStatus) > 1 {
		a.groupStatus = a.groupStatus[1:]
	}
	return v, nil
}

// TestRerun checks that the command ignores the previous failure while the hook runs, and reports
// the new result.
func TestRerun(t *testing.T) {
	running := nodestatus.VIPStatus{Name: "web", State: "active", PendingHook: "active", HookFailure: "old error"}
	for name, tc := range map[string]struct {
		failure string
		args    []string
	}{
		"rerun":             {},
		"rerun-failed-json": {"/bin/eip: exit status 1", []string{"--node", "n2", "--json"}},
	} {
		finished := nodestatus.VIPStatus{Name: "web", State: "active", HookFailure: tc.failure}
		admin := &fakeAdmin{groupStatus: []nodestatus.VIPStatus{running, finished}}
		dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: admin})
		golden(t, name, dir, append([]string{"rerun", "web", "--socket", socket}, tc.args...)...)
	}
}

func TestRerunResult(t *testing.T) {
	type status = nodestatus.VIPStatus
	failedOn := func(node string) []nodestatus.StopHookFailure {
		return []nodestatus.StopHookFailure{{Node: node, Hook: "backup", Error: "killed"}}
	}
	for _, tc := range []struct {
		hook string
		v    status
		want string
	}{
		{"active", status{State: "backup"}, "superseded"},
		{"backup", status{State: "backup", PendingHook: "backup", StopHookFailures: failedOn("n1")}, "running"},
		{"backup", status{State: "backup", StopHookFailures: failedOn("n1")}, "finished killed"},
		{"backup", status{State: "backup", StopHookFailures: failedOn("n2")}, "finished "},
		{"backup", status{State: "backup", HarmlessHookError: "killed"}, "finished killed"},
		{"backup", status{State: "active", PendingHook: "backup"}, "running"},
		{"backup", status{State: "waiting", PendingHook: "before_active"}, "superseded"},
		{"backup", status{State: "active"}, "superseded"},
		{"before_active", status{Owner: "n1", State: "waiting", StartError: "killed"}, "running"},
		{"before_active", status{Owner: "n1", State: "active"}, "finished "},
		{"before_active", status{Owner: "n1", StartFailed: true, StartError: "killed"}, "finished killed"},
		{"before_active", status{Owner: "n2", Reason: "start-failed", StartError: "killed"}, "finished killed"},
		{"before_active", status{Owner: "n2", Reason: "move", StartError: "killed"}, "superseded"},
		{"before_active", status{State: "unowned", StartError: "killed"}, "running"},
		{"before_active", status{State: "unowned", StartError: "killed", RetryInMS: 5000}, "finished killed"},
		{"restart", status{Owner: "n1", State: "waiting", PendingHook: "fault"}, "running"},
		{"restart", status{Owner: "n1", State: "active", PendingHook: "backup"}, "running"},
		{"restart", status{Owner: "n1", State: "active", HookFailure: "killed"}, "finished killed"},
		{"restart with before_active", status{Owner: "n1", State: "active", PendingHook: "active"}, "running"},
		{"restart with before_active", status{Owner: "n1", State: "active", HookFailure: "killed"}, "finished killed"},
		{"restart", status{Owner: "n2", State: "backup"}, "superseded"},
	} {
		r := rerunReport{RerunStarted: api.RerunStarted{Group: "web", Node: "n1", Hook: tc.hook}}
		if tc.hook == "restart" {
			r.Hook = "active"
			r.Restart = true
		} else if tc.hook == "restart with before_active" {
			r.Hook = "before_active"
			r.Restart = true
		}
		got := "running"
		if finished, err := r.update(tc.v); err != nil {
			got = "superseded"
		} else if finished {
			got = "finished " + r.Error
		}
		if got != tc.want {
			t.Errorf("the %s hook with the status %+v counts as %q, want %q", tc.hook, tc.v, got, tc.want)
		}
	}
}

// TestRerunAfterHookFailure repairs each start hook on a real daemon, and runs it again.
func TestRerunAfterHookFailure(t *testing.T) {
	tier.Long(t)
	broken := filepath.Join(t.TempDir(), "broken")
	hook := fmt.Sprintf("[/bin/sh, -c, test ! -e %s]", broken)
	n := startSingleNode(t, fmt.Sprintf("hooks: {before_active: %s, active: %[1]s}\n", hook))
	rerun := func(want string) {
		t.Helper()
		if got := n.run("rerun", "web"); !strings.Contains(got, want) {
			t.Errorf("rerun web printed %q, want it to contain %q", got, want)
		}
	}
	n.await(`"service": "running"`, "status", "--json")
	must.Do(t, os.WriteFile(broken, nil, 0o600))
	rerun("the active hook of web failed on n1: /bin/sh: exit status 1")
	n.await("`quorate rerun web`", "status")
	must.Do(t, os.Remove(broken))
	rerun("web: the active hook succeeded on n1")

	n.daemon.stop()
	must.Do(t, os.WriteFile(broken, nil, 0o600))
	must.Do(t, os.RemoveAll(filepath.Join(n.dir, "notify")))
	n.daemon = startProcess(t, n.dir, n.file)
	n.await("the VIP is down: the before_active hook failed on n1: /bin/sh: exit status 1", "status")
	// The command is refused in the moments in which the daemon retries by itself.
	n.await("the before_active hook of web failed on n1: /bin/sh: exit status 1", "rerun", "web")
	must.Do(t, os.Remove(broken))
	n.await("hook succeeded on n1", "rerun", "web")
	n.await(`"open": true`, "status", "--json")
	n.daemon.stop()
}
