package fsm

import "time"

// DetectionTime returns the longest time from the end of the last successful run until the health
// check fails. That is the case of a service that hangs, so that each run lasts until its timeout.
//
// Runs start at multiples of Interval and never overlap: a start is skipped if the previous run is
// still in progress, or times out at that very moment. If Timeout is shorter than Interval, no
// start is skipped, and the result is Fall × Interval + Timeout. A run that is stuck in the kernel
// can add a fraction of a second.
func (c Check) DetectionTime() time.Duration {
	interval := max(c.Interval, minInterval)
	betweenStarts := c.Timeout.Truncate(interval) + interval
	retries := time.Duration(max(c.Fall-1, 0))
	return interval + retries*betweenStarts + c.Timeout
}
