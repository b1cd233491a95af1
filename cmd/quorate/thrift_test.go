package main

import (
	"testing"
	"testing/synctest"
	"time"
)

// A daemon has all its threads at once when something happens, and as long as it works hard for something that its loop does not see.
func TestDozer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		procs, taken := 4, time.Duration(0)
		d := &dozer{procs: procs, taken: func() time.Duration { return taken }, set: func(n int) int { procs = n; return 0 }}
		for i, step := range []struct {
			after, took time.Duration
			calm        bool
			procs       int
		}{{0, 0, true, 1}, {0, 0, false, 4}, {dozeLook, dozeMost, true, 1}, {dozeLook, dozeMost + 1, true, 4}, {1, 0, true, 4}, {dozeLook, 0, true, 1}} {
			time.Sleep(step.after)
			taken += step.took
			d.round(step.calm)
			if synctest.Wait(); procs != step.procs {
				t.Errorf("step %d: %d threads may run, want %d", i, procs, step.procs)
			}
		}
	})
}
