package host

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"
)

// LockFence acquires the exclusive right to change the cluster's fence and addresses in this
// network namespace. The lock is held until unlock is called or the process exits.
//
// The lock on data_dir is not sufficient. A second daemon with another data_dir would delete the
// first one's fence entries and detach its programs, and the first would continue without a fence.
//
// The lock is a Unix socket in the abstract namespace, which is private to each network namespace,
// and the kernel frees it when its process dies. If a guard process (`quorate guard`, which
// maintains the fence while no daemon runs) holds the lock, LockFence asks it to unlock.
func LockFence(cluster string) (unlock func(), err error) {
	l, err := listenFenceLock(cluster)
	if errors.Is(err, syscall.EADDRINUSE) && requestGuardUnlock(cluster) {
		l, err = listenFenceLock(cluster)
	}
	label := fmt.Sprintf("of cluster %q", cluster)
	if cluster == "" {
		label = "without a cluster name"
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w %s is running in this network namespace and controls the VIPs and the fence: "+
			"stop it first, or use a different cluster name or network namespace. If none is running, "+
			"`ss -xap` shows which process has taken the socket %s", ErrFenceLocked, label, fenceLockName(cluster))
	}
	if err != nil {
		return nil, fmt.Errorf("lock the fence %s: %w", label, err)
	}
	return func() { _ = l.Close() }, nil
}

// IsFenceLocked reports whether a daemon or a guard process of the cluster is known to run in this
// network namespace. It needs no privileges, and does not touch the lock.
func IsFenceLocked(cluster string) bool {
	tag := FenceTag(cluster)
	daemons, _ := scanSockets(tag)
	return daemons.alive[tag]
}

// ErrFenceLocked means that another process holds the lock on this cluster's fence.
var ErrFenceLocked = errors.New("another quorate process")

func fenceLockName(cluster string) string { return fenceLockPrefix + FenceTag(cluster) }

func listenFenceLock(cluster string) (net.Listener, error) {
	return net.Listen("unix", fenceLockName(cluster))
}

// guardSocketName returns the name of the socket on which a guard process listens for the daemon's
// request to unlock.
func guardSocketName(cluster string) string { return "@quorate-guard-" + FenceTag(cluster) }

// guardUnlockTimeout is how long a starting daemon waits for the guard process to release the fence
// lock.
const guardUnlockTimeout = 5 * time.Second

// requestGuardUnlock asks a guard process to release the fence lock. It waits up to
// guardUnlockTimeout for that, and reports whether a guard process was listening.
func requestGuardUnlock(cluster string) bool {
	conn, err := net.DialTimeout("unix", guardSocketName(cluster), guardUnlockTimeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	// Fails only on a closed connection, where Read fails too.
	_ = conn.SetReadDeadline(time.Now().Add(guardUnlockTimeout))
	// The guard process that holds the lock sends no data. It closes the connection once it has
	// released the lock.
	_, _ = conn.Read(make([]byte, 1))
	return true
}

// LockUntilRequested acquires the same lock as LockFence, for a guard process. When another process
// requests the lock, the returned channel is closed, and that process waits for unlock to be
// called.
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
	wanted := make(chan struct{})
	var wg sync.WaitGroup
	var waiting net.Conn
	wg.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			waiting = conn
			close(wanted)
		}
	})
	return wanted, func() {
		_ = lockListener.Close()
		_ = listener.Close()
		wg.Wait()
		if waiting != nil {
			_ = waiting.Close()
		}
	}, nil
}
