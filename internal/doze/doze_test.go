package doze

import (
	"testing"
	"testing/synctest"
	"time"
)

// A daemon has all its threads at once when something happens, and for a while after it was stirred or came late.
func TestDoze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		procs := 4
		process.Store(&dozer{procs: procs, late: time.Second, set: func(n int) int { procs = n; return 0 }})
		rounds := func(n int, each time.Duration, calm bool, want int) {
			t.Helper()
			for range n {
				time.Sleep(each)
				Round(calm)
			}
			if synctest.Wait(); procs != want {
				t.Errorf("%d threads may run, want %d", procs, want)
			}
		}
		rounds(1, time.Second, true, 1)
		rounds(1, 0, false, 4)
		rounds(1, 0, true, 1)
		rounds(1, time.Second+1, true, 4)
		rounds(10, time.Second, true, 4)
		rounds(1, 1, true, 1)
		Stir()
		rounds(10, time.Second, true, 4)
		rounds(1, 1, true, 1)
		_ = Awake(func() error { rounds(0, 0, true, 4); rounds(20, time.Second, true, 4); return nil })
		rounds(10, time.Second, true, 4)
		rounds(1, 1, true, 1)
	})
}
