package daemon

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/hooks"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/subprocess"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// While a hook runs during the shutdown, the daemon extends the stop timeout every stopExtensionInterval by
	// stopExtension. The hook's own timeout then limits the wait.
	stopExtensionInterval = 2 * time.Second
	stopExtension         = 15 * time.Second
	// hookPollInterval is how often a stopping daemon looks at its hooks.
	hookPollInterval = 250 * time.Millisecond
	// slowHookDelay is how long a hook must delay the stop to be named in the log.
	slowHookDelay = 2 * time.Second
	// systemStateTimeout limits the wait for a reply from systemd.
	systemStateTimeout = 2 * time.Second
	// systemStateMaxAge is how long the reply is reused, because thousands of hooks may ask.
	systemStateMaxAge = time.Second
)

// hookRunner is the part of hooks.Runner that superviseStop needs.
type hookRunner interface {
	Running() []hooks.Program
	CutShort(hooks.Program)
	CutShortExpendable()
}

// awaitShutdown returns when begun is closed or ctx is done. A node may first wait for a starting
// voter. That wait is shorter than the stop timeout, and awaitShutdown then extends the timeout,
// so that the wait takes no time from the hooks.
func awaitShutdown(ctx context.Context, begun <-chan struct{}, extend func(time.Duration)) {
	extender := newTimeoutExtender(extend)
	select {
	case <-begun:
		extender.Advance()
	case <-ctx.Done():
	}
}

// superviseStop extends the stop timeout while hooks are running, until ctx is done. It logs the hook
// that has been running longest, once that delays the stop.
//
// Expendable hooks are cut short after protocol.ExpendableStopTimeout. systemd may queue the jobs of
// other units behind the daemon's stop, so a script that runs systemctl would wait for its whole timeout of an
// hour. One from before the stop is cut short sooner, and has its own time, so that the hooks behind it get their
// turn. superviseStop returns how long the other expendable hooks have run.
func superviseStop(ctx context.Context, runner hookRunner, extend func(time.Duration), log *slog.Logger) time.Duration {
	extender := newTimeoutExtender(extend)
	began := time.Now()
	var expendableTime time.Duration
	var logged hooks.Program
	isEarlier := func(p hooks.Program) bool {
		// The agent can start the first hook of the stop just before this function begins.
		return p.IsExpendable && (p.Hook.IsStart() || began.Sub(p.Started) > time.Second)
	}
	for syncx.Sleep(ctx, hookPollInterval) {
		running := runner.Running()
		if len(running) == 0 {
			continue
		}
		extender.Advance()
		if p := running[0]; p != logged && min(time.Since(p.Started), time.Since(began)) >= slowHookDelay {
			logged = p
			log.Info("the stop is waiting for a hook", "group", p.Group, "state", string(p.Hook), "program", p.Path)
		}
		if time.Since(began) >= protocol.EarlierHookStopTimeout {
			for _, p := range slicesx.Filter(running, isEarlier) {
				runner.CutShort(p)
			}
		}
		if slices.ContainsFunc(running, func(p hooks.Program) bool { return p.IsExpendable && !isEarlier(p) }) {
			expendableTime += hookPollInterval
		}
		if expendableTime >= protocol.ExpendableStopTimeout {
			runner.CutShortExpendable()
		}
	}
	return expendableTime
}

// A timeoutExtender extends the start or stop timeout while the fence or the shutdown makes
// progress. There is no timer, so that a daemon that is stuck is still killed. A timeoutExtender is
// not safe for concurrent use.
type timeoutExtender struct {
	extend func(time.Duration)
	last   time.Time // of the last extension or, before the first one, of the creation
}

func newTimeoutExtender(extend func(time.Duration)) *timeoutExtender {
	return &timeoutExtender{extend: extend, last: time.Now()}
}

// Advance implements fence.Progress.
func (e *timeoutExtender) Advance() {
	if time.Since(e.last) >= stopExtensionInterval {
		e.last = time.Now()
		e.extend(stopExtension)
	}
}

// A systemState asks systemd for the state of the host. It is safe for concurrent use.
type systemState struct {
	mu       sync.Mutex
	stopping bool // never reset, because a shutdown is irreversible
	askedAt  time.Time
}

// isStopping reports whether the host is shutting down or rebooting. It returns false if the daemon does
// not run under systemd, or if systemd does not reply.
func (s *systemState) isStopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping || time.Since(s.askedAt) < systemStateMaxAge || os.Getenv("NOTIFY_SOCKET") == "" {
		return s.stopping
	}
	ctx, cancel := context.WithTimeout(context.Background(), systemStateTimeout)
	defer cancel()
	job := subprocess.Job{Argv: []string{"systemctl", "is-system-running"}}
	state, _ := subprocess.Run(ctx, job) // fails in every state but "running"
	s.stopping = strings.TrimSpace(state) == "stopping"
	s.askedAt = time.Now()
	return s.stopping
}
