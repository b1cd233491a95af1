// Package clock has the clock by which quorate measures leases, and translates its deadlines for the kernel's fence, which has
// another one.
package clock

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
)

// Now returns the time by which leases are measured. That is CLOCK_MONOTONIC_RAW, which no time service steers, and the time in
// which the host has slept, which that clock leaves out.
func Now() election.Instant { return Read().Now }

// Read reads both clocks.
func Read() Reading {
	boot, monotonic, raw := readClock(unix.CLOCK_BOOTTIME), readClock(unix.CLOCK_MONOTONIC), readClock(unix.CLOCK_MONOTONIC_RAW)
	return Reading{Boot: Boottime(boot), Now: election.Instant(raw + suspended.observe(boot-monotonic))}
}

// read returns the value of a POSIX clock.
func readClock(clock int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(fmt.Sprintf("read clock %d, which every Linux has: %v", clock, err))
	}
	return time.Duration(ts.Nano())
}

// A sleep is how long the host has slept since its boot. CLOCK_BOOTTIME is ahead of CLOCK_MONOTONIC by exactly that. But the two
// are read one after the other, and the process may have to wait in between. So a pair of readings shows only that it was no less.
// As it never becomes less either, the greatest value of all is right, and no instant is before an earlier one.
type suspendTracker struct{ atomic.Int64 }

var suspended = newSuspendTracker()

// firstLook reads the two until that took less than a millisecond, which is at once unless the process had to wait. With a greater
// error this process could begin with stamps that are older than the last ones of the process before it.
func newSuspendTracker() *suspendTracker {
	s := &suspendTracker{}
	s.Store(math.MinInt64)
	for {
		boot := readClock(unix.CLOCK_BOOTTIME)
		s.observe(boot - readClock(unix.CLOCK_MONOTONIC))
		if readClock(unix.CLOCK_BOOTTIME)-boot < time.Millisecond {
			return s
		}
	}
}

// atLeast notes a pair of readings, and returns the greatest value.
func (s *suspendTracker) observe(d time.Duration) time.Duration {
	for {
		known := s.Load()
		if int64(d) <= known {
			return time.Duration(known)
		}
		if s.CompareAndSwap(known, int64(d)) {
			return d
		}
	}
}
