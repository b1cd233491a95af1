package scenarios

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/filedamage"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestRestartWarningIsTrue damages each entry of a running node's data_dir in each way, and compares what
// the status predicts with a real restart. It then follows the advice, if that is to repair a file.
func TestRestartWarningIsTrue(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	var entries []os.DirEntry
	t.Run("list", func(t *testing.T) {
		n := startPairWithAllFiles(t)
		entries = must.Get(os.ReadDir(n.Data))(t)
	})
	for _, entry := range entries {
		for kind, damage := range filedamage.All {
			t.Run(entry.Name()+"/"+kind, func(t *testing.T) {
				t.Parallel()
				n := startPairWithAllFiles(t)
				path := filepath.Join(n.Data, entry.Name())
				if _, err := os.Stat(path); err != nil {
					t.Skipf("this node has not written the file: %v", err)
				}
				must.Do(t, damage(path))
				stop := func() { _ = n.Process().Stop(eventually.Slack) } // the damage can also make the shutdown fail
				if entry.Name() == "witnessed" {
					// The handover in a clean stop adds a log entry. If the witness reports that entry in time,
					// the daemon writes this file again, and so repairs it by chance.
					stop = func() { must.Do(t, n.Process().Kill()) }
				}
				compareWarningWithRestart(t, n, stop)
				if entry.Name() == "raft.db" && kind == "emptied" {
					// bbolt has mapped the file into memory, so checkNoPanic must not see the log.
					must.Do(t, os.Truncate(n.Process().Log, 0))
				}
			})
		}
	}
}

// startPairWithAllFiles starts a pair with the features that add files to data_dir, and returns the owner.
func startPairWithAllFiles(t *testing.T) *lab.Node {
	c := newCluster(t, lab.ClusterOptions{
		Lease: time.Second, SecondNetwork: true, WithoutVRRP: true, ProbeInterval: slowProbes,
		ExtraGroupKeys: "hooks: {before_active: [/bin/true], backup: [/bin/true]}",
	})
	startSharedWitness(t, c, c.Options().Binary)
	must.Do(t, c.Nodes[0].Start())
	must.Do(t, c.Nodes[1].Start())
	waitForThreeVotes(t, c.Nodes[0], c.Nodes[1])
	mustCLI(t, c, c.Nodes[0], "status", "--wait")
	return c.Node(fullStatus(t, c.Nodes[0]).VIPs[0].Owner)
}

func compareWarningWithRestart(t *testing.T, n *lab.Node, stop func()) {
	before, isRunning := awaitRestartCheck(t, n)
	if !isRunning {
		t.Log("the daemon has exited, and so cannot warn")
		return
	}
	warning := before.RestartProblem
	stop()
	isBack := comesBack(t, n, before.Instance)
	t.Logf("comes back: %t; warning: %+v", isBack, warning)
	if predicted := warning == nil || warning.LosesState; isBack != predicted {
		t.Fatalf("%s came back: %t, want %t after the warning %+v", n.Name, isBack, predicted, warning)
	}
	if warning == nil {
		return
	}
	repair := repairCommand(warning.Repair)
	if repair == "" {
		if !strings.Contains(warning.Detail, "raft.db") {
			t.Errorf("the advice for %q is %q, want a repair that keeps the node's data", warning.Detail, warning.Repair)
		}
		return
	}
	_ = n.Process().Kill() // it has exited, unless it runs as another instance
	must.Do(t, exec.Command("sh", "-c", repair).Run())
	if !comesBack(t, n, before.Instance) {
		t.Errorf("%s did not come back after the advised repair %q", n.Name, repair)
	}
}

var repairPattern = regexp.MustCompile("^run `(.*)`$|^(?:delete|rename) ([^,]*)")

// repairCommand returns the shell command for an advice, or "" if it is not about a single file.
func repairCommand(advice string) string {
	m := repairPattern.FindStringSubmatch(advice)
	switch {
	case m == nil:
		return ""
	case m[1] != "":
		return m[1]
	}
	return "rm " + m[2]
}

// awaitRestartCheck returns the status of n once the daemon has examined its files, or false if it exits.
func awaitRestartCheck(t *testing.T, n *lab.Node) (s nodestatus.Status, isRunning bool) {
	for range 4 { // each request causes an examination
		time.Sleep(600 * time.Millisecond)
		s = nodestatus.Status{}
		if err := lab.GetJSON(t.Context(), n.Socket, "/v1/status", &s); err != nil {
			_ = n.Process().Wait(maxStall) // the exit status does not matter
			if n.Process().Running() {
				t.Fatal(err)
			}
			return s, false
		}
	}
	return s, true
}

// comesBack starts n, and reports whether it becomes ready as the given instance.
func comesBack(t *testing.T, n *lab.Node, instance string) (isBack bool) {
	must.Do(t, n.Start())
	waitUntil(t, n.Name+" is ready, is another instance, or has exited", eventually.Slack, func() bool {
		var s nodestatus.Status
		if err := lab.GetJSON(t.Context(), n.Socket, "/v1/status", &s); err != nil {
			return !n.Process().Running()
		}
		isBack = s.Instance == instance && s.Ready
		return isBack || s.Instance != instance
	})
	return isBack
}
