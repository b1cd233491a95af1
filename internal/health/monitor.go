package health

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/subprocess"
	"github.com/quorate/quorate/internal/util/syncx"
)

// Lower bounds for a check's interval and timeout, in case the configuration came from a node that
// accepts smaller values.
const (
	minInterval = 100 * time.Millisecond
	minTimeout  = 10 * time.Millisecond
)

// hangGracePeriod is how long a run may take to return after its timeout before it counts as hung.
const hangGracePeriod = 200 * time.Millisecond

// The maximum lengths of a failure reason and of a program's output, in runes.
const (
	maxReasonLen = 300
	maxOutputLen = 200
)

// A monitor runs one check periodically. The fields declared below the running field may be used
// only by the monitor's goroutine until that goroutine has exited.
type monitor struct {
	c         *Checker
	spec      spec
	cancel    context.CancelFunc
	requested syncx.Signal // asks for an extra run
	demanded  syncx.Signal // likewise, but regardless of ranExtra
	running   sync.WaitGroup

	state   checkState
	attempt attempt // zero between runs, so that its nil channels block
	// ranExtra is true if an extra run has started since the last scheduled start.
	ranExtra bool
	// hasPassed is true if the previous run has passed. Unlike state, it ignores earlier definitions of the check.
	hasPassed bool
	reported  core.CheckResult // the last result passed to Options.Report
}

// An attempt is a run of a check that is in progress.
type attempt struct {
	started time.Time
	result  chan error
	// Fires if the run has not returned after its timeout and hangGracePeriod.
	hangTimer <-chan time.Time
	hung      bool // the run has already been counted as a failure
	// scheduled is false for an extra run, unless that run has displaced a scheduled one.
	scheduled bool
	request   uint64 // the result of Checker.latestRequest before the run started
}

// startMonitor starts a monitor for s. The initial state is carried over from the previous
// definition of the check if there was one.
func (c *Checker) startMonitor(ctx context.Context, s spec, state checkState) *monitor {
	ctx, cancel := context.WithCancel(ctx)
	state.rise = max(s.check.Rise, 1)
	state.fall = max(s.check.Fall, 1)
	m := &monitor{c: c, spec: s, cancel: cancel, requested: syncx.NewSignal(), demanded: syncx.NewSignal(), state: state}
	m.running.Go(func() {
		defer cancel()
		m.run(ctx)
	})
	return m
}

// stop stops the monitor and returns its final state. The monitor reports nothing after stop
// returns.
func (m *monitor) stop() checkState {
	m.cancel()
	m.running.Wait()
	return m.state
}

func (m *monitor) interval() time.Duration { return max(m.spec.check.Interval, minInterval) }
func (m *monitor) timeout() time.Duration  { return max(m.spec.check.Timeout, minTimeout) }

func (m *monitor) run(ctx context.Context) {
	probe := m.c.makeProbe(m.spec, m.c.opt.Node)
	started := time.Now()
	wait := time.After(0)
	for {
		select {
		case <-ctx.Done():
			return
		case <-wait:
			jitter := scheduleJitter(m.spec.check.Name, m.interval())
			next := started.Add(nextRunOffset(time.Since(started), m.interval(), jitter))
			wait = time.After(time.Until(next))
			m.onScheduledStart(ctx, probe)
		case <-m.extraRunRequests():
			m.ranExtra = true
			m.startAttempt(ctx, probe, false)
		case <-m.whenIdle(m.demanded):
			m.startAttempt(ctx, probe, false)
		case <-m.attempt.hangTimer:
			m.attempt.hung = true
			m.recordResult(m.attempt, fmt.Errorf("%w (timeout %s), and cannot be cancelled", errTimeout, m.timeout()))
		case err := <-m.attempt.result:
			if ctx.Err() == nil { // the result of a cancelled run says nothing about the service
				m.finishAttempt(err)
			}
		}
	}
}

// extraRunRequests returns the channel of requests for an extra run, or nil while no such run may
// start.
func (m *monitor) extraRunRequests() syncx.Signal {
	if m.ranExtra {
		return nil
	}
	return m.whenIdle(m.requested)
}

// whenIdle returns requests if the check has a result and no run is in progress, and otherwise nil.
func (m *monitor) whenIdle(requests syncx.Signal) syncx.Signal {
	if m.attempt.result != nil || !m.state.known {
		return nil
	}
	return requests
}

// onScheduledStart starts a run unless the previous one is still in progress. A hung run counts as
// another failure at each scheduled start.
func (m *monitor) onScheduledStart(ctx context.Context, probe probe) {
	m.ranExtra = false
	if m.attempt.result == nil {
		m.startAttempt(ctx, probe, true)
		return
	}
	m.attempt.scheduled = true
	if a := m.attempt; a.hung {
		m.recordResult(a, fmt.Errorf("the run that started %s ago cannot be cancelled: it is stuck in the kernel, "+
			"for example on an unresponsive network file system", time.Since(a.started).Round(time.Second)))
	}
}

