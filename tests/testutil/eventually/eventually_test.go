package eventually

import "testing"

func TestPasses(t *testing.T) {
	retryPause = 0
	tried := 0
	Passes(t, func(t *testing.T, retry RetryFunc) {
		if tried++; tried < maxAttempts {
			retry("%d of %d", tried, maxAttempts)
		}
	})
	if tried != maxAttempts {
		t.Errorf("%d attempts, want %d", tried, maxAttempts)
	}
	Passes(t, func(*testing.T, RetryFunc) { tried++ })
	if tried != maxAttempts+1 {
		t.Error("a test that passed was run again")
	}
}
