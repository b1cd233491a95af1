package subprocess

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// zombie starts a command that exits with status 3, and waits for the exit without reaping it.
func zombie(t *testing.T, start func(*exec.Cmd) error, newGroup bool) *exec.Cmd {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", "exit 3")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: newGroup}
	must.Do(t, start(cmd))
	waitForExit(t.Context(), cmd.Process.Pid, false)
	return cmd
}

func wantExitStatus3(t *testing.T, subject string, err error) {
	t.Helper()
	if fmt.Sprint(err) != "exit status 3" {
		t.Errorf("waiting for %s = %v, want exit status 3", subject, err)
	}
}

func TestReapSparesStartingCommand(t *testing.T) {
	s := childSet{pids: map[*exec.Cmd]int{}}
	cmd := zombie(t, (*exec.Cmd).Start, true)
	s.set(cmd, 0) // as if Start had not returned yet
	if s.reapOthers([]int{cmd.Process.Pid}) {
		t.Error("reapOthers() while a command is starting = true, want false")
	}
	wantExitStatus3(t, "the command", s.wait(cmd))
	if err := s.start(exec.Command("/nonexistent")); err == nil || !s.reapOthers(nil) {
		t.Errorf("start(missing program) = %v and left %v, want an error and an empty set", err, s.pids)
	}
}

// TestReapOrphans runs itself again as process 1 of a new PID namespace.
func TestReapOrphans(t *testing.T) {
	if os.Getpid() != 1 {
		unshare := []string{"--pid", "--fork", "--mount-proc", "--kill-child"}
		if err := exec.Command("unshare", append(unshare, "true")...).Run(); err != nil {
			t.Skipf("this test creates a PID namespace, which needs root and unshare: %v", err)
		}
		self := append(unshare, os.Args[0], "-test.run=^TestReapOrphans$")
		if out, err := exec.Command("unshare", self...).CombinedOutput(); err != nil {
			t.Errorf("as process 1, the test failed with %v:\n%s", err, out)
		}
		return
	}
	go ReapOrphans(t.Context())
	program := zombie(t, children.start, true)
	library := zombie(t, (*exec.Cmd).Start, false)
	for _, script := range []string{"sleep 100 & echo $!", "setsid sleep 0.05 >&- 2>&- & echo $!"} {
		out := must.Get(Run(t.Context(), Job{Argv: sh(script), KillOrphans: true}))(t)
		orphan := must.Get(strconv.Atoi(strings.TrimSpace(out)))(t)
		isGone := func() bool { return unix.Kill(orphan, 0) != nil }
		eventually.True(t, "the orphan of `"+script+"` is reaped", time.Second, isGone)
	}
	wantExitStatus3(t, "a program of Run", children.wait(program))
	wantExitStatus3(t, "a command of os/exec", library.Wait())
	for range 30 {
		_, err := Run(t.Context(), Job{Argv: sh("true & exit 3")})
		wantExitStatus3(t, "a program that leaves an orphan", err)
	}
}
