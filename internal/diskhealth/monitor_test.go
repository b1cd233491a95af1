package diskhealth

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // a timer goroutine reports too
		var reports []Health
		m := NewMonitor(time.Second)
		m.OnChange = func(h Health) {
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, h)
		}
		full := errors.New("full")
		began := time.Now()
		hang := make(chan struct{})
		ended := make(chan error)
		go func() { ended <- m.TrackWrite(func() error { <-hang; return nil }) }()
		expect := func(when string, want ...Health) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if len(reports) != len(want) {
				t.Fatalf("disk health reports %s = %+v, want %+v", when, reports, want)
			}
			for i := range want {
				if !reports[i].StalledSince.Equal(want[i].StalledSince) || reports[i].Err != want[i].Err {
					t.Fatalf("disk health reports %s = %+v, want %+v", when, reports, want)
				}
			}
			reports = nil
		}
		time.Sleep(time.Second - 1)
		expect("just before the stall threshold")
		time.Sleep(time.Nanosecond)
		expect("at the stall threshold", Health{StalledSince: began})
		if err := m.TrackWrite(func() error { return full }); err != full {
			t.Fatalf("TrackWrite() = %v, want the write's error %q", err, full)
		}
		expect("after another write failed", Health{StalledSince: began, Err: full})
		close(hang)
		must.Do(t, <-ended)
		expect("after the slow write succeeded", Health{})
	})
}
