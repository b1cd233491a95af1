package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A singleNode is a real daemon that forms a cluster of one.
type singleNode struct {
	t         *testing.T
	dir, file string
	daemon    *daemonProcess
}

func startSingleNode(t *testing.T, more string) *singleNode {
	enterNetns(t)
	n := &singleNode{t: t, dir: t.TempDir()}
	n.file = configure(t, n.dir, more)
	n.edit(", 10.0.0.2:7950, 10.0.0.3:7950", "")
	n.start()
	return n
}

func (n *singleNode) edit(old, replacement string) {
	text := string(must.Get(os.ReadFile(n.file))(n.t))
	must.Do(n.t, os.WriteFile(n.file, []byte(strings.Replace(text, old, replacement, 1)), 0o600))
}

func (n *singleNode) start() {
	must.Do(n.t, os.RemoveAll(filepath.Join(n.dir, "notify")))
	n.daemon = startProcess(n.t, n.dir, n.file)
	n.daemon.waitForNotify("READY=1")
	n.await(`"open": true`, "status", "--json")
}

// run runs a command against the daemon and returns its output.
func (n *singleNode) run(args ...string) string {
	_, stdout, stderr := quorate(n.t, append(args, "--socket", n.dir+"/s")...)
	return stdout + stderr
}

// await repeats a command until its output contains want.
func (n *singleNode) await(want string, args ...string) {
	n.t.Helper()
	eventually.True(n.t, args[0]+" prints "+want, 0, func() bool { return strings.Contains(n.run(args...), want) })
}

// check runs `quorate check`, which must succeed and print want.
func (n *singleNode) check(want string) {
	n.t.Helper()
	var code int
	var stdout, stderr string
	eventually.RetryStalled(n.t, checkDaemonTimeout, func() bool {
		code, stdout, stderr = quorate(n.t, "check", n.file)
		return strings.Contains(stdout, want)
	})
	if code != exitOK || !strings.Contains(stdout, want) {
		n.t.Errorf("check: exit %d, want 0 and %q in:\n%s%s", code, want, stdout, stderr)
	}
}

// TestUnappliedEdit checks that an edit followed by a restart is reported until it is applied, and
// that applying another file is not.
func TestUnappliedEdit(t *testing.T) {
	n := startSingleNode(t, "")
	n.daemon.stop()
	n.edit("10.0.0.200/24", "10.0.0.201/24")
	n.check("have changed since the file last agreed with the cluster")
	n.start()
	n.await(`"id": "not-applied"`, "status", "--json")
	n.check("differ from the cluster configuration and are not active")

	n.await("revision 1 → 2", "apply", n.file)
	other := filepath.Join(n.dir, "other.yaml")
	must.Do(t, os.WriteFile(other, []byte("vips: {web: {addresses: [10.0.0.202/24]}}"), 0o600))
	n.await("revision 2 → 3", "apply", other)
	n.daemon.reload()
	if status := daemonStatus(t, n.dir+"/s"); strings.Contains(status, "unapplied_file") {
		t.Errorf("status reports unapplied_file after another file was applied, want no such field:\n%s", status)
	}
	n.check("note: the cluster uses vips, checks and hooks that were applied from another file")
	n.daemon.stop()
}

// TestActiveHookFailure checks that a failing active hook shows in the status and the events until
// a retry succeeds.
func TestActiveHookFailure(t *testing.T) {
	fixed := filepath.Join(t.TempDir(), "fixed")
	n := startSingleNode(t, "hooks: {active: [/bin/sh, -c, test -e "+fixed+"], retries: 100}\n")
	n.await("web: the active hook failed on n1: /bin/sh: exit status 1", "status")
	n.await("hook failed on n1", "events")
	must.Do(t, os.WriteFile(fixed, nil, 0o600))
	n.await("hook succeeded on n1", "events")
	if status := daemonStatus(t, n.dir+"/s"); strings.Contains(status, "hook_failed") {
		t.Errorf("status still reports hook_failed after the hook succeeded:\n%s", status)
	}
	n.daemon.stop()
}