// startAttempt starts a run, which also satisfies a pending request for an extra run.
func (m *monitor) startAttempt(ctx context.Context, probe probe, scheduled bool) {
	for _, requests := range []syncx.Signal{m.requested, m.demanded} {
		select {
		case <-requests:
		default:
		}
	}
	// The run's time begins when no trial holds it up any longer.
	hangTimer := time.NewTimer(math.MaxInt64)
	a := attempt{
		started:   time.Now(),
		result:    make(chan error, 1),
		hangTimer: hangTimer.C,
		scheduled: scheduled,
		request:   m.c.latestRequest(),
	}
	m.attempt = a
	hasPassed := m.hasPassed
	m.c.runs.Go(func() {
		a.result <- m.c.gate.runCheck(ctx, m.spec, hasPassed, func(ctx context.Context) error {
			hangTimer.Reset(m.timeout() + hangGracePeriod)
			defer hangTimer.Stop()
			ctx, cancel := context.WithTimeout(ctx, m.timeout())
			defer cancel()
			return probe(ctx)
		})
	})
}

// finishAttempt records the result of a run, unless the run was already counted as hung.
func (m *monitor) finishAttempt(err error) {
	a := m.attempt
	m.attempt = attempt{}
	if !a.hung {
		m.recordResult(a, withTimeout(err, m.timeout()))
	}
}

// withTimeout adds the check's timeout to the error of a run that has exceeded it.
func withTimeout(err error, timeout time.Duration) error {
	if errors.Is(err, errTimeout) || errors.Is(err, subprocess.ErrKilled) {
		return fmt.Errorf("%w (timeout %s)", err, timeout)
	}
	return err
}

// recordResult updates the state with a result of a, and logs and reports the state if necessary.
func (m *monitor) recordResult(a attempt, err error) {
	name := m.spec.check.Name
	m.hasPassed = err == nil
	if err != nil {
		m.state.lastFailure = describeFailure(err)
		m.c.opt.Log.Debug("health check attempt failed", "check", name, "error", m.state.lastFailure.String())
	}
	before := m.state
	changed := false
	if a.scheduled {
		changed = m.state.observe(err == nil)
	}
	m.state.observeRun(err == nil, a.scheduled)
	if changed {
		m.logChange(before)
	}
	r := core.CheckResult{Check: name, Pass: m.state.pass}
	if !r.Pass {
		r.Reason = m.state.lastFailure.Text
		r.Output = m.state.lastFailure.Output
	}
	if !m.spec.check.OwnerOnly && !m.spec.check.RequiresRole() {
		r.LastRun = m.state.lastRun
		r.Request = a.request
	}
	// A role check fails for as long as the node is a replica, so its first error would become outdated.
	hasNewError := m.spec.check.RequiresRole() && r.Reason != m.reported.Reason
	if changed || hasNewError || r.LastRun != m.reported.LastRun || r.Request != m.reported.Request {
		m.reported = r
		m.c.report(m.spec, r)
	}
}

// logChange logs the check's state if it differs from the state before.
func (m *monitor) logChange(before checkState) {
	name := m.spec.check.Name
	failure := m.state.lastFailure.String()
	switch after := m.state; {
	case before.known && before.pass == after.pass:
		// The check was reconfigured, but its result is the same.
	case after.pass:
		m.c.opt.Log.Info("health check passed", "check", name)
	case m.spec.check.SelectsRole:
		// The failure is normal on a replica, but does not prove that this node is one.
		m.c.opt.Log.Info("role check fails", "check", name, "error", failure)
	case after.starting:
		m.c.opt.Log.Info("owner-only health check has not passed yet", "check", name, "error", failure)
	default:
		m.c.opt.Log.Warn("health check failed", "check", name, "error", failure)
	}
}

// A probe performs one run of a check. It returns nil if the check passes, and otherwise an error
// with a one-line explanation. It returns when its context is done, unless it is blocked in the
// kernel.
type probe func(context.Context) error

// buildProbe returns the probe for a check. If the check is invalid, it returns a probe that always
// fails with the reason.
func buildProbe(s spec, node string) probe {
	p, err := newProbe(s, node)
	if err != nil {
		return func(context.Context) error { return err }
	}
	return p
}

func newProbe(s spec, node string) (probe, error) {
	switch c := s.check; {
	case c.HTTP != nil:
		return httpProbe(*c.HTTP)
	case c.TCP != "":
		return tcpProbe(c.TCP), nil
	case c.ICMP != "":
		return icmpProbe(c.ICMP), nil
	case c.Command != nil:
		return commandProbe(s, node), nil
	case c.Process != "":
		return processProbe("/proc", c.Process), nil
	case c.File != nil:
		return fileProbe(*c.File)
	case c.Systemd != "":
		return systemdProbe(c.Systemd), nil
	}
	return nil, errors.New("unknown health check type: this node is too old for the cluster configuration; upgrade it")
}
