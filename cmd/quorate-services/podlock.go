package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// The kubelet stops all containers of a pod at once, but the daemon must keep running until the
// controller knows whether the node leaves, and until a leaving node has lost its vote. The
// controller therefore holds a lock, for which the preStop hook of the daemon's container waits. The
// kernel releases the lock if the controller crashes, so a missing controller delays nothing.

// podLockDir is the directory that is locked. It is an emptyDir volume, because the pod that
// replaces this one after a forced deletion must not share the lock.
const podLockDir = "/run/quorate-pod"

// lockPod waits for the lock on dir, and returns the function that releases it. Where dir does not
// exist, as in a pod without that volume, there is nothing to lock.
func lockPod(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return func() {}, nil
	} else if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return func() { f.Close() }, nil
}

// runPreStop implements `quorate-services pre-stop`, the preStop hook of the daemon's container. The
// kubelet ends the hook when the pod's grace period is over.
func runPreStop(_ context.Context, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("pre-stop takes no arguments, got %q", args)
	}
	unlock, err := lockPod(podLockDir)
	if err != nil {
		return err
	}
	unlock()
	return nil
}
