package vipctl

// A Boottime is a reading of CLOCK_BOOTTIME, in nanoseconds. Fence deadlines use that clock
// because, as of Linux 6.18, BPF programs have no clock that is free from slewing. fence.Now
// returns the current value.
//
// A Boottime cannot be compared with an election.Instant, which may come from a different clock.
type Boottime int64
