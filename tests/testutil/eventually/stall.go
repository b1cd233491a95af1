package eventually

import "time"

// maxStalls is the number of times that RetryStalled calls an operation.
const maxStalls = 5

// RetryStalled calls op, which reports whether it succeeded, and repeats a call that failed only
// after timeout had passed. It is for an operation with a short built-in timeout, which expires if
// the test process stalls. An earlier failure has another cause and is final. The caller checks the
// result of the last call.
func RetryStalled(timeout time.Duration, op func() (ok bool)) {
	for range maxStalls {
		start := time.Now()
		if op() || time.Since(start) < timeout {
			return
		}
	}
}
