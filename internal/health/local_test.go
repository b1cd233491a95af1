package health

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

func command(script string) fsm.Check {
	return fsm.Check{Name: "mine", Command: &fsm.CommandCheck{Argv: []string{"/bin/sh", "-c", script}}}
}

func TestCommand(t *testing.T) {
	expectRun(t, command(`[ "$QUORATE_CHECK,$QUORATE_NODE,$QUORATE_GROUP" = "mine,n1,web db" ]`), longTimeout, "")
	expectRun(t, command("echo no disk; echo at all >&2; exit 3"), longTimeout,
		"exit status 3; it printed last: no disk at all")
	expectRun(t, command("exit 1"), longTimeout, "exit status 1")
	expectRun(t, command("echo begun; sleep 1000"), 300*time.Millisecond, "it was still running and was killed")
	expectRun(t, command("sleep 1000 & exit 0"), longTimeout, "") // a child that keeps the output open
	expectRun(t, command("yes | head -c 4M; exit 1"), longTimeout, "y y y")
	expectRun(t, fsm.Check{Command: &fsm.CommandCheck{Argv: []string{"/nowhere/check"}}}, longTimeout,
		"does not exist on this node; install it")
	expectRun(t, fsm.Check{Command: &fsm.CommandCheck{Argv: []string{"/bin/true"}, User: "quorate-nobody"}}, longTimeout,
		"create the user on this node")
	plain := filepath.Join(t.TempDir(), "check")
	must.Do(t, os.WriteFile(plain, []byte("#!/bin/sh\n"), 0o600))
	expectRun(t, fsm.Check{Command: &fsm.CommandCheck{Argv: []string{plain}}}, longTimeout, "chmod +x")
}

// TestKeepChildren checks that a background process outlives the command, and can still write to
// the output that it inherited.
func TestKeepChildren(t *testing.T) {
	dir := t.TempDir()
	resume := filepath.Join(dir, "resume")
	done := filepath.Join(dir, "done")
	// The child also stops waiting when the test removes the directory.
	wait := fmt.Sprintf("while [ -d %s ] && [ ! -e %s ]; do sleep 0.01; done", dir, resume)
	check := command(fmt.Sprintf("(%s; head -c 1M /dev/zero && touch %s) &", wait, done))
	check.Command.KeepChildren = true
	expectRun(t, check, longTimeout, "")
	must.Do(t, os.WriteFile(resume, nil, 0o600))
	eventually.True(t, "the background process of a command with keep_children writes its output", 0, func() bool {
		_, err := os.Stat(done)
		return err == nil
	})
}

// TestProcess covers a running process with the exact name, a zombie, and a process that is gone.
func TestProcess(t *testing.T) {
	name := fmt.Sprintf("q%d-test-with-a-long-name", os.Getpid()) // unique on this machine
	sleep := must.Get(exec.LookPath("sleep"))(t)
	program := filepath.Join(t.TempDir(), name)
	must.Do(t, copyFile(program, sleep))
	probe := buildProbe(spec{check: fsm.Check{Process: name}}, "n1")
	if err := probe(t.Context()); err == nil || !strings.Contains(err.Error(), "no process named "+name) {
		t.Errorf("process check before the process starts = %v, want a \"no process named\" error", err)
	}
	run := exec.Command(program, "1000")
	must.Do(t, run.Start())
	defer func() {
		_ = run.Process.Kill()
		_ = run.Wait()
	}()
	// Start can return before the kernel has set the name and the arguments of the process.
	eventually.True(t, "the process check finds the started process", 0, func() bool { return probe(t.Context()) == nil })
	if err := probe(t.Context()); err != nil {
		t.Errorf("process check with the cached PID = %v, want nil", err)
	}
	expectRun(t, fsm.Check{Process: name[:15]}, longTimeout, "") // the name that ps shows
	expectRun(t, fsm.Check{Process: name[:14]}, longTimeout, "no process named")
	must.Do(t, run.Process.Kill())
	must.Do(t, unix.Waitid(unix.P_PID, run.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil))
	if err := probe(t.Context()); err == nil {
		t.Error("process check passes for a zombie, want a failure")
	}
	_ = run.Wait()
	if err := probe(t.Context()); err == nil {
		t.Error("process check passes after the process was reaped, want a failure")
	}
}

func copyFile(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	return out.Close()
}

// TestProcessEntries covers the kinds of entries that /proc may contain.
func TestProcessEntries(t *testing.T) {
	proc := t.TempDir()
	write := func(pid int, stat, cmdline string) {
		dir := filepath.Join(proc, strconv.Itoa(pid))
		must.Do(t, os.Mkdir(dir, 0o755))
		for name, text := range map[string]string{"stat": stat, "cmdline": cmdline} {
			must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		}
	}
	write(1, "1 (a) b) c) S 0", "/usr/bin/named-otherwise\x00-x\x00")
	write(2, "2 (zombie) Z 1", "")
	write(3, "3 (kworker/0:1) I 2", "")
	write(4, "4 (a-script-with-a) S 1", "/bin/sh\x00/opt/a-script-with-a-name\x00")
	write(5, "5 (broken", "")
	write(6, "6 (short)", "")
	write(7, "", "")
	must.Do(t, os.Mkdir(filepath.Join(proc, "irq"), 0o755))
	for name, want := range map[string]bool{
		"a) b) c": true, "named-otherwise": true, "zombie": false, "kworker/0:1": true, "a-script-with-a-name": true,
		"a-script-with-a-game": false, "sh": true, "broken": false, "short": false, "irq": false, "x": false,
	} {
		if err := processProbe(proc, name)(t.Context()); (err == nil) != want {
			t.Errorf("process check for %q = %v, want found = %t", name, err, want)
		}
	}
	if err := processProbe(filepath.Join(proc, "none"), "x")(t.Context()); err == nil {
		t.Error("process check passes without a /proc directory, want a failure")
	}
}

