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
	leastInterval = 100 * time.Millisecond
	leastTimeout  = 10 * time.Millisecond
)

// guardWait is how long after its timeout a run may take to end.
const guardWait = 200 * time.Millisecond

// maxWhy is the longest reason, in runes.
const maxWhy = 300

// A watch is one check at work. Only its goroutine uses the fields below running, until it has ended.
type watch struct {
	c       *Checker
	spec    spec
	cancel  context.CancelFunc
	running sync.WaitGroup

	verdict verdict
	attempt attempt // zero while none runs, and then its channels are never ready
}

// An attempt is one run that has not returned.
type attempt struct {
	began  time.Time
	result chan error
	late   <-chan time.Time // fires if it does not end at its timeout
	over   bool             // it was already counted as a failure
}

// watch starts one. It goes on with the verdict of an earlier form of the check, if there was one.
func (c *Checker) watch(ctx context.Context, s spec, v verdict) *watch {
	ctx, cancel := context.WithCancel(ctx)
	v.rise, v.fall = max(s.check.Rise, 1), max(s.check.Fall, 1)
	w := &watch{c: c, spec: s, cancel: cancel, verdict: v}
	w.running.Go(func() {
		defer cancel()
		w.run(ctx)
	})
	return w
}

// stop ends the watch and returns its verdict. The watch reports nothing after that.
func (w *watch) stop() verdict {
	w.cancel()
	w.running.Wait()
	return w.verdict
}

func (w *watch) interval() time.Duration { return max(w.spec.check.Interval, leastInterval) }
func (w *watch) timeout() time.Duration  { return max(w.spec.check.Timeout, leastTimeout) }

func (w *watch) run(ctx context.Context) {
	probe := w.c.build(w.spec, w.c.opt.Node)
	began, wait := time.Now(), time.After(0)
	for {
		select {
		case <-ctx.Done():
			return
		case <-wait:
			wait = time.After(time.Until(began.Add(due(time.Since(began), w.interval(), shift(w.spec.check.Name, w.interval())))))
			w.turn(ctx, probe)
		case <-w.attempt.late:
			w.attempt.over = true
			w.observe(fmt.Errorf("%w (timeout %s), and it cannot be stopped", errTimeout, w.timeout()))
		case err := <-w.attempt.result:
			if ctx.Err() == nil { // a run that was cut off says nothing about the service
				w.ended(err)
			}
		}
	}
}

// turn starts a run if the previous one has returned. One that does not return counts as a failure each time.
func (w *watch) turn(ctx context.Context, probe probe) {
	if a := w.attempt; a.result != nil {
		if a.over {
			w.observe(fmt.Errorf("the run that began %s ago has not ended although it was told to: it hangs in the kernel, as on a "+
				"network filesystem that does not answer", time.Since(a.began).Round(time.Second)))
		}
		return
	}
	a := attempt{began: time.Now(), result: make(chan error, 1), late: time.After(w.timeout() + guardWait)}
	w.attempt = a
	w.c.runs.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, w.timeout())
		defer cancel()
		a.result <- probe(ctx)
	})
}

// ended handles the result of a run.
func (w *watch) ended(err error) {
	over := w.attempt.over
	w.attempt = attempt{}
	if errors.Is(err, errTimeout) || errors.Is(err, subprocess.ErrKilled) {
		err = fmt.Errorf("%w (timeout %s)", err, w.timeout())
	}
	if !over {
		w.observe(err)
	}
}

// observe counts one result.
func (w *watch) observe(err error) {
	name := w.spec.check.Name
	if err != nil {
		w.verdict.why = subprocess.OneLine(err.Error(), maxWhy)
		w.c.opt.Log.Debug("a run of a check failed", "check", name, "error", w.verdict.why)
	}
	was := w.verdict
	if !w.verdict.observe(err == nil) {
		return
	}
	switch now := w.verdict; {
	case was.known && was.pass == now.pass: // the check was changed, but its result was not
	case now.pass:
		w.c.opt.Log.Info("check passes", "check", name)
	default:
		w.c.opt.Log.Warn("check fails", "check", name, "error", w.verdict.why)
	}
	why := w.verdict.why
	if w.verdict.pass {
		why = ""
	}
	w.c.opt.Report(name, w.verdict.pass, why)
}

// A probe is one run of a check. It returns nil if the check passes, and otherwise an error that says in one line why it failed.
// It returns when its context ends, as far as the kernel allows that.
type probe func(context.Context) error

// build returns the probe of a check. If that is impossible, it returns a probe that always fails and says why.
func build(s spec, node string) probe {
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
