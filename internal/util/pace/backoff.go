// Package pace has the arithmetic of exponential backoff and of rate limits. It reads no clock, and
// leaves the policy to its callers: what counts as a failure, what an action costs, and when to reset.
package pace

import "time"

// A Backoff is a sequence of delays that starts at First and doubles up to Max. It has no state: the
// caller keeps either a count, for Delay, or the previous delay, for Next. If First exceeds Max,
// every delay is First. Neither may be negative.
type Backoff struct {
	First time.Duration
	Max   time.Duration
}

// Delay returns First doubled n times, but at most Max. A negative n counts as zero.
func (b Backoff) Delay(n int) time.Duration {
	return max(b.First, b.double(b.First, max(n, 0)))
}

// Next returns twice the previous delay, but at least First and at most Max. Pass zero to start the
// sequence.
func (b Backoff) Next(previous time.Duration) time.Duration {
	return max(b.First, b.double(previous, 1))
}

// double returns d doubled n times, but at most Max. It compares first, so that nothing overflows.
func (b Backoff) double(d time.Duration, n int) time.Duration {
	if d > b.Max>>n {
		return b.Max
	}
	return d << n
}
