package daemon

import (
	"log/slog"
	"os"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
)

// systemd cannot limit the daemon's stop. It forgets EXTEND_TIMEOUT_USEC at each `systemctl daemon-reload`, and
// would then kill a daemon that waits for a hook or for connections, and it disarms the watchdog when a stop
// begins. The unit therefore has no stop timeout. Instead, the kernel kills the daemon if its stop makes no progress,
// or if its event loop stands still. The latter applies only with WatchdogSec, because a user who turns the watchdog
// off, for example to attach a debugger, wants no such kill.

// stuckTimeout is how long a stop may take without an extension, and how long the event loop may stand still.
// It exceeds the unit's WatchdogSec, so that systemd's SIGABRT can produce stack traces first.
const stuckTimeout = 20 * time.Second

// A killDeadline decides when the kernel kills the process. It is safe for concurrent use. The zero value does
// nothing.
type killDeadline struct {
	mu        sync.Mutex
	killAfter func(time.Duration) // replaces the previous deadline
	// loopTimeout is how long the event loop may go without a keepalive.
	loopTimeout time.Duration
	// Each of the two deadlines is zero while it does not apply.
	loopBy, exitBy time.Time
}

// processDeadline is the deadline of this process. The functions in notify.go keep it in step with systemd.
var processDeadline killDeadline

// enforce makes the kernel enforce the deadline for the rest of the process's life, if systemd runs the daemon.
func (d *killDeadline) enforce(log *slog.Logger) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	timer, err := newKillTimer()
	if err != nil {
		log.Warn("nothing will kill the daemon if it hangs while it stops; set TimeoutStopSec in its unit", "error", err)
		return
	}
	watchdog, _ := sd.SdWatchdogEnabled(false) // newWatchdogFunc logs the error
	d.mu.Lock()
	defer d.mu.Unlock()
	d.killAfter = timer.set
	d.loopTimeout = max(stuckTimeout, 2*watchdog)
}

// onKeepalive records that the event loop is running.
func (d *killDeadline) onKeepalive() {
	d.update(func(now time.Time) { d.loopBy = now.Add(d.loopTimeout) })
}

// onStop records that the stop has begun. Further calls do not postpone the deadline.
func (d *killDeadline) onStop() {
	d.update(func(now time.Time) {
		if d.exitBy.IsZero() {
			d.exitBy = now.Add(stuckTimeout)
		}
	})
}

// onLoopExit records that the event loop has exited. The daemon then waits for no more connections, so an
// earlier extension for them ends.
func (d *killDeadline) onLoopExit() {
	d.update(func(now time.Time) {
		d.loopBy = time.Time{}
		d.exitBy = now.Add(stuckTimeout)
	})
}

// extend lets a stop that has begun take at least the time by from now.
func (d *killDeadline) extend(by time.Duration) {
	d.update(func(now time.Time) {
		if extended := now.Add(by); !d.exitBy.IsZero() && extended.After(d.exitBy) {
			d.exitBy = extended
		}
	})
}

// update calls change with d.mu held, and then sets the kernel's timer to the earlier of the two deadlines.
func (d *killDeadline) update(change func(now time.Time)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.killAfter == nil {
		return
	}
	now := time.Now()
	change(now)
	next := d.exitBy
	if next.IsZero() || !d.loopBy.IsZero() && d.loopBy.Before(next) {
		next = d.loopBy
	}
	if !next.IsZero() {
		d.killAfter(next.Sub(now))
	}
}
