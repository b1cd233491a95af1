package daemon

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/hooks"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fakeRunner runs an expendable hook, and then an essential one.
type fakeRunner struct {
	start                 time.Time
	expendable, essential time.Duration // how long each hook takes
}

func (r *fakeRunner) Unfinished() (u hooks.Unfinished) {
	switch elapsed := time.Since(r.start); {
	case elapsed < r.expendable:
		u.Expendable = 1
	case elapsed < r.expendable+r.essential:
		u.Essential = 1
	}
	return u
}

func (r *fakeRunner) CutShortExpendable() { r.expendable = min(r.expendable, time.Since(r.start)) }

// TestSuperviseStop checks how long the hooks get, that systemd never stops waiting for them, and that
// systemd gets no more extensions once they have finished.
func TestSuperviseStop(t *testing.T) {
	const (
		unitTimeout = 15 * time.Second // TimeoutStopSec
		long        = 10 * time.Minute
		never       = time.Hour
	)
	for name, tt := range map[string]struct {
		expendable, essential time.Duration
		hostStopsAfter        time.Duration
		wantEnd               time.Duration
	}{
		"essential hook":                 {essential: long, hostStopsAfter: never, wantEnd: long},
		"expendable hook":                {expendable: long, hostStopsAfter: never, wantEnd: long},
		"reboot with an essential hook":  {essential: long, wantEnd: long},
		"reboot with an expendable hook": {expendable: long, wantEnd: 10 * time.Second},
		"reboot with a short hook":       {expendable: 9 * time.Second, wantEnd: 9 * time.Second},
		"reboot with both":               {expendable: long, essential: long, wantEnd: 10*time.Second + long},
		"reboot during the stop":         {expendable: long, hostStopsAfter: time.Minute, wantEnd: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &fakeRunner{start: time.Now(), expendable: tt.expendable, essential: tt.essential}
			ctx, cancel := context.WithTimeout(t.Context(), 2*long)
			defer cancel()
			isHostStopping := func() bool { return time.Since(r.start) >= tt.hostStopsAfter }
			killAfter := unitTimeout
			superviseStop(ctx, r, isHostStopping, func(state string) {
				extension := parseExtension(t, state)
				if elapsed := time.Since(r.start); elapsed < killAfter {
					killAfter = elapsed + extension
				}
			})
			if got := r.expendable + r.essential; got != tt.wantEnd {
				t.Errorf("%s: the hooks ended after %v, want %v", name, got, tt.wantEnd)
			}
			if margin := killAfter - tt.wantEnd; margin < 5*time.Second || margin > stopExtension {
				t.Errorf("%s: systemd kills the daemon %v after the hooks, want 5s to %v", name, margin, stopExtension)
			}
			if tt.wantEnd < unitTimeout && killAfter != unitTimeout {
				t.Errorf("%s: the stop timeout = %v, want no extension", name, killAfter)
			}
		})
	}
}

// TestTimeoutExtender checks that systemd waits for a long detachment that begins just before the
// stop timeout, but not for one that is stuck.
func TestTimeoutExtender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var killAt time.Time
		messages := 0
		e := newTimeoutExtender(func(state string) {
			messages++
			killAt = time.Now().Add(parseExtension(t, state))
		})
		time.Sleep(time.Hour)
		killAt = time.Now().Add(100 * time.Millisecond)
		for i := range 2000 {
			time.Sleep(40 * time.Millisecond)
			if time.Now().After(killAt) {
				t.Fatalf("systemd kills the daemon after %d interfaces, want it to wait for all 2000", i)
			}
			e.Advance()
		}
		time.Sleep(time.Hour)
		if messages != 40 {
			t.Errorf("got %d extensions for 80s of progress and an hour without, want 40", messages)
		}
	})
}

func parseExtension(t *testing.T, state string) time.Duration {
	t.Helper()
	var micros int64
	must.Get(fmt.Sscanf(state, "EXTEND_TIMEOUT_USEC=%d", &micros))(t)
	return time.Duration(micros) * time.Microsecond
}

// A wait for a starting voter must leave the shutdown its whole timeout, and an ordinary stop must
// not change the timeout.
func TestAwaitShutdown(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{0: 0, 8 * time.Second: 8*time.Second + stopExtension} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			begun := make(chan struct{})
			time.AfterFunc(wait, func() { close(begun) })
			var extendedTo time.Duration
			awaitShutdown(t.Context(), begun, func(state string) {
				extendedTo = time.Since(start) + parseExtension(t, state)
			})
			if took := time.Since(start); took != wait || extendedTo != want {
				t.Errorf("awaitShutdown returned after %v and extended the timeout to %v, want %v and %v",
					took, extendedTo, wait, want)
			}
		})
	}
}
