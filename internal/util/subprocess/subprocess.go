// Package subprocess runs operator-supplied programs, such as health checks and hooks, in a way
// that cannot harm the daemon.
//
// Each program runs in its own process group and at normal priority. Only the end of its output is
// kept, and Run does not wait for child processes that keep the output open.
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

// MaxOutput is the number of bytes kept from the end of a program's output.
const MaxOutput = 4 << 10

// outputTimeout is how long Run waits for remaining output after the program has exited, if another
// process still has the pipe open.
const outputTimeout = 100 * time.Millisecond

// A Job describes one run of a program.
type Job struct {
	Argv  []string // Argv[0] is a path, or a name that is looked up in PATH
	User  string   // user name or ID to run as; empty for the daemon's user
	Env   []string // KEY=value pairs added to the daemon's environment (see FilterEnv)
	Stdin []byte   // nil for no input
	// If KillOrphans is set, Run kills any processes that remain in the program's process group
	// after the program has exited.
	KillOrphans bool
	// If DieWithParent is set, the kernel kills the program if the calling process dies.
	DieWithParent bool
}

// ErrKilled indicates that the program was killed because its context was done.
var ErrKilled = errors.New("killed")

// Run runs the job and waits for the program to exit. If ctx is done first, Run kills the program's
// process group. It returns the last MaxOutput bytes of the combined stdout and stderr. The error
// is nil if the program exited with status 0. Otherwise it is a one-line description, which
// includes advice if the program could not be started.
//
// A process that is stuck in the kernel cannot be killed, and Run blocks until it exits. A caller
// that must not block has to call Run in a separate goroutine. Run is safe for concurrent use.
func Run(ctx context.Context, j Job) (output string, err error) {
	var thread sync.WaitGroup
	thread.Go(func() {
		// The thread's priority is lowered for the child process and cannot be raised again. It is
		// therefore never unlocked, so that it exits with the goroutine.
		runtime.LockOSThread()
		resetThreadPriority()
		output, err = run(ctx, j)
	})
	thread.Wait()
	return output, err
}

// resetThreadPriority lowers the calling thread to normal priority, so that the program does not
// inherit the daemon's high priority. On Linux, the nice value is per thread (setpriority(2)).
func resetThreadPriority() {
	// The system call returns 20 minus the nice value. A priority that is already below normal is
	// left unchanged.
	if p, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err == nil && 20-p < 0 {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, 0) // lowering the priority is always allowed
	}
}

func run(ctx context.Context, j Job) (string, error) {
	if ctx.Err() != nil {
		return "", fmt.Errorf("%w before it started", ErrKilled)
	}
	pipe, writeEnd, err := os.Pipe()
	if err != nil {
		return "", fmt.Errorf("create a pipe for the output: %w", err)
	}
	cmd, err := start(j, writeEnd)
	writeEnd.Close() // the program has its own copy
	if err != nil {
		pipe.Close()
		return "", err
	}
	output := readOutput(pipe)
	resetOOMScore(cmd.Process.Pid)
	killed := waitForExit(ctx, cmd.Process.Pid, j.KillOrphans)
	err = children.wait(cmd)
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the program succeeded, but another process still has its input open
	}
	if killed {
		err = ErrKilled
	}
	return output.finish(outputTimeout), err
}

// buildCommand returns the exec.Cmd for a job.
func buildCommand(j Job) (*exec.Cmd, error) {
	if len(j.Argv) == 0 || j.Argv[0] == "" {
		return nil, errors.New("no program is configured: specify its path and arguments")
	}
	cmd := exec.Command(j.Argv[0], j.Argv[1:]...)
	cmd.Dir = "/"
	cmd.Env = FilterEnv(os.Environ())
	cmd.WaitDelay = outputTimeout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if j.DieWithParent {
		cmd.SysProcAttr.Pdeathsig = unix.SIGKILL // tied to the thread, which Run keeps locked
	}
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

// resetOOMScore resets the OOM score adjustment that the program inherited from the daemon, so that
// the OOM killer picks the program first. Errors are ignored.
func resetOOMScore(pid int) {
	_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", []byte("0"), 0)
}

// waitForExit waits for the program to exit and reports whether it was killed because ctx was done.
// It does not reap the process, so the PID cannot be reused, and killing the process group cannot
// hit an unrelated process.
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
		killGroup(pid) // also kill processes that were started in the meantime
	}
	return killed
}

// killGroup kills a process group. It ignores errors, because the group may already be gone or
// belong to another user.
func killGroup(pid int) { _ = unix.Kill(-pid, unix.SIGKILL) }

// FilterEnv returns env without the variables that systemd sets only for the daemon itself. It adds
// a default PATH if env has none.
func FilterEnv(env []string) []string {
	var out []string
	hasPath := false
	for _, kv := range env {
		key, _, _ := strings.Cut(kv, "=")
		switch key {
		case "NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES",
			"INVOCATION_ID", "JOURNAL_STREAM":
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
