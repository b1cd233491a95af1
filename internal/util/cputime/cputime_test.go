package cputime

import (
	"testing"
	"time"
)

func TestMeasureOmitsSleep(t *testing.T) {
	const pause = 100 * time.Millisecond
	start := time.Now()
	used := Measure(func() { time.Sleep(pause) })
	if limit := time.Since(start) - pause/2; used <= 0 || used > limit {
		t.Errorf("Measure() of a sleep of %v = %v, want more than 0 and at most %v", pause, used, limit)
	}
}
