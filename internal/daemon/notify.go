package daemon

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/clock"
)

// serviceManager sends notifications to systemd, if the daemon runs under it.
var serviceManager = newNotifier(func(state string) {
	_, _ = sd.SdNotify(false, state) // an error means that no service manager is listening
})

// notify sends a state change to systemd, and does nothing without systemd. It never blocks,
// because the lease loop calls it and systemd may leave its socket unread for a while.
func notify(state string) { serviceManager.enqueue(state) }

// A notifier sends messages to systemd asynchronously and in order.
type notifier struct {
	send     func(state string) // may block
	mu       sync.Mutex
	lastSent chan struct{} // closed when all queued messages have been sent
}

func newNotifier(send func(string)) *notifier {
	n := &notifier{send: send, lastSent: make(chan struct{})}
	close(n.lastSent)
	return n
}

const (
	watchdogMessage = "WATCHDOG=1"
	stopMessage     = "STOPPING=1"
)

// notifyStopping reports that the daemon is shutting down. With keep_connections it also extends
// the stop timeout: the daemon waits for its existing client connections, which the new owner
// forwards to it, to end, and the timeout would kill it first. A second signal still stops the
// daemon immediately.
func notifyStopping(doc fsm.Document) {
	processDeadline.onStop()
	var maxKeep time.Duration
	for _, g := range doc.Groups {
		maxKeep = max(maxKeep, g.KeepFor)
	}
	if maxKeep == 0 {
		notify(stopMessage)
		return
	}
	extension := maxKeep + time.Minute
	processDeadline.extend(extension)
	notify(stopMessage + "\n" + extensionMessage(extension))
}

// notifyLoopExit reports that the agent's loop has exited. It extends systemd's watchdog timeout, because
// the hooks of an abrupt shutdown may take longer than the unit's WatchdogSec. The watchdog is still
// active, because the loop's last keepalive re-armed it after the shutdown began.
func notifyLoopExit() {
	processDeadline.onLoopExit()
	notify(stopMessage + "\nWATCHDOG_USEC=60000000")
}

// extendTimeout postpones the start or stop timeout, and systemd's watchdog, until d from now. It does not
// shorten a timeout that ends later.
func extendTimeout(d time.Duration) {
	processDeadline.extend(d)
	notify(extensionMessage(d))
}

func extensionMessage(d time.Duration) string {
	return fmt.Sprint("EXTEND_TIMEOUT_USEC=", d.Microseconds())
}

// enqueue queues a message and returns immediately. It drops a watchdog keepalive while earlier
// messages are still pending.
func (n *notifier) enqueue(state string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	prev := n.lastSent
	sent := make(chan struct{})
	select {
	case <-prev:
	default:
		if state == watchdogMessage {
			return
		}
	}
	n.lastSent = sent
	go func() {
		<-prev
		n.send(state)
		close(sent)
	}()
}

// flush waits up to timeout for all queued messages to be sent, so that the final ones are not lost
// when the process exits.
func (n *notifier) flush(timeout time.Duration) {
	n.mu.Lock()
	sent := n.lastSent
	n.mu.Unlock()
	select {
	case <-sent:
	case <-time.After(timeout):
	}
}

// newWatchdogFunc returns the function that the agent calls in each iteration of its loop. If the
// systemd watchdog is enabled, the function sends a keepalive at most once per third of the
// watchdog interval.
func newWatchdogFunc(log *slog.Logger) (beat func()) {
	interval, err := sd.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("failed to notify the systemd watchdog", "error", err)
	}
	var last election.Instant
	return func() {
		if interval > 0 && clock.Now().Sub(last) >= interval/3 {
			last = clock.Now()
			processDeadline.onKeepalive()
			notify(watchdogMessage)
		}
	}
}
