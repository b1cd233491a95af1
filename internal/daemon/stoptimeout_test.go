package daemon

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/hooks"
	"github.com/quorate/quorate/internal/protocol"
)

// A fakeRunner runs its hooks one after another, beginning at start.
type fakeRunner struct {
	start time.Time
	hooks []fakeHook
	isCut bool
	end   time.Duration // when the last hook ended
}

// A fakeHook takes the given time. One without a path stands for a wait for connections.
type fakeHook struct {
	path       string
	takes      time.Duration
	expendable bool
	hook       core.Hook
}

func (r *fakeRunner) Running() []hooks.Program {
	for len(r.hooks) > 0 {
		h := r.hooks[0]
		switch elapsed := time.Since(r.start); {
		case elapsed >= r.end+h.takes || h.expendable && r.isCut:
			r.end = min(elapsed, r.end+h.takes)
			r.hooks = r.hooks[1:]
		case h.path == "":
			return nil
		default:
			return []hooks.Program{{Group: "web", Hook: h.hook, Path: h.path, IsExpendable: h.expendable, Started: r.start.Add(r.end)}}
		}
	}
	return nil
}

func (r *fakeRunner) CutShort(hooks.Program) { r.hooks[0].takes = time.Since(r.start) - r.end }

func (r *fakeRunner) CutShortExpendable() { r.isCut = true }

// TestSuperviseStop checks how long the hooks get, that the stop timeout never ends while one runs, that it is
// not extended once they have finished, and that the log names each slow hook once.
func TestSuperviseStop(t *testing.T) {
	const long = 10 * time.Minute
	imported := func(d time.Duration) fakeHook { return fakeHook{"/imported", d, true, core.HookBackup} }
	endlessMaster := fakeHook{"/master", long, true, core.HookActive}
	essential := fakeHook{"/essential", long, false, core.HookActive}
	for name, tt := range map[string]struct {
		hooks    []fakeHook
		wantEnd  time.Duration
		wantLogs int
	}{
		"essential hook":              {[]fakeHook{essential}, long, 1},
		"expendable hook":             {[]fakeHook{imported(long)}, 10 * time.Second, 1},
		"short expendable hook":       {[]fakeHook{imported(9 * time.Second)}, 9 * time.Second, 1},
		"endless notify_master":       {[]fakeHook{endlessMaster, imported(9 * time.Second)}, 14 * time.Second, 2},
		"two expendable hooks":        {[]fakeHook{imported(6 * time.Second), imported(6 * time.Second)}, 10 * time.Second, 2},
		"expendable, then essential":  {[]fakeHook{imported(long), essential}, 10*time.Second + long, 2},
		"essential, then expendable":  {[]fakeHook{essential, imported(long)}, long + 10*time.Second, 2},
		"a pause between expendables": {[]fakeHook{imported(time.Second), {takes: 12 * time.Second}, imported(time.Second)}, 14 * time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &fakeRunner{start: time.Now(), hooks: tt.hooks}
			ctx, cancel := context.WithTimeout(t.Context(), 2*long)
			defer cancel()
			killAfter := stuckTimeout
			var log strings.Builder
			expendableTime := superviseStop(ctx, r, func(by time.Duration) {
				if elapsed := time.Since(r.start); elapsed < killAfter {
					killAfter = max(killAfter, elapsed+by)
				}
			}, slog.New(slog.NewTextHandler(&log, nil)))
			if (r.end - tt.wantEnd).Abs() > hookPollInterval {
				t.Errorf("%s: the hooks ended after %v, want %v", name, r.end, tt.wantEnd)
			}
			if isUsedUp := expendableTime >= protocol.ExpendableStopTimeout; isUsedUp != r.isCut {
				t.Errorf("%s: superviseStop = %v with the hooks cut short = %t, want %v only if they were",
					name, expendableTime, r.isCut, protocol.ExpendableStopTimeout)
			}
			if margin := killAfter - r.end; margin < 5*time.Second || margin > stopExtension {
				t.Errorf("%s: the daemon is killed %v after the hooks, want 5s to %v", name, margin, stopExtension)
			}
			if got := strings.Count(log.String(), "waiting for a hook"); got != tt.wantLogs {
				t.Errorf("%s: the log names a hook %d times, want %d:\n%s", name, got, tt.wantLogs, &log)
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
		e := newTimeoutExtender(func(by time.Duration) {
			messages++
			killAt = time.Now().Add(by)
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

// A wait for a starting voter must leave the shutdown its whole timeout, and an ordinary stop must
// not change the timeout.
func TestAwaitShutdown(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{0: 0, 8 * time.Second: 8*time.Second + stopExtension} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			begun := make(chan struct{})
			time.AfterFunc(wait, func() { close(begun) })
			var extendedTo time.Duration
			awaitShutdown(t.Context(), begun, func(by time.Duration) {
				extendedTo = time.Since(start) + by
			})
			if took := time.Since(start); took != wait || extendedTo != want {
				t.Errorf("awaitShutdown returned after %v and extended the timeout to %v, want %v and %v",
					took, extendedTo, wait, want)
			}
		})
	}
}
