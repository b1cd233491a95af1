package daemon

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/clock"
)

// serviceManager tells systemd, or nobody.
var serviceManager = newNotifier(func(state string) {
	_, _ = sd.SdNotify(false, state) // an error means that nobody listens
})

// notify tells systemd something. Without systemd it does nothing. It never waits, because systemd may not read its socket for a
// while, and the loop that renews leases calls it.
func notify(state string) { serviceManager.enqueue(state) }

// A notifier tells systemd one thing after the other, in the order in which they came.
type notifier struct {
	send     func(state string) // may wait
	mu       sync.Mutex
	lastSent chan struct{} // closed when everything was sent
}

func newNotifier(send func(string)) *notifier {
	n := &notifier{send: send, lastSent: make(chan struct{})}
	close(n.lastSent)
	return n
}

const (
	watchdogMessage = "WATCHDOG=1"
	// ending is said when the loop is over. Its last sign of life has had systemd watch the daemon again, though that is stopping
	// already, and hooks may take longer than the unit's WatchdogSec. TimeoutStopSec still bounds the end.
	finalStopMessage = "STOPPING=1\nWATCHDOG_USEC=60000000"
)

// stopping says that the daemon ends, and how long that may take: open connections that go on here end first. TimeoutStopSec would kill
// it before. A second signal ends it at once.
func stoppingMessage(doc fsm.Document) string {
	var maxKeep time.Duration
	for _, g := range doc.Groups {
		maxKeep = max(maxKeep, g.KeepFor)
	}
	if maxKeep == 0 {
		return "STOPPING=1"
	}
	return fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", (maxKeep + time.Minute).Microseconds())
}

// tell returns at once. It drops a sign of life that cannot be sent now.
func (n *notifier) enqueue(state string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	prev, sent := n.lastSent, make(chan struct{})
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

// finish waits until everything was sent, so that the last words are not lost with the process. It waits no longer than most.
func (n *notifier) flush(timeout time.Duration) {
	n.mu.Lock()
	sent := n.lastSent
	n.mu.Unlock()
	select {
	case <-sent:
	case <-time.After(timeout):
	}
}

// watchdog returns what is called in each round of the agent's loop. That feeds the watchdog of systemd, if there is one, at most once
// in every third of its interval.
func newWatchdogFunc(log *slog.Logger) (beat func()) {
	interval, err := sd.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("the service manager's watchdog is not fed", "error", err)
	}
	var last election.Instant
	return func() {
		if interval > 0 && clock.Now().Sub(last) >= interval/3 {
			last = clock.Now()
			notify(watchdogMessage)
		}
	}
}
