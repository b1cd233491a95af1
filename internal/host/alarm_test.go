package host

import (
	"testing"
	"time"

	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/tests/testutil/must"
)

// The alarm must not fire early, must fire each time that it was set, and must not fire after
// Close.
func TestAlarm(t *testing.T) {
	a := must.Get(NewAlarm())(t)
	began := clock.Now()
	a.Set(began.Add(time.Hour))
	const ms = time.Millisecond
	for _, at := range []time.Duration{5 * ms, 5 * ms, 10 * ms, -time.Hour, -time.Hour} {
		a.Set(began.Add(at))
		a.Set(began.Add(at))
		if !a.Wait() {
			t.Fatalf("Wait() with the alarm set to %v after the start = false, want true", at)
		}
		if now := clock.Now(); now.Before(began.Add(at)) {
			t.Errorf("the alarm fired %v after the start, want no earlier than %v", now.Sub(began), at)
		}
	}
	fired := make(chan bool)
	go func() { fired <- a.Wait() }()
	a.Close()
	if <-fired {
		t.Error("Wait() after Close = true, want false")
	}
	a.Set(clock.Now()) // this must do nothing
}
