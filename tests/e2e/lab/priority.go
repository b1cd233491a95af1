package lab

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// originalNice is the niceness that the test process had before RaisePriority, or nil if its
// priority is unchanged. It is set before any test starts.
var originalNice *int

// RaisePriority gives the test process, and the short commands that it runs, the priority of the
// daemons. Otherwise a busy machine starves the tests and their clients, while the idle clusters
// and the probes keep using CPU time for as long as the tests take. Without the privilege to raise
// its priority, the process runs as before.
func RaisePriority() error {
	raw, err := unix.Getpriority(unix.PRIO_PROCESS, 0)
	if err != nil {
		return fmt.Errorf("get the priority of the test process: %w", err)
	}
	nice := 20 - raw // see getpriority(2)
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return fmt.Errorf("list the threads of the test process: %w", err)
	}
	// On Linux each thread has its own niceness, which new threads inherit.
	for _, thread := range threads {
		tid, err := strconv.Atoi(thread.Name())
		if err == nil && unix.Setpriority(unix.PRIO_PROCESS, tid, nice+PackagedNice) == nil {
			originalNice = &nice
		}
	}
	return nil
}

// withOriginalPriority calls start, so that the process that it starts does not inherit the effect
// of RaisePriority. The calling goroutine must be locked to its thread.
func withOriginalPriority(start func() error) error {
	if originalNice == nil {
		return start()
	}
	if err := unix.Setpriority(unix.PRIO_PROCESS, 0, *originalNice); err != nil {
		return fmt.Errorf("lower the priority of the thread: %w", err)
	}
	return errors.Join(start(), unix.Setpriority(unix.PRIO_PROCESS, 0, *originalNice+PackagedNice))
}

// withTimerSlack calls start, whose new process inherits slack. Zero leaves the slack unchanged.
// The calling goroutine must be locked to its thread.
func withTimerSlack(slack time.Duration, start func() error) error {
	set := func(d time.Duration) error { return unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(d), 0, 0, 0) }
	if err := set(slack); err != nil {
		return fmt.Errorf("set the timer slack of the thread: %w", err)
	}
	return errors.Join(start(), set(0)) // zero restores the thread's default
}
