// Package eventually provides polling and retries for tests that use real clocks and processes on a
// machine that may be busy.
//
// Such a test should assert only what holds on every machine: safety properties and eventual
// outcomes. Latency is measured separately, in tests/tools/bench and in virtual time. A retry is
// the last resort, because an intermittent defect passes a second attempt too. Record each retry
// with [RecordRetry], so that it appears in the summary of `make test`.
package eventually

import (
	"testing"
	"time"
)

// Slack is the extra time allowed on a busy machine, beyond what an idle machine needs.
const Slack = 3 * time.Minute

// True polls until cond returns true, and fails the test if that takes longer than timeout plus
// Slack. desc describes the awaited event for the failure message. timeout is the time needed on an
// idle machine. The pause between polls grows with the time that cond takes, for example when cond
// starts a process.
func True(t testing.TB, desc string, timeout time.Duration, cond func() bool) {
	t.Helper()
	for start, lastPoll := time.Now(), time.Now(); !cond(); lastPoll = time.Now() {
		if elapsed := time.Since(start); elapsed > timeout+Slack {
			t.Fatalf("timed out after %v waiting for this condition: %s", elapsed.Round(time.Second), desc)
		}
		time.Sleep(min(10*time.Millisecond+10*time.Since(lastPoll), 200*time.Millisecond))
	}
}
