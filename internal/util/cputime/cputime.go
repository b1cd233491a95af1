// Package cputime measures CPU time, which unlike elapsed time does not grow on a busy host.
package cputime

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Thread returns the CPU time that the calling thread has used. Two results are comparable only if
// the goroutine is locked to its thread.
func Thread() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ts) // fails only for an unknown clock
	return time.Duration(ts.Nano())
}

// Measure calls f and returns the CPU time that the call used.
func Measure(f func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	start := Thread()
	f()
	return Thread() - start
}
