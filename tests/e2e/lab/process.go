package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// PackagedNice is the niceness that the packaged systemd unit gives the daemon, so that it is
// scheduled before ordinary work on a busy machine. The lab gives other routers the same niceness
// for a fair comparison.
const PackagedNice = -10

// PackagedTimerSlack is the unit's TimerSlackNSec. With the kernel's default, an idle daemon wakes up
// more often than it does on a user's host.
const PackagedTimerSlack = 500 * time.Microsecond

// A Command describes a process to start on a host.
type Command struct {
	Name string   // output is appended to DIR/HOST-NAME.log
	Args []string // program and arguments
	Env  []string // added to the environment
	// PrivateMounts starts the process through `ip netns exec`, which gives it a private mount
	// namespace with a fresh /sys and no bpffs mount.
	PrivateMounts bool
	Nice          int           // added to the test process's original niceness
	TimerSlack    time.Duration // zero for that of the test process
	// Memory is the cgroup to start the process in. If it is nil, the process inherits the test
	// process's cgroup.
	Memory *MemoryCgroup
	// ExtraFiles are inherited by the process, as descriptors 3 and up.
	ExtraFiles []*os.File
}

// A Process is a daemon under test together with its descendants. Its methods are safe for
// concurrent use.
type Process struct {
	Name string
	Log  string // path of the file that receives stdout and stderr

	cmd       *exec.Cmd
	startedAt Instant
	done      chan struct{}
	err       error // exit error; valid once done is closed
}

// Start starts a command in the host's network namespace, in a new session and process group. The
// command dies with the test process, even if the test process is killed.
func (h *Host) Start(c Command) (*Process, error) {
	if len(c.Args) == 0 {
		return nil, fmt.Errorf("start %s on %s: no program given", c.Name, h.Name)
	}
	args := c.Args
	if c.Nice != 0 {
		args = append([]string{"nice", "-n", strconv.Itoa(c.Nice)}, args...)
	}
	if c.PrivateMounts {
		args = append([]string{"ip", "netns", "exec", h.ns.name}, args...)
	}
	if c.Memory != nil {
		args = c.Memory.wrap(args)
	}
	c.Name = h.Name + "-" + c.Name
	c.Args = args
	return h.lab.start(h.ns, c)
}

// start starts c.Args unmodified in the namespace ns.
func (l *Lab) start(ns *netns, c Command) (*Process, error) {
	p := &Process{Name: c.Name, done: make(chan struct{}), Log: filepath.Join(l.dir, c.Name+".log")}
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open the log of %s: %w", p.Name, err)
	}
	defer func() { _ = log.Close() }()
	p.cmd = exec.Command(c.Args[0], c.Args[1:]...)
	p.cmd.Env = append(os.Environ(), c.Env...)
	p.cmd.Stdout = log
	p.cmd.Stderr = log
	p.cmd.ExtraFiles = c.ExtraFiles
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errClosed
	}
	start := func() error { return withOriginalPriority(p.cmd.Start) }
	if err := ns.do(func() error { return withTimerSlack(c.TimerSlack, start) }); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	l.procs = append(l.procs, p)
	p.startedAt = Now()
	go func() {
		p.err = p.cmd.Wait()
		close(p.done)
	}()
	return p, p.renice(c.Nice)
}

// renice sets the niceness of the process's autogroup. With sched_autogroup_enabled, which many
// kernels use, CPU time is divided between sessions first, and a process's own niceness counts only
// within its session.
func (p *Process) renice(nice int) error {
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/autogroup", p.Pid()), os.O_WRONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the kernel has no autogroups, or the process has exited
	}
	if err == nil {
		_, err = f.WriteString(strconv.Itoa(nice))
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("renice the session of %s: %w", p.Name, err)
	}
	return nil
}

