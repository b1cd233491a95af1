package main

import (
	"os"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// TestFirstThreadBelongsToMain checks that only the main goroutine runs on the initial thread, no
// matter how many goroutines there are.
func TestFirstThreadBelongsToMain(t *testing.T) {
	var all, locked sync.WaitGroup
	const many = 64
	locked.Add(many)
	for range many {
		all.Go(func() {
			runtime.LockOSThread() // one thread per goroutine, so that all existing threads are used
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
			if unix.Gettid() == os.Getpid() {
				t.Error("a test goroutine runs on the initial thread, want that thread reserved for the main goroutine")
			}
		})
	}
	all.Wait()
}
