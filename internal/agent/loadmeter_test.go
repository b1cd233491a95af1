package agent

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

func TestLoadMeter(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name       string
		busy, idle time.Duration
		iterations int
		want       bool
	}{
		{"idle", 1 * ms, 60 * ms, 100, false},
		{"half busy", 5 * ms, 5 * ms, 100, false},
		{"many short iterations", 4 * ms, 1 * ms, 30, true},
		{"one long iteration after a long idle time", 130 * ms, time.Hour, 1, true},
		{"one short burst", 50 * ms, 0, 2, false},
	} {
		var m LoadMeter
		now := election.Instant(time.Hour)
		got := false
		for range tt.iterations {
			start := now.Add(tt.idle)
			now = start.Add(tt.busy)
			saturated := m.Record(start, now)
			got = got || saturated
		}
		if got != tt.want {
			t.Errorf("%s: Record reported saturation = %t, want %t", tt.name, got, tt.want)
		}
	}
}