func TestFile(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		p := filepath.Join(dir, name)
		must.Do(t, os.WriteFile(p, b, 0o600))
		return p
	}
	good := write("good", []byte("42\n"))
	long := write("long", append(bytes.Repeat([]byte("x"), maxReadBytes), "needle"...))
	pipe := filepath.Join(dir, "pipe")
	must.Do(t, unix.Mkfifo(pipe, 0o600))
	for name, c := range map[string]struct {
		check fsm.FileCheck
		want  string
	}{
		"exists":         {fsm.FileCheck{Path: good}, ""},
		"match":          {fsm.FileCheck{Path: good, Match: `^\d+\n$`}, ""},
		"no match":       {fsm.FileCheck{Path: good, Match: "^0"}, `does not match "^0"`},
		"missing":        {fsm.FileCheck{Path: dir + "/none"}, "no such file"},
		"past the limit": {fsm.FileCheck{Path: long, Match: "needle"}, "read 65536 bytes"},
		"pipe":           {fsm.FileCheck{Path: pipe}, "is a pipe, not a regular file"},
		"directory":      {fsm.FileCheck{Path: dir}, "is a directory"},
		"device":         {fsm.FileCheck{Path: "/dev/zero"}, "is a character device"},
		"procfs":         {fsm.FileCheck{Path: "/proc/self/stat", Match: "^[0-9]"}, ""},
		"bad pattern":    {fsm.FileCheck{Path: good, Match: "["}, `match "["`},
	} {
		t.Run(name, func(t *testing.T) { expectRun(t, fsm.Check{File: &c.check}, longTimeout, c.want) })
	}
}

// TestSystemd uses a fake systemctl that prints the state of the unit.
func TestSystemd(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	expectRun(t, fsm.Check{Systemd: "nginx.service"}, longTimeout, "not in the daemon's PATH")
	const fake = `#!/bin/sh
[ "$1 $2" = 'is-active --' ] || exit 9
case $3 in up.service) echo active;; slow.service) while :; do :; done;; *) echo inactive; exit 3;; esac
`
	must.Do(t, os.WriteFile(filepath.Join(bin, "systemctl"), []byte(fake), 0o700))
	expectRun(t, fsm.Check{Systemd: "up.service"}, longTimeout, "")
	expectRun(t, fsm.Check{Systemd: "nginx.service"}, longTimeout, "unit nginx.service: inactive")
	expectRun(t, fsm.Check{Systemd: "slow.service"}, shortTimeout, "it was still running and was killed")
}

func TestCheckWithoutKind(t *testing.T) {
	expectRun(t, fsm.Check{Name: "new"}, longTimeout, "upgrade it")
}

// TestFileCheckEndToEnd runs a Checker on a real file and checks the reports that the daemon would
// receive.
func TestFileCheckEndToEnd(t *testing.T) {
	type report struct {
		pass bool
		why  string
	}
	reports := make(chan report, 16)
	c := New(Options{
		Node: "n1",
		Log:  slog.New(slog.DiscardHandler),
		Report: func(r core.CheckResult) {
			if r.Pass == (r.LastRun == core.RunPassed) { // omit a run that has not changed the result yet
				reports <- report{r.Pass, r.Reason}
			}
		},
	})
	path := filepath.Join(t.TempDir(), "flag")
	c.Update(fsm.Document{
		Checks: []fsm.Check{
			{
				Name:     "flag",
				File:     &fsm.FileCheck{Path: path},
				Interval: 100 * time.Millisecond,
				Timeout:  10 * time.Second,
				Rise:     1,
				Fall:     2,
			},
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	if r := <-reports; r.pass || !strings.Contains(r.why, "no such file") {
		t.Errorf("report before the file exists = %+v, want a failure with \"no such file\"", r)
	}
	must.Do(t, os.WriteFile(path, nil, 0o600))
	r := <-reports
	for !r.pass { // a second run may have failed before the file was created
		r = <-reports
	}
	if r.why != "" {
		t.Errorf("report after creating the file = %+v, want a pass without a reason", r)
	}
	must.Do(t, os.Remove(path))
	if r := <-reports; r.pass {
		t.Errorf("report after removing the file = %+v, want a failure", r)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("Run() = %v after cancellation, want nil", err)
	}
}

func TestOutputIsSeparateFromReason(t *testing.T) {
	err := fmt.Errorf("%w (timeout 1s)", programError("hunter2\n", errors.New("killed")))
	want := nodestatus.Failure{Text: "killed (timeout 1s)", Output: "hunter2"}
	if got := describeFailure(err); got != want {
		t.Errorf("describeFailure() = %#v, want %#v", got, want)
	}
}