// Pid returns the process ID, which is also the process group ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Wait waits for the process to exit and returns its exit error, which is nil for exit code 0.
// timeout is the time needed on an idle machine, and Wait adds eventually.Slack to it.
func (p *Process) Wait(timeout time.Duration) error {
	if !p.Running() {
		return p.err
	}
	select {
	case <-p.done:
		return p.err
	case <-time.After(timeout + eventually.Slack):
		return fmt.Errorf("%s (pid %d) has not exited after %v; its log is %s",
			p.Name, p.Pid(), timeout+eventually.Slack, p.Log)
	}
}

// Kill sends SIGKILL to the process and its descendants, and waits for the process to exit. It
// succeeds if the process has already exited.
func (p *Process) Kill() error {
	if err := p.signal(unix.SIGKILL); err != nil {
		return err
	}
	var exit *exec.ExitError
	if err := p.Wait(10 * time.Second); err != nil && !errors.As(err, &exit) {
		return err
	}
	return nil
}

// Freeze suspends the process and its descendants with SIGSTOP. Anything that they configured in
// the kernel stays in effect.
func (p *Process) Freeze() error { return p.signal(unix.SIGSTOP) }

// Thaw resumes the process and its descendants with SIGCONT.
func (p *Process) Thaw() error { return p.signal(unix.SIGCONT) }

// Terminate sends SIGTERM to the main process. Unlike Stop, it does not wait for the process to
// exit.
func (p *Process) Terminate() error { return kill(p.Pid(), unix.SIGTERM) }

// startupPeriod is how long a new process may still be reading its configuration, without signal
// handlers installed.
const startupPeriod = 3 * time.Second

// Stop sends SIGTERM to the main process and waits for it to exit. Within startupPeriod,
// termination by the signal's default action also counts as success.
func (p *Process) Stop(timeout time.Duration) error {
	if !p.Running() {
		return nil
	}
	justStarted := Now().Sub(p.startedAt) < startupPeriod
	if err := kill(p.Pid(), unix.SIGTERM); err != nil {
		return fmt.Errorf("stop %s: %w", p.Name, err)
	}
	err := p.Wait(timeout)
	var exit *exec.ExitError
	if justStarted && errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == unix.SIGTERM {
		return nil
	}
	return err
}

// signal sends sig to the process group and to descendants that have left the group. For SIGKILL,
// it first suspends the group while those descendants are killed. Otherwise a parent that briefly
// outlived its child would restart it, or a child that outlived its parent would clean up.
func (p *Process) signal(sig unix.Signal) error {
	if !p.Running() {
		return nil
	}
	escaped := p.escapedDescendants()
	if sig == unix.SIGKILL && len(escaped) > 0 {
		if err := kill(-p.Pid(), unix.SIGSTOP); err != nil {
			return fmt.Errorf("suspend %s: %w", p.Name, err)
		}
	}
	for _, pid := range append(escaped, -p.Pid()) {
		if err := kill(pid, sig); err != nil {
			return fmt.Errorf("send %v to %d of %s: %w", sig, pid, p.Name, err)
		}
	}
	return nil
}

// kill calls kill(2), and succeeds if the process has already exited.
func kill(pid int, sig unix.Signal) error {
	if err := unix.Kill(pid, sig); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}
	return nil
}

// escapedDescendants returns the PIDs of descendants that are outside the process group.
func (p *Process) escapedDescendants() []int {
	var out []int
	for _, pid := range descendants(p.Pid()) {
		if g, err := unix.Getpgid(pid); err == nil && g != p.Pid() {
			out = append(out, pid)
		}
	}
	return out
}

// descendants returns the PIDs of all direct and indirect children of pid.
func descendants(pid int) []int {
	var all []int
	paths, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if err != nil {
		return nil
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has exited
		}
		for word := range strings.FieldsSeq(string(data)) {
			if child, err := strconv.Atoi(word); err == nil {
				all = append(append(all, child), descendants(child)...)
			}
		}
	}
	return all
}
