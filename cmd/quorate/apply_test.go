package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

const confirmationPrompt = "Type yes to continue"

// runOnTerminal runs a command on a terminal on which answer is typed, and returns what it shows.
func runOnTerminal(t *testing.T, answer string, args ...string) (string, error) {
	t.Helper()
	master, slave := openTerminal(t)
	defer master.Close()
	must.Get(master.WriteString(answer + "\n"))(t)
	root := newRootCommand()
	root.SetArgs(args)
	root.SetIn(slave)
	root.SetOut(slave)
	root.SetErr(slave)
	err := root.ExecuteContext(t.Context())
	must.Do(t, slave.Close())
	output, _ := io.ReadAll(master) // a closed terminal returns EIO instead of EOF
	return strings.ReplaceAll(string(output), "\r", ""), err
}

func TestApplyAsksBeforeUndoing(t *testing.T) {
	for name, tc := range map[string]struct {
		undone []string
		flag   string
		asks   bool
	}{
		"stale file":            {[]string{"checks.app.fall"}, "--yes=false", true},
		"stale file with --yes": {[]string{"checks.app.fall"}, "--yes", false},
		"current file":          {nil, "--yes=false", false},
	} {
		t.Run(name, func(t *testing.T) {
			a := &fakeAdmin{applied: appliedChange}
			a.applied.RemovedVIPs = nil
			a.applied.Undone = tc.undone
			dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
			writeFiles(t, dir)
			output, err := runOnTerminal(t, "no", "apply", filepath.Join(dir, "f.yaml"), tc.flag, "--socket", socket)
			preview, _, asked := strings.Cut(output, confirmationPrompt)
			if asked != tc.asks || (err != nil) != tc.asks {
				t.Fatalf("apply = %v, and printed:\n%s\nwant a prompt and an error = %t", err, output, tc.asks)
			}
			if asked && !strings.Contains(preview, tc.undone[0]) {
				t.Errorf("apply printed:\n%s\nwant %s before the prompt", output, tc.undone[0])
			}
		})
	}
}

// TestDiffPrecedesPrompt checks that apply and rollback show a change once, before they prompt.
func TestDiffPrecedesPrompt(t *testing.T) {
	a := &fakeAdmin{applied: appliedChange}
	a.applied.RemovedVIPs = []string{"10.0.0.200"}
	a.applied.Warnings = []string{"checks.web: is not used"}
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
	writeFiles(t, dir)
	for command, arg := range map[string]string{"apply": filepath.Join(dir, "f.yaml"), "rollback": "1"} {
		t.Run(command, func(t *testing.T) {
			output, err := runOnTerminal(t, "yes", command, arg, "--socket", socket)
			must.Do(t, err)
			before, after, _ := strings.Cut(output, confirmationPrompt)
			for _, want := range []string{a.applied.Diff, a.applied.Warnings[0]} {
				if !strings.Contains(before, want) {
					t.Errorf("%s printed:\n%s\nwant this before the prompt:\n%s", command, output, want)
				}
			}
			if !strings.Contains(after, "revision") || strings.Contains(after, a.applied.Diff) {
				t.Errorf("%s printed %q after the prompt, want the new revision without the diff", command, after)
			}
		})
	}
}
