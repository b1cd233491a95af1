package values

import (
	"testing"
	"time"
)

func TestAgeFlag(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"2d":           48 * time.Hour,
		"1d12h":        36 * time.Hour,
		"1.5D":         36 * time.Hour,
		"1 day 30 min": 24*time.Hour + 30*time.Minute,
		"2 days":       48 * time.Hour,
		"-1d":          -24 * time.Hour,
		"90 seconds":   90 * time.Second,
	} {
		var got time.Duration
		if err := NewAgeFlag(&got).Set(text); err != nil || got != want {
			t.Errorf("Set(%q) = %v and stores %v, want %v", text, err, got, want)
		}
	}
	for _, text := range []string{"", "d", "2", "1d12", "1.2.3d", "2dx", "999999d"} {
		var got time.Duration
		if err := NewAgeFlag(&got).Set(text); err == nil {
			t.Errorf("Set(%q) stores %v, want an error", text, got)
		}
	}
}
