package subprocess

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

func sh(script string) []string { return []string{"/bin/sh", "-c", script} }

func script(t *testing.T, mode os.FileMode, text string) string {
	t.Helper()
	p := filepath.Join(t.TempDir(), "script")
	must.Do(t, os.WriteFile(p, []byte(text), mode))
	return p
}

func TestRunReportsExitStatus(t *testing.T) {
	out, err := Run(t.Context(), Job{Argv: sh("cat; echo here; echo there >&2"), Stdin: []byte("said\n")})
	if err != nil || out != "said\nhere\nthere\n" {
		t.Errorf("Run(successful program) = %q, %v; want its stdin, stdout and stderr lines and no error", out, err)
	}
	out, err = Run(t.Context(), Job{Argv: sh("echo no disk; exit 3")})
	if err == nil || err.Error() != "exit status 3" || out != "no disk\n" {
		t.Errorf("Run(program that exits with 3) = %q, %v; want %q, exit status 3", out, err, "no disk\n")
	}
	if _, err = Run(t.Context(), Job{Argv: sh("kill -9 $$")}); err == nil || err.Error() != "signal: killed" {
		t.Errorf("Run(program that dies of SIGKILL) error = %v, want \"signal: killed\"", err)
	}
}

// TestStartErrors checks that the error for a program that cannot be started includes advice.
func TestStartErrors(t *testing.T) {
	for name, c := range map[string]struct {
		job  Job
		want string
	}{
		"no program":          {Job{}, "no program is configured"},
		"missing":             {Job{Argv: []string{"/nowhere/to/be/found"}}, "does not exist on this node; install it"},
		"missing in PATH":     {Job{Argv: []string{"quorate-no-such-program"}}, "not in the daemon's PATH"},
		"not executable":      {Job{Argv: []string{script(t, 0o644, "#!/bin/sh\n")}}, "chmod +x"},
		"a directory":         {Job{Argv: []string{t.TempDir()}}, "cannot be executed"},
		"missing interpreter": {Job{Argv: []string{script(t, 0o755, "#!/nowhere/python\n")}}, "interpreter"},
		"empty file":          {Job{Argv: []string{script(t, 0o755, "")}}, "nor a script"},
		"foreign binary":      {Job{Argv: []string{script(t, 0o755, "\x7fELF\x00\n")}}, "nor a script"},
		"plain file":          {Job{Argv: []string{script(t, 0o644, "exit 0\n")}}, "chmod +x"},
		"unknown user":        {Job{Argv: sh("true"), User: "quorate-nobody"}, `user "quorate-nobody"`},
		"unknown UID":         {Job{Argv: sh("true"), User: "3999999999"}, `user "3999999999"`},
		"NUL in an argument":  {Job{Argv: []string{"/bin/true", "a\x00b"}}, "invalid argument"},
		"UID out of range":    {Job{Argv: sh("true"), User: "99999999999999"}, "create the user on this node"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Run(t.Context(), c.job)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("Run(%q) error = %v, want one containing %q", c.job.Argv, err, c.want)
			}
			if strings.ContainsRune(err.Error(), '\n') {
				t.Errorf("Run(%q) error = %q, want a single line", c.job.Argv, err)
			}
		})
	}
}

func TestScriptWithoutInterpreter(t *testing.T) {
	for _, head := range []string{"", "\n#!/bin/bash\n", "#!\n", "\ufeff#!/bin/sh\n"} {
		program := script(t, 0o755, head+`read -r line; echo "$1 $line $KEY"; exit 3`)
		job := Job{Argv: []string{program, "a b"}, Stdin: []byte("input\n"), Env: []string{"KEY=value"}}
		output, err := Run(t.Context(), job)
		if err == nil || err.Error() != "exit status 3" || !strings.HasSuffix(output, "a b input value\n") {
			t.Errorf("Run(script that starts with %q) = %q, %v; want its argument, input, variable and status 3",
				head, output, err)
		}
	}
}

// TestTimeoutKillsChildren checks that a timeout kills the program's children too.
func TestTimeoutKillsChildren(t *testing.T) {
	pidFile := filepath.Join(t.TempDir(), "pid")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for !fileExists(pidFile) && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		cancel()
	}()
	script := "echo begun; sleep 1000 & echo $! >" + pidFile + ".new; mv " + pidFile + ".new " + pidFile + "; wait"
	out, err := Run(ctx, Job{Argv: sh(script)})
	if !errors.Is(err, ErrKilled) || out != "begun\n" {
		t.Fatalf("Run() cancelled while running = %q, %v; want %q, ErrKilled", out, err, "begun\n")
	}
	awaitGone(t, readPID(t, pidFile))
	if _, err := Run(ctx, Job{Argv: sh("true")}); !errors.Is(err, ErrKilled) {
		t.Errorf("Run() with a cancelled context: error = %v, want ErrKilled", err)
	}
}

