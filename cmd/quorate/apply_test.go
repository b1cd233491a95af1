package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestDiffPrecedesPrompt checks that apply and rollback show a change once, before they prompt.
func TestDiffPrecedesPrompt(t *testing.T) {
	a := &fakeAdmin{applied: appliedChange}
	a.applied.RemovedVIPs = []string{"10.0.0.200"}
	a.applied.Warnings = []string{"checks.web: is not used"}
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: a})
	writeFiles(t, dir)
	for command, arg := range map[string]string{"apply": filepath.Join(dir, "f.yaml"), "rollback": "1"} {
		t.Run(command, func(t *testing.T) {
			master, slave := openTerminal(t)
			defer master.Close()
			must.Get(master.WriteString("yes\n"))(t)
			root := newRootCommand()
			root.SetArgs([]string{command, arg, "--socket", socket})
			root.SetIn(slave)
			root.SetOut(slave)
			root.SetErr(slave)
			must.Do(t, root.ExecuteContext(t.Context()))
			must.Do(t, slave.Close())
			output, _ := io.ReadAll(master) // a closed terminal returns EIO instead of EOF

			before, after, _ := strings.Cut(strings.ReplaceAll(string(output), "\r", ""), "Type yes to continue")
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
