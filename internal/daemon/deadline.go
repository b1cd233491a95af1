package daemon

import (
	"log/slog"
	"os"
	"strconv"
	"strings"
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

// A killDeadline derives from the notifications to systemd when the process must be killed. It is safe for
// concurrent use. The zero value does nothing.
type killDeadline struct {
	mu        sync.Mutex
	killAfter func(time.Duration) // replaces the previous deadline
	// loopTimeout is how long the event loop may go without a keepalive.
	loopTimeout time.Duration
	// Each of the two deadlines is zero while it does not apply.
	loopBy, exitBy time.Time
}

// processDeadline observes every call of notify.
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

// observe updates the deadline for a notification.
func (d *killDeadline) observe(state string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.killAfter == nil {
		return
	}
	now := time.Now()
	switch {
	case state == watchdogMessage:
		d.loopBy = now.Add(d.loopTimeout)
	case state == finalStopMessage: // the loop has exited, and waits for no more connections
		d.loopBy = time.Time{}
		d.exitBy = now.Add(stuckTimeout)
	case strings.HasPrefix(state, stopMessage) && d.exitBy.IsZero():
		d.exitBy = now.Add(stuckTimeout)
	}
	if extended := now.Add(extensionIn(state)); !d.exitBy.IsZero() && extended.After(d.exitBy) {
		d.exitBy = extended
	}
	next := d.exitBy
	if next.IsZero() || !d.loopBy.IsZero() && d.loopBy.Before(next) {
		next = d.loopBy
	}
	if !next.IsZero() {
		d.killAfter(next.Sub(now))
	}
}

// extensionIn returns the time that a notification asks for, or zero.
func extensionIn(state string) time.Duration {
	_, value, _ := strings.Cut(state, extendKey)
	micros, _ := strconv.ParseInt(value, 10, 64) // zero without the key, which comes last in a message
	return time.Duration(micros) * time.Microsecond
}