// TestOrphanedChild checks that Run does not wait for a child that keeps the output open, and kills
// the child only if KillOrphans is set.
func TestOrphanedChild(t *testing.T) {
	for _, killOrphans := range []bool{true, false} {
		t.Run("KillOrphans="+strconv.FormatBool(killOrphans), func(t *testing.T) {
			pidFile := filepath.Join(t.TempDir(), "pid")
			out, err := Run(t.Context(), Job{
				Argv:        sh("sleep 1000 & echo $! >" + pidFile + "; echo left"),
				KillOrphans: killOrphans,
			})
			pid := readPID(t, pidFile)
			if !killOrphans {
				defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()
			}
			if err != nil || out != "left\n" {
				t.Errorf("Run(program that leaves a child behind) = %q, %v; want %q, nil", out, err, "left\n")
			}
			if killOrphans {
				awaitGone(t, pid)
			} else if err := unix.Kill(pid, 0); err != nil {
				t.Errorf("without KillOrphans, the child is gone (%v), want it still running", err)
			}
		})
	}
}

// TestChildOutsideProcessGroup checks that Run does not wait for a child that has left the process
// group and keeps the output open.
func TestChildOutsideProcessGroup(t *testing.T) {
	pidFile := filepath.Join(t.TempDir(), "pid")
	_, err := Run(t.Context(), Job{
		Argv: sh("setsid sh -c 'echo $$ >" + pidFile + "; exec sleep 1000' & until [ -s " + pidFile +
			" ]; do :; done"),
		KillOrphans: true,
	})
	defer func() { _ = unix.Kill(readPID(t, pidFile), unix.SIGKILL) }()
	if err != nil {
		t.Errorf("Run(program whose child left the process group) error = %v, want nil", err)
	}
}

func TestLargeOutput(t *testing.T) {
	out := must.Get(Run(t.Context(), Job{Argv: sh("yes 0123456789 | head -c 64M; echo; echo the end")}))(t)
	if len(out) != MaxOutput || !strings.HasSuffix(out, "\nthe end\n") {
		t.Errorf("Run(program that prints 64 MiB) returned %d bytes ending in %q, want the last %d bytes",
			len(out), out[max(0, len(out)-20):], MaxOutput)
	}
}

// TestUser checks that a program run as another user gets that user's groups and home directory,
// and normal priority.
func TestUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("not root: cannot run as another user")
	}
	for _, name := range []string{"nobody", "65534"} {
		out, err := Run(t.Context(), Job{Argv: sh("id -u; id -un; echo $USER; pwd"), User: name})
		if err != nil || out != "65534\nnobody\nnobody\n/\n" {
			t.Errorf("Run() as user %s = %q, %v; want UID 65534, user nobody and directory /", name, out, err)
		}
	}
	secret := script(t, 0o700, "#!/bin/sh\n")
	if _, err := Run(t.Context(), Job{Argv: []string{secret}, User: "nobody"}); err == nil ||
		!strings.Contains(err.Error(), "by user nobody") {
		t.Errorf("Run(root-only program) as user nobody: error = %v, want one containing \"by user nobody\"", err)
	}
}

// TestChildRunsAtNormalPriority checks that a program does not inherit the daemon's high priority.
func TestChildRunsAtNormalPriority(t *testing.T) {
	const score = "/proc/self/oom_score_adj"
	before, err := os.ReadFile(score)
	must.Do(t, err)
	if err := errors.Join(setNice(-5), os.WriteFile(score, []byte("-500"), 0)); err != nil {
		t.Skipf("cannot raise the priority, which needs root: %v", err)
	}
	defer func() {
		if err := errors.Join(setNice(0), os.WriteFile(score, before, 0)); err != nil {
			t.Error(err)
		}
	}()
	out, err := Run(t.Context(), Job{
		Argv: sh("nice; until [ $(cat /proc/$$/oom_score_adj) = 0 ]; do :; done; echo expendable"),
	})
	if err != nil || out != "0\nexpendable\n" {
		t.Errorf("Run() from a high-priority process = %q, %v; want %q (nice 0, OOM score 0)",
			out, err, "0\nexpendable\n")
	}
}

// setNice sets the niceness of all threads of this process.
func setNice(n int) error {
	tasks, err := os.ReadDir("/proc/self/task")
	for _, task := range tasks {
		tid, _ := strconv.Atoi(task.Name())
		if e := unix.Setpriority(unix.PRIO_PROCESS, tid, n); !errors.Is(e, unix.ESRCH) {
			err = errors.Join(err, e)
		}
	}
	return err
}

