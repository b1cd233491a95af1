package eventually

import (
	"testing"
	"testing/synctest"
	"time"
)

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
			calls := 0
			RetryStalled(time.Second, func() bool {
				time.Sleep(tc.takes)
				calls++
				return calls > tc.failures
			})
			if calls != tc.wantCalls {
				t.Errorf("%s: %d calls, want %d", name, calls, tc.wantCalls)
			}
		})
	}
}
