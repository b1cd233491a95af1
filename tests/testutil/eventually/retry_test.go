package eventually

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A recorder collects the retries that a test records, so that they do not reach the test runner.
type recorder struct {
	testing.TB
	retries []string
}

func (r *recorder) Attr(key, value string) {
	if key == RetryAttr {
		r.retries = append(r.retries, value)
	}
}

func TestRecordRetry(t *testing.T) {
	r := &recorder{TB: t}
	RecordRetry(r, "n%d stalled\r\nthe log follows", 2)
	if want := []string{"n2 stalled"}; !slices.Equal(r.retries, want) {
		t.Errorf("RecordRetry recorded %q, want %q", r.retries, want)
	}
}

func TestPasses(t *testing.T) {
	retryPause = 0
	for failures := range maxAttempts {
		r := &subtestRecorder{recorder: recorder{TB: t}, t: t}
		attempts := 0
		Passes(r, func(_ *testing.T, retry RetryFunc) {
			attempts++
			if attempts <= failures {
				retry("first reason")
				retry("second reason")
			}
		})
		if attempts != failures+1 {
			t.Errorf("Passes made %d attempts of a test that fails %d times, want %d", attempts, failures, failures+1)
		}
		if want := slices.Repeat([]string{"first reason"}, failures); !slices.Equal(r.retries, want) {
			t.Errorf("Passes recorded the retries %q, want %q", r.retries, want)
		}
	}
}

// A subtestRecorder is a recorder that can run subtests.
type subtestRecorder struct {
	recorder
	t *testing.T
}

func (r *subtestRecorder) Run(name string, f func(*testing.T)) bool { return r.t.Run(name, f) }

// A failingParent is a recorder that reports each of its subtests as failed.
type failingParent struct{ subtestRecorder }

func (p *failingParent) Run(name string, f func(*testing.T)) bool {
	p.t.Run(name, f)
	return false
}

func TestPasses_failureIsFinal(t *testing.T) {
	attempts := 0
	Passes(&failingParent{subtestRecorder{recorder: recorder{TB: t}, t: t}}, func(_ *testing.T, retry RetryFunc) {
		attempts++
		retry("a stall")
	})
	if attempts != 1 {
		t.Errorf("Passes made %d attempts of a test that fails and also asks for a retry, want 1", attempts)
	}
}

func TestRetryStalled(t *testing.T) {
	for name, tc := range map[string]struct {
		takes     time.Duration
		failures  int
		wantCalls int
	}{
		"slow success":       {time.Second, 0, 1},
		"early failure":      {time.Second - 1, 1, 1},
		"one timeout":        {time.Second, 1, 2},
		"permanent timeouts": {time.Second, 100, maxStalls},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t}
			calls := 0
			RetryStalled(r, time.Second, func() bool {
				time.Sleep(tc.takes)
				calls++
				return calls > tc.failures
			})
			if calls != tc.wantCalls {
				t.Errorf("%s: RetryStalled called the operation %d times, want %d", name, calls, tc.wantCalls)
			}
			if len(r.retries) != tc.wantCalls-1 {
				t.Errorf("%s: RetryStalled recorded %d retries, want %d", name, len(r.retries), tc.wantCalls-1)
			}
		})
	}
}