func TestFilterEnv(t *testing.T) {
	got := FilterEnv([]string{"NOTIFY_SOCKET=/run/x", "WATCHDOG_USEC=1", "A=b", "LISTEN_FDS=1"})
	if !slices.Contains(got, "A=b") ||
		slices.ContainsFunc(got, func(s string) bool {
			return strings.HasPrefix(s, "NOTIFY") || strings.HasPrefix(s, "WATCH")
		}) {
		t.Errorf("FilterEnv() = %q, want A=b kept, and NOTIFY_SOCKET and WATCHDOG_USEC removed", got)
	}
	if !slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, "PATH=/usr/local/sbin") }) {
		t.Errorf("FilterEnv(environment without PATH) = %q, want the default PATH added", got)
	}
	if got := FilterEnv([]string{"PATH=/opt"}); !slices.Equal(got, []string{"PATH=/opt"}) {
		t.Errorf("FilterEnv([PATH=/opt]) = %q, want it unchanged", got)
	}
	out, err := Run(t.Context(), Job{Argv: sh("echo $QUORATE_X"), Env: []string{"QUORATE_X=1 2"}})
	if err != nil || out != "1 2\n" {
		t.Errorf("Run(echo $QUORATE_X) with the variable in Job.Env = %q, %v; want %q, nil", out, err, "1 2\n")
	}
}

func TestTailBufferKeepsLastBytes(t *testing.T) {
	var all strings.Builder
	var got tailBuffer
	for i := range 3000 {
		s := strings.Repeat(strconv.Itoa(i), 1+i%7)
		if i%500 == 0 {
			s = strings.Repeat(s, 2000)
		}
		all.WriteString(s)
		if n, err := got.Write([]byte(s)); n != len(s) || err != nil {
			t.Fatalf("tailBuffer.Write() = %d, %v; want %d, nil", n, err, len(s))
		}
		want := all.String()
		want = want[max(0, len(want)-MaxOutput):]
		if got.String() != want {
			t.Fatalf("after %d writes, the %d bytes in the tailBuffer differ from the last %d bytes written",
				i+1, len(got.String()), len(want))
		}
	}
	if cap(got.b) > 8*MaxOutput {
		t.Errorf("tailBuffer capacity = %d bytes, want at most %d", cap(got.b), 8*MaxOutput)
	}
}

func TestOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"":                         "",
		" a\n\tb\x1b[31m\r\n":      "a b [31m",
		"0123456789":               "0123456789",
		"0123456789a":              "…23456789a",
		"\xff\xfe":                 "?",
		"ä ö ü ß ä ö ü ß ä":        "… ü ß ä",
		"\u2028line\u2029para\x00": "line para",
	} {
		got := OneLine(in, 10)
		if in == "ä ö ü ß ä ö ü ß ä" {
			if r := []rune(got); len(r) != 10 || r[0] != '…' {
				t.Errorf("OneLine(%q, 10) = %q, want 10 runes starting with an ellipsis", in, got)
			}
			continue
		}
		if got != want {
			t.Errorf("OneLine(%q) = %q, want %q", in, got, want)
		}
	}
}

func readPID(t *testing.T, file string) int {
	t.Helper()
	b := must.Get(os.ReadFile(file))(t)
	return must.Get(strconv.Atoi(strings.TrimSpace(string(b))))(t)
}

// awaitGone waits until the process has exited. It may remain a zombie until init reaps it.
func awaitGone(t *testing.T, pid int) {
	t.Helper()
	for end := time.Now().Add(eventually.Slack); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") {
			return
		}
	}
	_ = unix.Kill(pid, unix.SIGKILL)
	t.Errorf("child process %d is still running, want it killed", pid)
}

// TestDieWithParent runs itself again as a parent that is killed by its own program.
func TestDieWithParent(t *testing.T) {
	const pidFileVariable = "QUORATE_TEST_PID_FILE"
	if os.Getenv(pidFileVariable) != "" {
		job := Job{Argv: sh("echo $$ >$" + pidFileVariable + "; kill -KILL $PPID; exec sleep 60"), DieWithParent: true}
		_, err := Run(t.Context(), job)
		t.Fatalf("Run() = %v, want the program to kill this process", err)
	}
	pidFile := filepath.Join(t.TempDir(), "pid")
	parent := Job{
		Argv: []string{must.Get(os.Executable())(t), "-test.run=^TestDieWithParent$"},
		Env:  []string{pidFileVariable + "=" + pidFile},
	}
	if out, err := Run(t.Context(), parent); err == nil || err.Error() != "signal: killed" {
		t.Fatalf("the parent ended with %v, want signal: killed; output:\n%s", err, out)
	}
	pid := strings.TrimSpace(string(must.Get(os.ReadFile(pidFile))(t)))
	eventually.True(t, "the program has ended", 10*time.Second, func() bool {
		cmdline, _ := os.ReadFile("/proc/" + pid + "/cmdline") // empty for a zombie
		return len(cmdline) == 0
	})
}
