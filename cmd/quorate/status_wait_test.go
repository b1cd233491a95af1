package main

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestStatusWaitsForVerdict checks that status --wait does not tell the user to check again if the
// node has just started, and that a timeout in that state is not an error.
func TestStatusWaitsForVerdict(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.Starting = true
	f.state.AddProblem("", "a problem that resolves itself")
	_, socket := startDaemon(t, f)
	code, stdout, stderr := quorate(t, "status", "--wait", "1ns", "--socket", socket)
	if code != exitOK || !strings.Contains(stdout, "has just started") {
		t.Errorf("status --wait timed out during startup: exit %d, want exit 0 and \"has just started\"; output:\n%s%s",
			code, stdout, stderr)
	}

	f.mu.Lock()
	f.next = []func(*nodestatus.Status){
		func(*nodestatus.Status) {},
		func(s *nodestatus.Status) {
			s.Starting = false
			s.Problems = nil
			s.ProblemDetails = nil
		},
	}
	f.mu.Unlock()
	code, stdout, stderr = quorate(t, "status", "--wait", "3m", "--socket", socket)
	if code != exitOK || !strings.HasPrefix(stdout, "OK") {
		t.Errorf("status --wait until startup is complete: exit %d, want exit 0 and the headline OK; output:\n%s%s",
			code, stdout, stderr)
	}
}

// TestStatusWaitsForFreshReports covers a script that restarts a voter, and at once runs status --wait on
// another host, which still has the voter's last report.
func TestStatusWaitsForFreshReports(t *testing.T) {
	for wait, want := range map[string]int{"0": exitOK, "1ns": exitFailed} {
		f := &fakeAgent{state: healthyStatus()}
		f.state.Members[2].ReportAgeMS = 2000
		f.next = []func(*nodestatus.Status){
			func(*nodestatus.Status) {},
			func(s *nodestatus.Status) { s.Members[2].Ready = false },
		}
		_, socket := startDaemon(t, f)
		if code, stdout, stderr := quorate(t, "status", "--wait", wait, "--socket", socket); code != want {
			t.Errorf("status --wait %s after the restart of a voter: exit %d, want %d; output:\n%s%s",
				wait, code, want, stdout, stderr)
		}
	}
}

// With a long lease, the voters of a new or restarted cluster are ready well before its VIPs are up.
func TestStatusWaitsForVIPs(t *testing.T) {
	self := healthyStatus().Node
	for name, v := range map[string]nodestatus.VIPStatus{
		"new group":              {State: nodestatus.GroupUnowned, New: true},
		"not assigned yet":       {State: nodestatus.GroupUnowned, Epoch: 7},
		"owner without a lease":  {State: nodestatus.GroupWaiting, Epoch: 7, Owner: self},
		"seen from another node": {State: nodestatus.GroupBackup, Epoch: 7, Owner: "n3"},
	} {
		t.Run(name, func(t *testing.T) {
			v.Name = "web"
			f := &fakeAgent{state: healthyStatus()}
			f.state.VIPs = []nodestatus.VIPStatus{v}
			f.next = []func(*nodestatus.Status){
				func(*nodestatus.Status) {},
				func(s *nodestatus.Status) { s.VIPs = healthyStatus().VIPs },
			}
			_, socket := startDaemon(t, f)
			code, stdout, stderr := quorate(t, "status", "--wait", "3m", "--socket", socket)
			if code != exitOK || !strings.HasPrefix(stdout, "OK") {
				t.Errorf("status --wait: exit %d, want exit 0 and the headline OK; output:\n%s%s", code, stdout, stderr)
			}
		})
	}
}

// A rolling upgrade must not stall at every node for a VIP that waiting cannot bring up.
func TestLastingOutageIsAVerdict(t *testing.T) {
	self := healthyStatus().Node
	for name, v := range map[string]nodestatus.VIPStatus{
		"no eligible node": {State: nodestatus.GroupUnowned, Obstacles: &nodestatus.Obstacles{Reason: "all are drained"}},
		"held elsewhere":   {State: nodestatus.GroupUnowned, Problem: "p", ProblemCode: nodestatus.CodeHeldElsewhere},
		"failed hook":      {State: nodestatus.GroupBackup, Owner: "n3", StartFailed: true},
		"address in use":   {State: nodestatus.GroupWaiting, Owner: self, Conflict: &nodestatus.TakenStatus{}},
		"outranked":        {State: nodestatus.GroupYielded, Owner: self, Problem: "p", ProblemCode: nodestatus.CodeOutranked},
		"fault of owner":   {State: nodestatus.GroupWaiting, Owner: self, Problem: "p", ProblemCode: nodestatus.CodeQueueTooLong},
	} {
		v.Name = "web"
		st := healthyStatus()
		st.VIPs = []nodestatus.VIPStatus{v}
		if isRecovering(st) {
			t.Errorf("%s: isRecovering() = true, want false", name)
		}
	}
}

func TestWaitForRecoveryIsLimited(t *testing.T) {
	for name, change := range map[string]func(*nodestatus.Status){
		"election": func(s *nodestatus.Status) { s.Leader = "" },
		"outage on another node": func(s *nodestatus.Status) {
			s.VIPs = []nodestatus.VIPStatus{{Name: "web", State: nodestatus.GroupBackup, Epoch: 7, Owner: "n3"}}
		},
	} {
		st := healthyStatus()
		st.LeaseMS = 3000
		change(&st)
		var waiter statusWaiter
		began := time.Now()
		for _, elapsed := range []time.Duration{0, 15 * time.Second, 16 * time.Second} {
			if got, want := waiter.isDone(st, began.Add(elapsed)), elapsed == 16*time.Second; got != want {
				t.Errorf("%s: isDone() after %s = %t, want %t", name, elapsed, got, want)
			}
		}
	}
}

func TestWaitDurationIsOptional(t *testing.T) {
	const invalid = "invalid"
	for line, want := range map[string]string{
		"":                  "0",
		"--wait":            "2m0s",
		"--wait --json":     "2m0s",
		"--wait 10m":        "10m0s",
		"--wait 10m --json": "10m0s",
		"--wait=10m":        "10m0s",
		"--wait 0":          "0",
		"--wait soon":       invalid,
		"--wait 1m 2m":      invalid,
		"10m":               invalid,
	} {
		c := newStatusCommand()
		got := invalid
		if c.ParseFlags(strings.Fields(line)) == nil && c.ValidateArgs(c.Flags().Args()) == nil {
			got = c.Flag("wait").Value.String()
		}
		if got != want {
			t.Errorf("status %s: the timeout is %s, want %s", line, got, want)
		}
	}
}

// Without --wait there must be no reason to wait, because rolling-restart.sh and the Ansible role would then
// stop before the restart that gives the last node its new witness.
func TestStatusWaitFailsWithTwoWitnesses(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.Members[1].WitnessBehind = true
	_, socket := startDaemon(t, f)
	const want = "the nodes use different witnesses, and n2 has yet to switch"
	code, _, stderr := quorate(t, "status", "--wait", "1ns", "--socket", socket)
	if code != exitFailed || !strings.Contains(stderr, want) {
		t.Errorf("status --wait: exit %d, stderr %q; want exit 1 and %q", code, stderr, want)
	}
	if _, stdout, _ := quorate(t, "status", "--json", "--socket", socket); strings.Contains(stdout, `"wait"`) {
		t.Errorf("status --json without --wait has a reason to wait:\n%s", stdout)
	}
}
