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
	for _, at := range []time.Duration{5 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, -time.Hour,
		-time.Hour} {
		a.Set(began.Add(at))
		a.Set(began.Add(at))
		if !a.Wait() {
			t.Fatal("it ended")
		}
		if now := clock.Now(); now.Before(began.Add(at)) {
			t.Errorf("set to %v after the start, it woke after %v", at, now.Sub(began))
		}
	}
	ended := make(chan bool)
	go func() { ended <- a.Wait() }()
	a.Close()
	if <-ended {
		t.Error("it woke somebody after Close")
	}
	a.Set(clock.Now()) // this must do nothing
}
