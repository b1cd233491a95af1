package host

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"
)

// LockFence takes the right to change the cluster's fence and addresses in this network namespace, until the returned
// function is called or the process ends.
//
// The lock on data_dir is not enough. A second daemon with another data_dir would delete the entries of the first and
// take its programs off, and the first would go on without a fence.
//
// The lock is a socket in the abstract namespace. The kernel has one such namespace for each network namespace, and
// frees the socket when its process dies. A stand-in for the daemon (LockUntilAsked) gives the lock up when it is
// asked.
func LockFence(cluster string) (unlock func(), err error) {
	l, err := listenFenceLock(cluster)
	if errors.Is(err, syscall.EADDRINUSE) && requestGuardUnlock(cluster) {
		l, err = listenFenceLock(cluster)
	}
	label := fmt.Sprintf("of cluster %q", cluster)
	if cluster == "" {
		label = "without a cluster's name"
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w %s runs in this network namespace, and the addresses and the fence are its: "+
			"stop that one first, or give this one another cluster or a network namespace of its own", ErrFenceLocked, label)
	}
	if err != nil {
		return nil, fmt.Errorf("lock the fence %s: %w", label, err)
	}
	return func() { _ = l.Close() }, nil
}

// ErrFenceLocked means that another process has the fence.
var ErrFenceLocked = errors.New("another quorate process")

func listenFenceLock(cluster string) (net.Listener, error) {
	return net.Listen("unix", fenceLockPrefix+FenceTag(cluster))
}

// standIn is the socket on which a stand-in listens. It has the lock only until the daemon wants it.
func guardSocketName(cluster string) string { return "@quorate-guard-" + FenceTag(cluster) }

// standInTime is how long a stand-in may take to let go.
const guardUnlockTimeout = 5 * time.Second

// askStandIn asks a stand-in for the lock, and reports whether there was one that has given it up.
func requestGuardUnlock(cluster string) bool {
	conn, err := net.DialTimeout("unix", guardSocketName(cluster), guardUnlockTimeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(guardUnlockTimeout)) // this fails only on a closed connection, and then Read fails too
	_, _ = conn.Read(make([]byte, 1))                            // the stand-in sends nothing, and closes the connection when it has let go
	return true
}

// LockUntilAsked takes the same lock for a process that stands in for the daemon while there is none. When somebody
// else wants the lock, the channel asked is closed, and the other process waits until unlock is called.
func LockUntilRequested(cluster string) (requested <-chan struct{}, unlock func(), err error) {
	lockListener, err := listenFenceLock(cluster)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, nil, ErrFenceLocked
	}
	if err != nil {
		return nil, nil, fmt.Errorf("lock the fence: %w", err)
	}
	listener, err := net.Listen("unix", guardSocketName(cluster))
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("listen for the daemon: %w", err), lockListener.Close())
	}
	wanted, wg := make(chan struct{}), sync.WaitGroup{}
	var waiting net.Conn
	wg.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			waiting = conn
			close(wanted)
		}
	})
	return wanted, func() {
		_, _ = lockListener.Close(), listener.Close()
		wg.Wait()
		if waiting != nil {
			_ = waiting.Close()
		}
	}, nil
}
