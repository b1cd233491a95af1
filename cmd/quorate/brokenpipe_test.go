package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// startWithBrokenPipe starts quorate with a pipe that has no reader as its stdout and stderr.
func startWithBrokenPipe(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	r, w, err := os.Pipe()
	must.Do(t, err)
	defer w.Close()
	must.Do(t, r.Close())
	cmd := exec.CommandContext(t.Context(), must.Get(os.Executable())(t), args...)
	cmd.Env = append(os.Environ(), exampleRoot+"="+dir)
	cmd.Stdout = w
	cmd.Stderr = w
	must.Do(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test has already waited, unless it failed
	return cmd
}

func checkGracefulExit(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		t.Errorf("stopping quorate %s with SIGTERM: %v, want exit 0", cmd.Args[1], err)
	}
}

// TestDaemonSurvivesBrokenPipe also checks that SIGPIPE still kills the daemon's children.
func TestDaemonSurvivesBrokenPipe(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "quorate.yaml")
	must.Do(t, os.WriteFile(file, fmt.Appendf(nil, `election: vrrp
node: n1
socket: %[1]s/s
vips: {web: {addresses: [10.0.0.200/24], vrrp: {id: 51, interval: 100ms}, checks: [pipe]}}
checks: {pipe: {command: [/bin/sh, -c, "sh -c 'kill -PIPE $$'; echo $? >>%[1]s/check"], interval: 100ms, timeout: 10s}}
hooks: {active: [/bin/sh, -c, "sh -c 'kill -PIPE $$'; echo $? >>%[1]s/hook"]}
`, dir), 0o600))
	cmd := startWithBrokenPipe(t, dir, "run", "--config", file)
	for _, child := range []string{"check", "hook"} {
		var codes []string
		eventually.True(t, "the daemon runs the "+child, 0, func() bool {
			text, _ := os.ReadFile(filepath.Join(dir, child)) // missing until the child has run
			codes = strings.Fields(string(text))
			return len(codes) > 0
		})
		if codes[0] != "141" {
			t.Errorf("exit code of a process of the %s after SIGPIPE = %s, want 141", child, codes[0])
		}
	}
	checkGracefulExit(t, cmd)
}

func TestWitnessSurvivesBrokenPipe(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	cmd := startWithBrokenPipe(t, dir, "witness", "--dir", dir, "--address", "10.0.0.1")
	eventually.True(t, "the witness responds", 0, func() bool {
		code, _, _ := quorate(t, "witness", "list", "--dir", dir)
		return code == exitOK
	})
	checkGracefulExit(t, cmd)
}

// TestEventsEndsAtBrokenPipe checks that `quorate events | head` ends like any other filter.
func TestEventsEndsAtBrokenPipe(t *testing.T) {
	dir, socket := startDaemon(t, &fakeAgent{state: healthyStatus(), Admin: &fakeAdmin{}})
	cmd := startWithBrokenPipe(t, dir, "events", "--socket", socket)
	err := cmd.Wait()
	if cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE {
		t.Errorf("events without a reader ended with %v, want SIGPIPE", err)
	}
}
