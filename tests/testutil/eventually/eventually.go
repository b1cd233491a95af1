// Package eventually provides polling and retries for tests that use real clocks and processes on a
// machine that may be busy.
//
// Such a test should assert only what holds on every machine: safety properties and eventual
// outcomes. Latency is measured separately, in tests/tools/bench and in virtual time. A failure
// that machine load alone can cause is retried.
package eventually

import (
	"fmt"
	"testing"
	"time"
)

// Slack is the extra time allowed on a busy machine, beyond what an idle machine needs.
const Slack = 3 * time.Minute

// True polls until cond returns true, and fails the test if that takes longer than timeout plus
// Slack. timeout is the time needed on an idle machine. The pause between polls grows with the time
// that cond takes, for example when cond starts a process.
func True(t testing.TB, desc string, timeout time.Duration, cond func() bool) {
	t.Helper()
	for start, lastPoll := time.Now(), time.Now(); !cond(); lastPoll = time.Now() {
		if elapsed := time.Since(start); elapsed > timeout+Slack {
			t.Fatalf("not within %v: %s", elapsed.Round(time.Second), desc)
		}
		time.Sleep(min(10*time.Millisecond+10*time.Since(lastPoll), 200*time.Millisecond))
	}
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

// Passes runs a test until an attempt completes without calling its RetryFunc. It fails if all
// maxAttempts attempts call it, because a real bug shows up every time. Failures that load cannot
// explain, such as two owners, must be reported through testing.T as usual and are not retried.
func Passes(t *testing.T, run func(*testing.T, RetryFunc)) {
	t.Helper()
	for n := 1; ; n++ {
		softFailures := 0
		passed := t.Run(fmt.Sprintf("attempt %d", n), func(t *testing.T) {
			run(t, func(format string, args ...any) {
				t.Helper()
				softFailures++
				if n == maxAttempts {
					t.Errorf(format, args...)
				} else {
					t.Logf("retrying, because this machine may be busy: "+format, args...)
				}
			})
		})
		if !passed || softFailures == 0 {
			return
		}
		time.Sleep(time.Duration(n*n) * retryPause)
	}
}
