package health

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// commitMargin is how long after a trial the health checks that it replaces stay paused. The commit of the change
// follows within that time, and would kill a run that had just begun, which may leave the script's lock behind.
const commitMargin = 500 * time.Millisecond

// A trialGate keeps the trial of a command from overlapping with a run of a health check that it would replace. A
// script that takes a lock of its own would fail in one of the two. They take turns in the order of their arrival.
// Other health checks are unaffected, because they will overlap with the new one anyway. The zero value is ready to use.
type trialGate struct {
	mu    sync.Mutex
	turns map[string][]*turn // by the name of a health check, oldest first
}

// A turn is one run of a command, which may have yet to begin.
type turn struct {
	spec spec
	done chan struct{} // closed once the run has ended, or will never begin

	// The other fields are set only for a trial.
	released   chan struct{} // closed commitMargin after the end of the run or of its request, whichever is first
	began      atomic.Pointer[time.Time]
	cancel     context.CancelFunc
	isHarmless atomic.Bool // a health check that the trial replaces has passed while it was running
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
	var leftovers []*turn // the trials that are still running, although their request has ended
	for _, other := range ahead {
		switch {
		case other.released == nil: // a run of an earlier definition, which has been cancelled
		case !other.isRunOf(s):
			if !other.awaitEnd(ctx, s.check.Timeout) {
				leftovers = append(leftovers, other)
			}
		case other.adopt(ctx):
			return other.err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return runAlongside(ctx, leftovers, run)
}

// runAlongside calls run while the trials are in progress. Until a run has passed alongside a trial, a failure may
// be due to the trial's lock. The run is then repeated once that trial has ended.
func runAlongside(ctx context.Context, trials []*turn, run func() error) error {
	err := run()
	isSuspect := false
	for _, t := range trials {
		if err == nil {
			t.isHarmless.Store(true)
		} else if !t.isHarmless.Load() {
			isSuspect = await(ctx, t.done)
		}
	}
	if isSuspect {
		return run()
	}
	return err
}

// isRunOf reports whether the result of the trial t is also valid for s.
func (t *turn) isRunOf(s spec) bool {
	a, b := t.spec.check, s.check
	return a.Name == b.Name && a.Timeout == b.Timeout && a.OwnerOnly == b.OwnerOnly && t.spec.groups == s.groups &&
		reflect.DeepEqual(a.Command, b.Command)
}

// adopt waits for the trial t if it is in progress, and reports whether that has given a result. If ctx ends first,
// the trial is cancelled, as the health check's own run would be.
func (t *turn) adopt(ctx context.Context) bool {
	if t.isDone() {
		return false
	}
	defer context.AfterFunc(ctx, t.cancel)()
	return await(ctx, t.done) && t.hasResult
}

// awaitEnd pauses a health check for the trial t, and reports whether t has ended. If the trial outlasts its request,
// the pause continues only for as long as a run of the health check itself may take, so that a trial that hangs
// cannot hide a failure.
func (t *turn) awaitEnd(ctx context.Context, timeout time.Duration) bool {
	await(ctx, t.released)
	if began := t.began.Load(); began != nil {
		ctx, cancel := context.WithDeadline(ctx, began.Add(timeout))
		defer cancel()
		await(ctx, t.done)
	}
	return t.isDone()
}

func (t *turn) isDone() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// runTrial calls run in its turn among the runs of the trial's health check and of those in replaces. It returns
// false if request ends before that. The context for run is derived from lifetime, and so outlasts the request.
func (g *trialGate) runTrial(
	request, lifetime context.Context, s spec, replaces []string, run func(context.Context) error,
) (hasResult bool, _ error) {
	ctx, cancel := context.WithCancel(lifetime)
	defer cancel()
	t := &turn{spec: s, done: make(chan struct{}), released: make(chan struct{}), cancel: cancel}
	ahead, leave := g.enter(t, append([]string{s.check.Name}, replaces...)...)
	defer close(t.done)
	go func() {
		await(request, t.done)
		syncx.Sleep(lifetime, commitMargin)
		close(t.released)
		<-t.done
		leave()
	}()
	for _, other := range ahead {
		await(request, other.done)
	}
	if request.Err() != nil {
		return false, nil
	}
	t.began.Store(new(time.Now()))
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
