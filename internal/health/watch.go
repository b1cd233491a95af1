package health

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/util/subprocess"
)

// Bounds for a check that came with less, from a node that allows it.
const (
	minInterval = 100 * time.Millisecond
	minTimeout  = 10 * time.Millisecond
)

// guardWait is how long after its timeout a run may take to end.
const hangGracePeriod = 200 * time.Millisecond

// maxWhy is the longest reason, in runes.
const maxReasonLen = 300

// A watch is one check at work. Only its goroutine uses the fields below running, until it has ended.
type monitor struct {
	c       *Checker
	spec    spec
	cancel  context.CancelFunc
	running sync.WaitGroup

	state   checkState
	attempt attempt // zero while none runs, and then its channels are never ready
}

// An attempt is one run that has not returned.
type attempt struct {
	started   time.Time
	result    chan error
	hangTimer <-chan time.Time // fires if it does not end at its timeout
	hung      bool             // it was already counted as a failure
}

// watch starts one. It goes on with the verdict of an earlier form of the check, if there was one.
func (c *Checker) startMonitor(ctx context.Context, s spec, v checkState) *monitor {
	ctx, cancel := context.WithCancel(ctx)
	v.rise, v.fall = max(s.check.Rise, 1), max(s.check.Fall, 1)
	w := &monitor{c: c, spec: s, cancel: cancel, state: v}
	w.running.Go(func() {
		defer cancel()
		w.run(ctx)
	})
	return w
}

// stop ends the watch and returns its verdict. The watch reports nothing after that.
func (m *monitor) stop() checkState {
	m.cancel()
	m.running.Wait()
	return m.state
}

func (m *monitor) interval() time.Duration { return max(m.spec.check.Interval, minInterval) }
func (m *monitor) timeout() time.Duration  { return max(m.spec.check.Timeout, minTimeout) }

func (m *monitor) run(ctx context.Context) {
	probe := m.c.makeProbe(m.spec, m.c.opt.Node)
	started, wait := time.Now(), time.After(0)
	for {
		select {
		case <-ctx.Done():
			return
		case <-wait:
			wait = time.After(time.Until(started.Add(nextRunOffset(time.Since(started), m.interval(), scheduleJitter(m.spec.check.Name, m.interval())))))
			m.startAttempt(ctx, probe)
		case <-m.attempt.hangTimer:
			m.attempt.hung = true
			m.recordResult(fmt.Errorf("%w (timeout %s), and it cannot be stopped", errTimeout, m.timeout()))
		case err := <-m.attempt.result:
			if ctx.Err() == nil { // a run that was cut off says nothing about the service
				m.finishAttempt(err)
			}
		}
	}
}

// turn starts a run if the previous one has returned. One that does not return counts as a failure each time.
func (m *monitor) startAttempt(ctx context.Context, probe probe) {
	if a := m.attempt; a.result != nil {
		if a.hung {
			m.recordResult(fmt.Errorf("the run that began %s ago has not ended although it was told to: it hangs in the kernel, as on a "+
				"network filesystem that does not answer", time.Since(a.started).Round(time.Second)))
		}
		return
	}
	a := attempt{started: time.Now(), result: make(chan error, 1), hangTimer: time.After(m.timeout() + hangGracePeriod)}
	m.attempt = a
	m.c.runs.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, m.timeout())
		defer cancel()
		a.result <- probe(ctx)
	})
}

// ended handles the result of a run.
func (m *monitor) finishAttempt(err error) {
	counted := m.attempt.hung
	m.attempt = attempt{}
	if errors.Is(err, errTimeout) || errors.Is(err, subprocess.ErrKilled) {
		err = fmt.Errorf("%w (timeout %s)", err, m.timeout())
	}
	if !counted {
		m.recordResult(err)
	}
}

// observe counts one result.
func (m *monitor) recordResult(err error) {
	name := m.spec.check.Name
	if err != nil {
		m.state.lastFailure = subprocess.OneLine(err.Error(), maxReasonLen)
		m.c.opt.Log.Debug("a run of a check failed", "check", name, "error", m.state.lastFailure)
	}
	before := m.state
	if !m.state.observe(err == nil) {
		return
	}
	switch after := m.state; {
	case before.known && before.pass == after.pass: // the check was changed, but its result was not
	case after.pass:
		m.c.opt.Log.Info("check passes", "check", name)
	default:
		m.c.opt.Log.Warn("check fails", "check", name, "error", m.state.lastFailure)
	}
	reason := m.state.lastFailure
	if m.state.pass {
		reason = ""
	}
	m.c.opt.Report(name, m.state.pass, reason)
}

// A probe is one run of a check. It returns nil if the check passes, and otherwise an error that says in one line why it failed.
// It returns when its context ends, as far as the kernel allows that.
type probe func(context.Context) error

// build returns the probe of a check. If that is impossible, it returns a probe that always fails and says why.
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
	return nil, errors.New("the check says nothing of what is to be checked: this node is of an older version than the document's; upgrade it")
}
