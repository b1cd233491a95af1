// Package netns runs functions in a given network namespace.
//
// Sockets, interface indexes and traffic control hooks belong to the namespace of the calling
// thread, and Go moves goroutines between threads. Code that must stay in the namespace in which it
// was opened therefore keeps a Handle.
package netns

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// LoopbackIndex is the index of the loopback interface in every network namespace.
const LoopbackIndex = 1

// A Handle is a reference to a network namespace and keeps it alive. It is safe for concurrent use.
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

// New creates an empty network namespace, which exists until the last handle, process or link that
// refers to it is gone. It requires CAP_SYS_ADMIN.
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
			err = fmt.Errorf("create a network namespace: %w", err)
		} else {
			ns, err = Current()
		}
		// Switch back explicitly. A locked thread normally exits with its goroutine, but the main
		// thread does not. It would stay in the new namespace, and external tools would take that
		// for the daemon's namespace.
		if unix.Setns(origin.Fd(), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	<-done
	return ns, err
}

// Fd returns the namespace's file descriptor, for use in netlink messages.
func (h *Handle) Fd() int { return int(h.file.Fd()) }

// Close releases the reference to the namespace.
func (h *Handle) Close() error { return h.file.Close() }

// Do runs f on a thread in the namespace. If the calling thread is already in it, as is always the
// case in the daemon, Do simply calls f. Otherwise it enters the namespace and switches back
// afterwards, which requires CAP_SYS_ADMIN.
func (h *Handle) Do(f func() error) error {
	runtime.LockOSThread()
	unlock := true
	defer func() {
		// A thread that could not be switched back must not be reused. Leaving it locked makes it
		// exit with its goroutine.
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
