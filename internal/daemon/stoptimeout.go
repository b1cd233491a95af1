package daemon

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/hooks"
	"github.com/quorate/quorate/internal/util/subprocess"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// While a hook runs during the shutdown, the daemon asks systemd every stopExtensionInterval for
	// stopExtension more time. The hook's own timeout limits the wait, instead of TimeoutStopSec.
	stopExtensionInterval = 2 * time.Second
	stopExtension         = 15 * time.Second
	// expendableStopTimeout is how long expendable hooks may delay the daemon's stop while the host is
	// shutting down. It is below the unit's TimeoutStopSec, so that the hooks that are queued behind
	// them still run, and the daemon exits cleanly.
	expendableStopTimeout = 10 * time.Second
	// systemStateTimeout limits the wait for a reply from systemd.
	systemStateTimeout = 2 * time.Second
)

// hookRunner is the part of hooks.Runner that superviseStop needs.
type hookRunner interface {
	Unfinished() hooks.Unfinished
	CutShortExpendable()
}

// awaitShutdown returns when begun is closed or ctx is done. A node may first wait for a starting
// voter. That wait is shorter than TimeoutStopSec, and awaitShutdown then extends the timeout through
// send, so that the wait takes no time from the hooks.
func awaitShutdown(ctx context.Context, begun <-chan struct{}, send func(state string)) {
	extender := newTimeoutExtender(send)
	select {
	case <-begun:
		extender.Advance()
	case <-ctx.Done():
	}
}

// superviseStop extends the stop timeout through send while hooks are running, until ctx is done.
//
// Expendable hooks get no extension while the host is shutting down. systemd then queues most jobs
// behind the daemon's stop, so a script that runs systemctl would wait for its whole timeout.
func superviseStop(ctx context.Context, runner hookRunner, isHostStopping func() bool, send func(state string)) {
	start := time.Now()
	for syncx.Sleep(ctx, stopExtensionInterval) {
		unfinished := runner.Unfinished()
		needsTime := unfinished.Essential > 0
		switch {
		case unfinished.Expendable == 0:
		case !isHostStopping():
			needsTime = true
		case time.Since(start) >= expendableStopTimeout:
			runner.CutShortExpendable()
		}
		if needsTime {
			send(extensionMessage())
		}
	}
}

// extensionMessage returns the notification that postpones systemd's start or stop timeout, and the
// watchdog, until stopExtension from now. systemd ignores it for a timeout that ends later.
func extensionMessage() string {
	return fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", stopExtension.Microseconds())
}

// A timeoutExtender extends systemd's start or stop timeout while the fence or the shutdown makes
// progress. There is no timer, so that systemd still kills a daemon that is stuck. A timeoutExtender is
// not safe for concurrent use.
type timeoutExtender struct {
	send func(state string)
	last time.Time // of the last extension or, before the first one, of the creation
}

func newTimeoutExtender(send func(state string)) *timeoutExtender {
	return &timeoutExtender{send: send, last: time.Now()}
}

// Advance implements fence.Progress.
func (e *timeoutExtender) Advance() {
	if time.Since(e.last) >= stopExtensionInterval {
		e.last = time.Now()
		e.send(extensionMessage())
	}
}

// A systemState asks systemd for the state of the host. It is safe for concurrent use.
type systemState struct {
	stopping atomic.Bool // remembered, because a shutdown is irreversible and thousands of hooks may ask
}

// isStopping reports whether the host is shutting down or rebooting. It returns false if the daemon does
// not run under systemd, or if systemd does not reply.
func (s *systemState) isStopping() bool {
	if s.stopping.Load() {
		return true
	}
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), systemStateTimeout)
	defer cancel()
	job := subprocess.Job{Argv: []string{"systemctl", "is-system-running"}}
	state, _ := subprocess.Run(ctx, job) // fails in every state but "running"
	if strings.TrimSpace(state) == "stopping" {
		s.stopping.Store(true)
	}
	return s.stopping.Load()
}
