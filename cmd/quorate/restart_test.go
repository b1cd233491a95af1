package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/filedamage"
	"github.com/quorate/quorate/tests/testutil/must"
)

// awaitNoRestartProblem waits until the daemon says that it would start again.
func (n *singleNode) awaitNoRestartProblem() {
	n.t.Helper()
	eventually.True(n.t, "status has no restart_problem", 0, func() bool {
		return !strings.Contains(n.run("status", "--json"), "restart_problem")
	})
}

func TestStatusWarnsOfFilesThatCannotStart(t *testing.T) {
	n := startSingleNode(t, "")
	otherKey := filepath.Join(n.dir, "other.key")
	quorate(t, "keygen", "--out", otherKey)
	original := must.Get(os.ReadFile(n.file))(t)
	for _, tc := range []struct{ old, replacement, want string }{
		{"peers:", "pears:", "its configuration file is invalid"},
		{"cluster: ", "cluster: other-", "names another cluster"},
		{"key_file: ", "key_file: " + otherKey + " #", "its key or TLS files cannot be used"},
		{"data_dir: ", "data_dir: /nowhere", "names a data_dir without its data"},
	} {
		n.edit(tc.old, tc.replacement)
		n.await(tc.want, "status", "--json")
		n.await("would not come back after a restart", "status", "--wait", "1ms")
		if status := n.run("status", "--json"); strings.Contains(status, `"wait": "n1 would not`) {
			t.Errorf("with %q, the field wait names the fault without --wait:\n%s", tc.replacement, status)
		}
		must.Do(t, os.WriteFile(n.file, original, 0o600))
		n.awaitNoRestartProblem()
	}

	instance := must.Get(filepath.Glob(filepath.Join(n.dir, "*", "instance")))(t)
	id := must.Get(os.ReadFile(instance[0]))(t)
	must.Do(t, os.Remove(instance[0]))
	n.await("files in its data_dir were deleted or replaced", "status")
	n.await("run `echo ", "status")
	must.Do(t, os.WriteFile(instance[0], id, 0o600))
	n.awaitNoRestartProblem()

	must.Do(t, filedamage.All["copied"](filepath.Join(filepath.Dir(instance[0]), "raft.db")))
	n.await("n1 would lose votes or log entries in a restart", "status")
	n.await("run `quorate snapshot save` before the daemon stops", "status")
	n.daemon.stop()
}

func TestStrictFIPSModeIsRefused(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := configure(t, dir, "")
	for _, args := range [][]string{{"check", file}, {"run", "--config", file}} {
		cmd := exec.Command(must.Get(os.Executable())(t), args...)
		cmd.Env = append(os.Environ(), exampleRoot+"="+dir, "GODEBUG=fips140=only")
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "set GODEBUG=fips140=on") {
			t.Errorf("%s with fips140=only = %v, want a failure that names the mode:\n%s", args[0], err, out)
		}
	}
}
