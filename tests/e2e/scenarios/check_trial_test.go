package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestMistypedHealthCheck applies a health check that fails on every node to a group with
// when_all_fail: release. Only --yes may take the group down, and a dry run must run no program.
func TestMistypedHealthCheck(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval:  slowProbes,
		Lease:          time.Second,
		ExtraGroupKeys: "checks: [app]\nwhen_all_fail: release\n",
		Checks:         "checks:\n  app: {command: [/bin/true], interval: 200ms, timeout: 5s}\n",
	})
	n1 := c.Nodes[0]
	awaitOpen := func(want bool) {
		t.Helper()
		waitUntil(t, fmt.Sprintf("the status of %s has open = %t", lab.Group, want), eventually.Slack, func() bool {
			v, _ := status(t, n1).Group()
			return v.Open == want
		})
	}
	file := filepath.Join(dir, "vips.yaml")
	mark := filepath.Join(dir, "ran")
	current := expectCLI(t, c, n1, 0, nil, "history", "1")
	mistyped := strings.Replace(current, "/bin/true", "/bin/sh, -c, 'touch "+mark+"; exit 3'", 1)
	must.Do(t, os.WriteFile(file, []byte(mistyped), 0o600))

	expectCLI(t, c, n1, 0, []string{"would create revision 2"}, "diff", file)
	expectCLI(t, c, n1, 0, []string{"would create revision 2"}, "apply", "--dry-run", file)
	if _, err := os.Stat(mark); err == nil {
		t.Error("quorate diff or apply --dry-run has run the new health check, want no run")
	}

	refusal := []string{"would take down " + lab.Group, "--yes"}
	for _, n := range c.Nodes {
		refusal = append(refusal, "check app fails on "+n.Name+": exit status 3")
	}
	awaitOpen(true)
	expectCLI(t, c, n1, 1, refusal, "apply", file)
	expectCLI(t, c, n1, 0, []string{"WARNING: this change takes down", "revision 1 → 2"}, "apply", "--yes", file)
	awaitOpen(false)
	expectCLI(t, c, n1, 0, []string{"revision 2 → 3"}, "rollback", "1")
	awaitOpen(true)
	expectCLI(t, c, n1, 1, refusal, "rollback", "2")
}

// TestSameFileOnTwoNodesAtOnce applies one file on two nodes, as configuration management does. The trial
// of its slow health check makes the commands overlap, which must not count as a conflict.
func TestSameFileOnTwoNodesAtOnce(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval:  slowProbes,
		ExtraGroupKeys: "checks: [app]\nwhen_all_fail: release\n",
		Checks:         "checks:\n  app: {command: [/bin/true], interval: 200ms, timeout: 5s}\n",
	})
	file := filepath.Join(t.TempDir(), "vips.yaml")
	current := expectCLI(t, c, c.Nodes[0], 0, nil, "history", "1")
	must.Do(t, os.WriteFile(file, []byte(strings.Replace(current, "/bin/true", "/bin/sleep, '1'", 1)), 0o600))

	var applies sync.WaitGroup
	for _, n := range c.Nodes[:2] {
		applies.Go(func() {
			if _, err := lab.RunCLI(t.Context(), c.Options().Binary, "apply", file, "--socket", n.Socket); err != nil {
				t.Errorf("quorate apply on %s: %v, want success", n.Name, err)
			}
		})
	}
	applies.Wait()
	expectCLI(t, c, c.Nodes[0], 0, []string{"no changes", "revision 2"}, "apply", file)
}
