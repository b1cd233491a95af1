package eventually

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// RetryAttr is the key of the test attribute that records a retry. Its value is the reason.
const RetryAttr = "retry"

// RecordRetry records that the test repeats a step that has failed. It logs the reason, and reports
// its first line to the test runner.
func RecordRetry(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	t.Log("retrying: " + reason)
	if end := strings.IndexAny(reason, "\r\n"); end >= 0 {
		reason = reason[:end] // an attribute cannot have several lines
	}
	t.Attr(RetryAttr, reason)
}

// maxAttempts is the number of times that Passes runs a test before a retryable failure becomes
// final.
const maxAttempts = 3

// retryPause is the pause before the second attempt; the third waits four times as long. Load comes
// in bursts, and attempts that follow each other immediately tend to fall into the same one.
var retryPause = 5 * time.Second

// A RetryFunc reports a failure that a busy machine can cause, such as an owner losing its group
// because its process stalled for longer than the lease.
type RetryFunc func(format string, args ...any)

// A Parent is a test that can run subtests, such as a *testing.T.
type Parent interface {
	testing.TB
	Run(name string, f func(*testing.T)) bool
}

// Passes runs a test until an attempt completes without calling its RetryFunc, and fails if all
// maxAttempts attempts call it. It is for tests that depend on a short lease or on the timers of
// another program. Failures that load cannot explain, such as two owners, must be reported through
// testing.T as usual and are not retried. Check for them in a cleanup function, as the lab does, so
// that an attempt that returns early cannot skip the check.
func Passes(t Parent, run func(*testing.T, RetryFunc)) {
	t.Helper()
	for n := 1; ; n++ {
		var reasons []string
		passed := t.Run(fmt.Sprintf("attempt %d", n), func(t *testing.T) {
			run(t, func(format string, args ...any) {
				t.Helper()
				reasons = append(reasons, fmt.Sprintf(format, args...))
				if n == maxAttempts {
					t.Errorf(format, args...)
				}
			})
		})
		if len(reasons) == 0 {
			return
		}
		if !passed {
			if n < maxAttempts {
				t.Logf("the failed attempt also reported:\n%s", strings.Join(reasons, "\n"))
			}
			return
		}
		RecordRetry(t, "%s", strings.Join(reasons, "\n"))
		time.Sleep(time.Duration(n*n) * retryPause)
	}
}

// maxStalls is the number of times that RetryStalled calls an operation.
const maxStalls = 5

// RetryStalled calls op, which reports whether it succeeded, and repeats a call that failed only
// after timeout had passed. It is for an operation with a short built-in timeout, which expires if
// the test process stalls. An earlier failure has another cause and is final. The caller checks the
// result of the last call.
func RetryStalled(t testing.TB, timeout time.Duration, op func() (ok bool)) {
	t.Helper()
	for n := 1; ; n++ {
		start := time.Now()
		ok := op()
		elapsed := time.Since(start)
		if ok || elapsed < timeout || n == maxStalls {
			return
		}
		RecordRetry(t, "a call with a timeout of %v failed after %v", timeout, elapsed.Round(time.Millisecond))
	}
}
