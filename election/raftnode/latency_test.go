package raftnode

import (
	"testing"
	"time"
)

func TestLatency(t *testing.T) {
	var l latencyRecorder
	for _, d := range []time.Duration{500 * time.Microsecond, 501 * time.Microsecond, time.Minute} {
		l.add(d)
	}
	got := l.get()
	if got.Count != 3 || got.Sum != time.Minute+1001*time.Microsecond {
		t.Errorf("histogram of three samples = %+v, want Count 3 and Sum 1m0.001001s", got)
	}
	if got.Classes[0] != 1 || got.Classes[1] != 2 || got.Classes[len(got.Classes)-1] != 2 {
		t.Errorf("histogram buckets = %v, want 1 in the first, and 2 in the second and the last", got.Classes)
	}
}
