package health

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// commitMargin is how long after a trial the health checks that it replaces stay paused. The commit of the change
// follows within that time, and would kill a run that had just begun, which may leave the script's lock behind.
const commitMargin = 500 * time.Millisecond

// A trialGate keeps the trial of a command from overlapping with a run of a health check that it would replace. A
// script that takes a lock of its own would fail in one of the two. Other health checks are unaffected, because
// they will overlap with the new one anyway. The zero value is ready to use.
type trialGate struct {
	mu sync.Mutex
	// The maps are keyed by the name of a health check.
	runs    map[string]int         // the runs of the configured check that are in progress
	pauses  map[string][]*trialRun // the trials for which the configured check is paused
	running map[string]*trialRun   // the latest trial of that name, while it is in progress
	changed chan struct{}          // closed at the next change; nil if no goroutine waits for one
}

// A trialRun is the trial of one command.
type trialRun struct {
	check fsm.Check
	done  chan struct{}
	err   error // valid once done is closed
}

// isRunOf reports whether the trial's result is also valid for check. t may be nil.
func (t *trialRun) isRunOf(check fsm.Check) bool {
	return t != nil && t.check.Name == check.Name && t.check.Timeout == check.Timeout &&
		t.check.OwnerOnly == check.OwnerOnly && reflect.DeepEqual(t.check.Command, check.Command)
}

// result waits for the end of the trial.
func (t *trialRun) result(ctx context.Context) error {
	select {
	case <-t.done:
		return t.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runCheck calls run for a configured check once that is not paused. If the check has been configured while its
// trial is still in progress, it returns the result of the trial instead.
func (g *trialGate) runCheck(ctx context.Context, check fsm.Check, run func() error) error {
	if check.Command == nil {
		return run()
	}
	var shared *trialRun
	err := g.await(ctx, func() bool {
		if t := g.running[check.Name]; t.isRunOf(check) {
			shared = t
			return true
		}
		isPaused := slices.ContainsFunc(g.pauses[check.Name], func(t *trialRun) bool { return !t.isRunOf(check) })
		if !isPaused {
			mapsx.Set(&g.runs, check.Name, g.runs[check.Name]+1)
		}
		return !isPaused
	})
	switch {
	case err != nil:
		return err
	case shared != nil:
		return shared.result(ctx)
	}
	defer g.update(func() {
		if g.runs[check.Name]--; g.runs[check.Name] == 0 {
			delete(g.runs, check.Name)
		}
	})
	return run()
}

// runTrial pauses the health checks that the trial replaces, and calls run once their runs have ended. The pause
// ends with ctx at the latest, so that a trial that hangs cannot hide a failure of the service. isKnown is false
// if ctx has ended before the trial could begin.
func (g *trialGate) runTrial(ctx context.Context, trial Trial, run func() error) (isKnown bool, _ error) {
	t := &trialRun{check: trial.Check, done: make(chan struct{})}
	replaced := append([]string{t.check.Name}, trial.Replaces...)
	resume := g.pause(t, replaced)
	defer resume()
	defer context.AfterFunc(ctx, resume)()

	var shared *trialRun
	err := g.await(ctx, func() bool {
		if earlier := g.running[t.check.Name]; earlier.isRunOf(t.check) {
			shared = earlier
			return true
		}
		isBusy := slices.ContainsFunc(replaced, func(name string) bool { return g.runs[name] > 0 })
		if !isBusy {
			mapsx.Set(&g.running, t.check.Name, t)
		}
		return !isBusy
	})
	switch {
	case err != nil:
		return false, err
	case shared != nil:
		err = shared.result(ctx)
		return ctx.Err() == nil, err
	}
	t.err = run()
	g.update(func() {
		if g.running[t.check.Name] == t {
			delete(g.running, t.check.Name)
		}
	})
	close(t.done)
	return true, t.err
}

// pause pauses the named health checks until commitMargin after the first call of resume.
func (g *trialGate) pause(t *trialRun, names []string) (resume func()) {
	g.update(func() {
		for _, name := range names {
			mapsx.Set(&g.pauses, name, append(g.pauses[name], t))
		}
	})
	end := func() {
		for _, name := range names {
			g.pauses[name] = slices.DeleteFunc(g.pauses[name], func(other *trialRun) bool { return other == t })
			if len(g.pauses[name]) == 0 {
				delete(g.pauses, name)
			}
		}
	}
	return sync.OnceFunc(func() { time.AfterFunc(commitMargin, func() { g.update(end) }) })
}

// await calls try, with g.mu held, after each change until it returns true. It fails only if ctx is done.
func (g *trialGate) await(ctx context.Context, try func() bool) error {
	for ctx.Err() == nil {
		g.mu.Lock()
		if try() {
			g.mu.Unlock()
			return nil
		}
		if g.changed == nil {
			g.changed = make(chan struct{})
		}
		changed := g.changed
		g.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// update calls change with g.mu held, and wakes the goroutines in await.
func (g *trialGate) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}
