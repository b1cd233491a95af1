// Package subprocess runs a program of the operator in a process group of its own, until the program and its group are gone.
//
// Health checks and hooks are such programs. They must not harm the daemon. They run at ordinary priority, only the end of their
// output is kept, and a child process that keeps the output open is not waited for.
package subprocess

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// MaxOutput is how many bytes of a program's output are kept. The last ones are kept.
const MaxOutput = 4 << 10

// outputWait is how long Run waits for the rest of the output after the program has ended, if another process still has the
// output open.
const outputTimeout = 100 * time.Millisecond

// A Job is one run of a program.
type Job struct {
	Argv  []string // argv[0] is a path, or a name that is looked up in PATH
	User  string   // name or number of the account that it runs as; empty: the daemon's
	Env   []string // KEY=value, added to the environment of the daemon (see Environment)
	Stdin []byte   // nil: nothing to read
	// Alone kills the processes that the program left behind when it ended.
	KillOrphans bool
}

// ErrKilled means that the program was killed because the context ended.
var ErrKilled = errors.New("killed")

// Run runs the job and returns when the program is gone. If ctx ends first, Run kills the program with its process group. It
// returns at most MaxOutput bytes of the output, stdout and stderr together. The error is nil if the program exited with 0.
// Otherwise it says in one line what happened, or how to mend a program that could not be started.
//
// A process that hangs in the kernel cannot be killed until that ends, and Run waits for it. A caller that cannot wait must call
// Run in a goroutine of its own. Run may be called concurrently.
func Run(ctx context.Context, j Job) (output string, err error) {
	var thread sync.WaitGroup
	thread.Go(func() {
		// The goroutine keeps its thread, and both end together, because the priority of the thread cannot be raised again.
		runtime.LockOSThread()
		resetThreadPriority()
		output, err = run(ctx, j)
	})
	thread.Wait()
	return output, err
}

// beOrdinary gives this thread ordinary priority, so that the program does not inherit the high priority of the daemon. On Linux,
// each thread has its own niceness (setpriority(2)).
func resetThreadPriority() {
	// The kernel returns 20 minus the niceness. A daemon that already has a low priority keeps it.
	if p, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err == nil && 20-p < 0 {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, 0) // lowering the priority is always allowed
	}
}

func run(ctx context.Context, j Job) (string, error) {
	if ctx.Err() != nil {
		return "", fmt.Errorf("%w before it began", ErrKilled)
	}
	cmd, err := buildCommand(j)
	if err != nil {
		return "", err
	}
	var out tailBuffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return "", startError(j, err)
	}
	resetOOMScore(cmd.Process.Pid)
	killed := waitForExit(ctx, cmd.Process.Pid, j.KillOrphans)
	err = cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the program exited with 0, and another process has its output open
	}
	if killed {
		err = ErrKilled
	}
	return out.String(), err
}

// command builds the command for a job.
func buildCommand(j Job) (*exec.Cmd, error) {
	if len(j.Argv) == 0 || j.Argv[0] == "" {
		return nil, errors.New("no program is named: write its path and arguments")
	}
	cmd := exec.Command(j.Argv[0], j.Argv[1:]...)
	cmd.Dir = "/"
	cmd.Env = FilterEnv(os.Environ())
	cmd.WaitDelay = outputTimeout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if j.Stdin != nil {
		cmd.Stdin = bytes.NewReader(j.Stdin)
	}
	if j.User != "" {
		a, err := lookupAccount(j.User)
		if err != nil {
			return nil, err
		}
		if a.credential.Uid != uint32(os.Geteuid()) {
			cmd.SysProcAttr.Credential = a.credential
		}
		cmd.Env = append(cmd.Env, "USER="+a.name, "LOGNAME="+a.name, "HOME="+a.home)
	}
	cmd.Env = append(cmd.Env, j.Env...)
	return cmd, nil
}

// beExpendable makes the kernel kill the program before the daemon when memory is short. Without it, the program would inherit
// the daemon's score. An error is ignored.
func resetOOMScore(pid int) {
	_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", []byte("0"), 0)
}

// await waits until the program has ended, and reports whether it was killed because ctx ended. The process is not reaped yet
// when await returns. So its number still belongs to it, and killing its group hits nobody else.
func waitForExit(ctx context.Context, pid int, killOrphans bool) (killed bool) {
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		for {
			if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
				return
			}
		}
	}()
	select {
	case <-exited:
	case <-ctx.Done():
		killed = true
		killGroup(pid)
		<-exited
	}
	if killed || killOrphans {
		killGroup(pid) // also the processes that it started in between
	}
	return killed
}

// killGroup kills a process group. It ignores errors: the group may be gone, or may not be killed by this user.
func killGroup(pid int) { _ = unix.Kill(-pid, unix.SIGKILL) }

// Environment returns the environment of the daemon without the variables that systemd set for the daemon alone.
func FilterEnv(env []string) []string {
	var out []string
	hasPath := false
	for _, kv := range env {
		key, _, _ := strings.Cut(kv, "=")
		switch key {
		case "NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES", "INVOCATION_ID", "JOURNAL_STREAM":
			continue
		case "PATH":
			hasPath = true
		}
		out = append(out, kv)
	}
	if !hasPath {
		out = append(out, "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
	}
	return out
}

// printed introduces a program's output in a sentence that says why the program failed.
const outputPrefix = "; it printed last: "

// WithOutput appends the last output of a program, cut to a number of letters, to the sentence that says why it failed.
func WithOutput(err error, output string, maxRunes int) error {
	if line := OneLine(output, maxRunes); err != nil && line != "" {
		return fmt.Errorf("%w%s%s", err, outputPrefix, line)
	}
	return err
}

// WithoutOutput returns the sentence without what WithOutput appended.
func StripOutput(msg string) string {
	msg, _, _ = strings.Cut(msg, outputPrefix)
	return msg
}
