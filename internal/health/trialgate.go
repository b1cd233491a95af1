package health

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// commitMargin is how long after a trial the health checks that it replaces stay paused. The commit of the change
// follows within that time, and would kill a run that had just begun, which may leave the script's lock behind.
const commitMargin = 500 * time.Millisecond

// A trialGate treats the trial of a command as a run of each health check that it would replace, and gives the runs of
// a health check their turns in the order of arrival. If they overlapped, a script that takes a lock would fail in one
// of them. Other health checks are unaffected, because they will overlap with the new one anyway. The zero value is
// ready to use.
type trialGate struct {
	mu    sync.Mutex
	turns map[string][]*turn // by the name of a health check, oldest first
}

// A turn is one run of a command, which may have yet to begin.
type turn struct {
	spec spec
	done chan struct{} // closed once the run has ended, or will never begin

	// The other fields are set only for a trial.
	released chan struct{}   // closed commitMargin after done
	request  <-chan struct{} // closed once nobody waits for the result
	cancel   context.CancelFunc
	// The result, once done is closed. There is none if the run has not begun or was cancelled.
	hasResult bool
	err       error
}

// enter queues t for the named health checks, and returns the turns that are ahead of it.
func (g *trialGate) enter(t *turn, names ...string) (ahead []*turn, leave func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range names {
		ahead = append(ahead, g.turns[name]...)
	}
	for _, name := range names {
		mapsx.Set(&g.turns, name, append(g.turns[name], t))
	}
	return ahead, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		for _, name := range names {
			g.turns[name] = slices.DeleteFunc(g.turns[name], func(other *turn) bool { return other == t })
			if len(g.turns[name]) == 0 {
				delete(g.turns, name)
			}
		}
	}
}

// runCheck calls run for a configured check once no trial is in the way. If the check has been configured while its
// trial is still in progress, that trial becomes the run.
func (g *trialGate) runCheck(ctx context.Context, s spec, run func() error) error {
	if s.check.Command == nil {
		return run()
	}
	t := &turn{spec: s, done: make(chan struct{})}
	ahead, leave := g.enter(t, s.check.Name)
	defer leave()
	defer close(t.done)
	for _, other := range ahead {
		switch {
		case other.released == nil: // a run of an earlier definition, which has been cancelled
		case !other.isRunOf(s):
			await(ctx, other.released)
		case !syncx.IsClosed(other.done):
			if await(ctx, other.done) && other.hasResult {
				return other.err
			}
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return run()
}

// cancelOutdated is called when the named health check is added, changed or removed, which cancels its run. If that run
// is a trial that has outlasted its request, it continues only if it is a run of one of the checks in want.
func (g *trialGate) cancelOutdated(name string, want []spec) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range g.turns[name] {
		if syncx.IsClosed(t.request) && !syncx.IsClosed(t.done) && !slices.ContainsFunc(want, t.isRunOf) {
			t.cancel()
		}
	}
}

// isRunOf reports whether the result of the trial t is also valid for s.
func (t *turn) isRunOf(s spec) bool {
	a, b := t.spec.check, s.check
	return a.Name == b.Name && a.Timeout == b.Timeout && a.OwnerOnly == b.OwnerOnly && t.spec.groups == s.groups &&
		reflect.DeepEqual(a.Command, b.Command)
}

// runTrial calls run in its turn among the runs of the trial's health check and of those in replaces. It returns
// false if request ends before that. The context for run is derived from lifetime, and so outlasts the request.
func (g *trialGate) runTrial(
	request, lifetime context.Context, s spec, replaces []string, run func(context.Context) error,
) (hasResult bool, _ error) {
	ctx, cancel := context.WithCancel(lifetime)
	defer cancel()
	t := &turn{spec: s, done: make(chan struct{}), released: make(chan struct{}), request: request.Done(), cancel: cancel}
	ahead, leave := g.enter(t, append([]string{s.check.Name}, replaces...)...)
	defer close(t.done)
	go func() {
		<-t.done
		syncx.Sleep(lifetime, commitMargin)
		close(t.released)
		leave()
	}()
	for _, other := range ahead {
		await(request, other.done)
	}
	if request.Err() != nil {
		return false, nil
	}
	t.err = run(ctx)
	t.hasResult = ctx.Err() == nil
	return t.hasResult, t.err
}

// await waits until c is closed or ctx is done, and reports whether c was closed.
func await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}
