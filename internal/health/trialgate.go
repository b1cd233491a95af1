package health

import (
	"cmp"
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

// A trialGate lets the trial of a command take turns with the runs of the health checks that it would replace, in the
// order of their arrival. If they overlapped, a script that takes a lock would fail in one of them. Other health checks
// are unaffected, because they will overlap with the new one anyway.
//
// A script that is killed may leave its lock behind, so a run is cancelled only once it is outdated, because the user
// has asked for another definition of its health check, or an owner-only check has lost its group.
// The zero value is ready to use.
type trialGate struct {
	mu    sync.Mutex
	turns map[string][]*turn // by the name of a health check, oldest first
}

// A turn is one run of a command, which may have yet to begin.
type turn struct {
	spec spec
	// onOutdated cancels the run, possibly later. It is nil for a run that a trial must wait for.
	onOutdated func()
	done       chan struct{} // closed once the run has ended, or will never begin

	// Only a trial has these. release closes released, which ends the pause of the health checks that the trial replaces.
	// It is called when the trial's health check has been configured, and otherwise up to commitMargin after done.
	release  func()
	released chan struct{}

	// The result, once done is closed. There is none if the run has not begun or was cancelled.
	hasResult bool
	err       error
}

func (t *turn) isTrial() bool { return t.released != nil }

// isRunOf reports whether the result of t is also valid for s.
func (t *turn) isRunOf(s spec) bool {
	a, b := t.spec.check, s.check
	return a.Name == b.Name && a.Timeout == b.Timeout && a.OwnerOnly == b.OwnerOnly &&
		t.spec.groups == s.groups && t.spec.takeover == s.takeover && reflect.DeepEqual(a.Command, b.Command)
}

// isPendingTrialOf reports whether t is a trial that has yet to produce a result for s.
func (t *turn) isPendingTrialOf(s spec) bool {
	return t.isTrial() && t.isRunOf(s) && !syncx.IsClosed(t.done)
}

// supersede marks t as outdated, unless it is a run of one of the health checks that the user wants now.
func (t *turn) supersede(want []spec) {
	if t.onOutdated != nil && !syncx.IsClosed(t.done) && !slices.ContainsFunc(want, t.isRunOf) {
		t.onOutdated()
	}
}

// run calls run, and records the result unless ctx is done.
func (t *turn) run(ctx context.Context, run probe) {
	if ctx.Err() == nil {
		t.err = run(ctx)
		t.hasResult = ctx.Err() == nil
	}
}

// enter queues t for the named health checks, and returns the turns that are ahead of it.
func (g *trialGate) enter(t *turn, names ...string) (ahead []*turn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range names {
		ahead = append(ahead, g.turns[name]...)
	}
	for _, name := range names {
		mapsx.Set(&g.turns, name, append(g.turns[name], t))
	}
	return ahead
}

// leave removes t from the queues of the named health checks.
func (g *trialGate) leave(t *turn, names ...string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, name := range names {
		if rest := slices.DeleteFunc(g.turns[name], func(other *turn) bool { return other == t }); len(rest) > 0 {
			g.turns[name] = rest
		} else {
			delete(g.turns, name)
		}
	}
}

// supersedeCheck supersedes the turns of a health check that has been added, changed or removed.
func (g *trialGate) supersedeCheck(name string, want []spec) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range g.turns[name] {
		t.supersede(want)
	}
}

// supersedePart supersedes the trials of a part of the configuration, except those of the named health checks.
func (g *trialGate) supersedePart(part string, except []string, want []spec) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, turns := range g.turns {
		for _, t := range turns {
			if t.isTrial() && t.spec.check.Part == part && !slices.Contains(except, t.spec.check.Name) {
				t.supersede(want)
			}
		}
	}
}

// runCheck calls run for a configured health check in its turn. Unless the previous run has passed, this one may
// hang, and the repair must not wait for it. A trial can then supersede it once, after which it is repeated.
func (g *trialGate) runCheck(ctx context.Context, s spec, hasPassed bool, run probe) error {
	if s.check.Command == nil {
		return run(ctx)
	}
	t := g.takeTurn(ctx, s, !hasPassed, run)
	if !t.hasResult {
		t = g.takeTurn(ctx, s, false, run)
	}
	return cmp.Or(ctx.Err(), t.err)
}

// takeTurn makes one attempt of runCheck, and returns its turn when that is done. If the health check has been
// configured while its trial is still in progress, it returns that trial instead.
func (g *trialGate) takeTurn(ctx context.Context, s spec, yieldsToTrial bool, run probe) *turn {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := &turn{spec: s, done: make(chan struct{})}
	if yieldsToTrial {
		t.onOutdated = cancel
	}
	ahead := g.enter(t, s.check.Name)
	defer g.leave(t, s.check.Name)
	defer close(t.done)
	for _, other := range ahead {
		switch {
		case !other.isTrial(): // a run of an earlier definition, which has been cancelled
		case !other.isRunOf(s):
			await(ctx, other.released)
		case other.isPendingTrialOf(s):
			other.release() // the change may have kept a health check that its first attempt replaced
			if await(ctx, other.done) && other.hasResult {
				return other
			}
		}
	}
	t.run(ctx, run)
	return t
}

// runTrial calls run in its turn among the runs of the trial's health check and of those in replaces. It returns
// false if request ends before that. The context for run is derived from lifetime, and so outlasts the request.
// want has all trials of the request.
//
// If the same trial is still in progress for an earlier request, its pass counts for this one too. The replaced health
// check would otherwise run between the two, where the commit may kill it. A failure does not count, because the user
// may have repaired the script since.
func (g *trialGate) runTrial(
	request, lifetime context.Context, s spec, replaces []string, want []spec, run probe,
) (hasResult bool, _ error) {
	ctx, cancel := context.WithCancel(lifetime)
	t := &turn{spec: s, done: make(chan struct{}), released: make(chan struct{})}
	t.onOutdated = func() {
		if request.Err() != nil {
			cancel()
			return
		}
		// A missing result counts as a pass, so the trial continues. Its change may even be committed.
		context.AfterFunc(request, func() {
			if syncx.Sleep(ctx, commitMargin) && !g.isConfigured(t) {
				cancel()
			}
		})
	}
	t.release = sync.OnceFunc(func() {
		close(t.released)
		g.leave(t, replaces...)
	})
	ahead := g.enter(t, append([]string{s.check.Name}, replaces...)...)
	defer close(t.done)
	go func() {
		defer cancel()
		<-t.done
		syncx.Sleep(ctx, commitMargin) // no commit follows a cancelled trial
		t.release()
		g.leave(t, s.check.Name)
	}()
	// The newest turn is cancelled first. It could otherwise begin when its predecessor ends, only to be killed.
	for _, other := range slices.Backward(ahead) {
		other.supersede(want)
	}
	for _, other := range ahead {
		isSame := other.isPendingTrialOf(s)
		if await(request, other.done) && isSame && other.hasResult && other.err == nil {
			return true, nil
		}
	}
	if request.Err() == nil {
		t.run(ctx, run)
	}
	return t.hasResult, t.err
}

// isConfigured reports whether a configured health check waits for the trial t as its own run.
func (g *trialGate) isConfigured(t *turn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.turns[t.spec.check.Name], func(other *turn) bool {
		return !other.isTrial() && t.isRunOf(other.spec)
	})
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
