package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestStatusWaitsForVerdict checks that status --wait does not tell the user to check again if the
// node has just started, and that a timeout in that state is not an error.
func TestStatusWaitsForVerdict(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.Starting = true
	f.state.Problems = []string{"a problem that resolves itself"}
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
		},
	}
	f.mu.Unlock()
	code, stdout, stderr = quorate(t, "status", "--wait", "3m", "--socket", socket)
	if code != exitOK || !strings.HasPrefix(stdout, "OK") {
		t.Errorf("status --wait until startup is complete: exit %d, want exit 0 and the headline OK; output:\n%s%s",
			code, stdout, stderr)
	}
}

// With a long lease, the voters of a new cluster are ready well before its groups have an owner.
func TestStatusWaitsForFirstOwner(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.VIPs = []nodestatus.VIPStatus{{Name: "web", State: nodestatus.GroupUnowned, New: true}}
	f.next = []func(*nodestatus.Status){
		func(*nodestatus.Status) {},
		func(s *nodestatus.Status) { s.VIPs = healthyStatus().VIPs },
	}
	_, socket := startDaemon(t, f)
	code, stdout, stderr := quorate(t, "status", "--wait", "3m", "--socket", socket)
	if code != exitOK || !strings.HasPrefix(stdout, "OK") {
		t.Errorf("status --wait while a group is new: exit %d, want exit 0 and the headline OK; output:\n%s%s",
			code, stdout, stderr)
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
