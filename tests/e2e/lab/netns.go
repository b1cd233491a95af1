package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// netnsDir is where iproute2 keeps named namespaces. Using it allows a running lab to be inspected
// with `ip netns exec NAME`.
const netnsDir = "/run/netns"

// A netns is a named network namespace with a dedicated thread inside it. Unlike with `ip netns
// exec`, the thread shares the machine's mount namespace, so it sees the usual bpffs and /run.
type netns struct {
	name  string
	calls chan func()
	done  chan struct{}
}

// newNetns creates the namespace and starts its thread.
func newNetns(name string) (*netns, error) {
	if err := run("ip", "netns", "add", name); err != nil {
		return nil, fmt.Errorf("make network namespace %s: %w", name, err)
	}
	n := &netns{name: name, calls: make(chan func()), done: make(chan struct{})}
	entered := make(chan error, 1)
	go n.serve(entered)
	if err := <-entered; err != nil {
		return nil, errors.Join(fmt.Errorf("enter network namespace %s: %w", name, err), removeNetns(name))
	}
	return n, nil
}

// serve runs calls on a thread inside the namespace. It never unlocks the thread, so the runtime
// destroys the thread when the goroutine exits and no other goroutine runs in the wrong namespace.
// A child's parent-death signal is tied to the thread that started the child, so a single thread
// must live as long as the namespace.
func (n *netns) serve(entered chan<- error) {
	defer close(n.done)
	runtime.LockOSThread()
	entered <- enterNetns(n.name)
	for f := range n.calls {
		f()
	}
}

func enterNetns(name string) error {
	f, err := os.Open(filepath.Join(netnsDir, name))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
}

// do runs f on the namespace's thread and returns its error. Sockets that f opens and processes
// that f starts stay in the namespace permanently. Concurrent calls are serialised. do must not be
// called from within f or after close.
func (n *netns) do(f func() error) error {
	result := make(chan error, 1)
	n.calls <- func() { result <- f() }
	return <-result
}

// close stops the thread and removes the namespace's name. The kernel destroys the namespace once
// its last socket and process are gone.
func (n *netns) close() error {
	close(n.calls)
	<-n.done
	return removeNetns(n.name)
}

// recreate replaces the namespace with an empty one of the same name.
func (n *netns) recreate() error {
	if err := errors.Join(removeNetns(n.name), run("ip", "netns", "add", n.name)); err != nil {
		return err
	}
	return n.do(func() error { return enterNetns(n.name) })
}

// removeNetns is equivalent to `ip netns del`, without starting a process. It succeeds if the
// namespace was already removed.
func removeNetns(name string) error {
	path := filepath.Join(netnsDir, name)
	_ = unix.Unmount(path, unix.MNT_DETACH) // if this fails, the removal below reports the error
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove network namespace %s: %w", name, err)
	}
	return nil
}

// CleanUpStale removes the resources of earlier test runs that were killed. For each lab namespace
// whose creator has exited, it kills the processes inside and removes the namespace. It also
// removes the disks, cgroups and FRR directories of those runs, and touches nothing else. It
// returns the names of the removed namespaces.
func CleanUpStale() ([]string, error) {
	entries, err := os.ReadDir(netnsDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list network namespaces: %w", err)
	}
	var removed []string
	errs := []error{cleanUpStaleDisks(), cleanUpStaleMemoryDirs(), cleanUpStaleFRR()}
	for _, e := range entries {
		pid, ok := creatorPID(e.Name())
		if !ok || isAlive(pid) {
			continue
		}
		if err := killProcessesIn(e.Name()); err != nil {
			errs = append(errs, err)
		}
		if err := removeNetns(e.Name()); err != nil {
			errs = append(errs, err)
			continue
		}
		removed = append(removed, e.Name())
	}
	errs = append(errs, cleanUpStaleCgroups())
	return removed, errors.Join(errs...)
}

// creatorPID extracts the PID from a lab resource name of the form "qlab-PID-COUNTER-HOST".
func creatorPID(name string) (pid int, ok bool) {
	rest, ok := strings.CutPrefix(name, namePrefix+"-")
	if !ok {
		return 0, false
	}
	num, _, ok := strings.Cut(rest, "-")
	if !ok {
		return 0, false
	}
	pid, err := strconv.Atoi(num)
	return pid, err == nil && pid > 0
}

func isAlive(pid int) bool { return !errors.Is(unix.Kill(pid, 0), unix.ESRCH) }

// killProcessesIn kills all processes in the named network namespace.
func killProcessesIn(name string) error {
	var want unix.Stat_t
	err := unix.Stat(filepath.Join(netnsDir, name), &want)
	if errors.Is(err, unix.ENOENT) {
		return nil // a concurrent cleanup removed the namespace
	}
	if err != nil {
		return fmt.Errorf("stat namespace %s: %w", name, err)
	}
	procs, err := os.ReadDir("/proc")
	if err != nil {
		return fmt.Errorf("list processes: %w", err)
	}
	var errs []error
	for _, p := range procs {
		pid, err := strconv.Atoi(p.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		var got unix.Stat_t
		if unix.Stat(filepath.Join("/proc", p.Name(), "ns/net"), &got) != nil {
			continue // the process has exited
		}
		if got.Dev != want.Dev || got.Ino != want.Ino {
			continue
		}
		if err := unix.Kill(pid, unix.SIGKILL); err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("kill stale process %d in %s: %w", pid, name, err))
		}
	}
	return errors.Join(errs...)
}
