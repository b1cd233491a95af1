package eventually

import "testing"

func TestAttempts(t *testing.T) {
	tried := 0
	Attempts(t, func(t *testing.T, spoilt Spoilt) {
		if tried++; tried < attempts {
			spoilt("%d of %d", tried, attempts)
		}
	})
	if tried != attempts {
		t.Errorf("%d attempts, want %d", tried, attempts)
	}
	Attempts(t, func(*testing.T, Spoilt) { tried++ })
	if tried != attempts+1 {
		t.Error("what was well is tried again")
	}
}
