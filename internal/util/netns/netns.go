// Package netns runs a function in a given network namespace.
//
// Sockets, device indices and traffic control hooks belong to the namespace of
// the thread that makes the call, and Go moves goroutines between threads. Code
// that must stay in the namespace it was opened in therefore keeps a Handle.
package netns

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// A Handle keeps one network namespace alive and reachable. Safe for concurrent use.
type Handle struct {
	file *os.File
	ino  uint64
}

const threadNSPath = "/proc/thread-self/ns/net"

// Current returns the network namespace of the calling thread.
func Current() (*Handle, error) {
	f, err := os.Open(threadNSPath)
	if err != nil {
		return nil, fmt.Errorf("open this thread's network namespace (is /proc mounted?): %w", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return nil, errors.Join(fmt.Errorf("identify the network namespace: %w", err), f.Close())
	}
	return &Handle{f, st.Ino}, nil
}

// New makes an empty network namespace, which lives until the last handle, process or device link that needs it is gone. It needs
// CAP_SYS_ADMIN.
func New() (ns *Handle, err error) {
	origin, err := Current()
	if err != nil {
		return nil, err
	}
	defer origin.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			err = fmt.Errorf("make a network namespace: %w", err)
		} else {
			ns, err = Current()
		}
		// A thread that stays locked ends with its goroutine, but not the first one of the process. That one would stay in the new
		// namespace, and all who look at the process from outside would take it for the daemon's.
		if unix.Setns(origin.Fd(), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	<-done
	return ns, err
}

// Fd is the descriptor of the namespace, for netlink messages that name one.
func (h *Handle) Fd() int { return int(h.file.Fd()) }

// Close lets go of the namespace.
func (h *Handle) Close() error { return h.file.Close() }

// Do runs f on a thread of the namespace. When the calling thread is there
// already, which in the daemon is always, it only calls f; otherwise it goes
// there and back, and that needs CAP_SYS_ADMIN.
func (h *Handle) Do(f func() error) error {
	runtime.LockOSThread()
	unlock := true
	defer func() {
		// A thread that could not be brought back must not be used for anything
		// else: left locked, it ends with its goroutine.
		if unlock {
			runtime.UnlockOSThread()
		}
	}()
	var st unix.Stat_t
	if err := unix.Stat(threadNSPath, &st); err != nil {
		return fmt.Errorf("identify this thread's network namespace: %w", err)
	}
	if st.Ino == h.ino {
		return f()
	}
	origin, err := os.Open(threadNSPath)
	if err != nil {
		return fmt.Errorf("open this thread's network namespace: %w", err)
	}
	defer origin.Close()
	if err := unix.Setns(h.Fd(), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter the network namespace: %w", err)
	}
	defer func() { unlock = unix.Setns(int(origin.Fd()), unix.CLONE_NEWNET) == nil }()
	return f()
}
