package main

import (
	"testing"
	"time"
)

func TestLongestPause(t *testing.T) {
	// Pauses of up to 220 ms are survived only if they start soon after a heartbeat.
	runs := 0
	got, err := longestPause(func(pause time.Duration) (bool, error) {
		runs++
		lucky := runs%5 != 0
		return pause <= 160*time.Millisecond || pause <= 220*time.Millisecond && lucky, nil
	})
	if want := 160 * time.Millisecond; got != want || err != nil {
		t.Errorf("longestPause() = %v, %v; want %v, nil", got, err, want)
	}
}

// TestLongestPause_noThreshold checks that a broken measurement yields no figure.
func TestLongestPause_noThreshold(t *testing.T) {
	for _, survives := range []bool{false, true} {
		if got, err := longestPause(func(time.Duration) (bool, error) { return survives, nil }); err == nil {
			t.Errorf("longestPause() = %v if survival is always %t, want an error", got, survives)
		}
	}
}
