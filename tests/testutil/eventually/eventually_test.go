package eventually

import "testing"

func TestPasses(t *testing.T) {
	retryPause = 0
	tried := 0
	Passes(t, func(t *testing.T, spoilt RetryFunc) {
		if tried++; tried < maxAttempts {
			spoilt("%d of %d", tried, maxAttempts)
		}
	})
	if tried != maxAttempts {
		t.Errorf("%d attempts, want %d", tried, maxAttempts)
	}
	Passes(t, func(*testing.T, RetryFunc) { tried++ })
	if tried != maxAttempts+1 {
		t.Error("what was well is tried again")
	}
}
