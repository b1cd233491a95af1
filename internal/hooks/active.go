package hooks

import (
	"context"
	"reflect"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

// The delay before the retry of a failed active hook starts at firstRetryDelay, and doubles up to
// maxRetryDelay.
const firstRetryDelay, maxRetryDelay = time.Second, time.Minute

// An activation tracks the active hooks of a group that is active on this node. Every transition
// replaces it. Its fields are guarded by Runner.mu.
type activation struct {
	transition  core.Transition
	invocations []invocation
	superseded  chan struct{} // closed when the activation is replaced
	finished    bool          // failure is known
	failure     string        // why a hook failed; empty if all succeeded
}

// trackActivation cancels the retries for the group's previous transition. If t makes the group
// active, it returns the activation that tracks the given hooks. The caller must hold r.mu.
func (r *Runner) trackActivation(t core.Transition, hooks []invocation) *activation {
	previous := r.activations[t.Group]
	if previous != nil {
		close(previous.superseded)
		delete(r.activations, t.Group)
	}
	if t.To != nodestatus.GroupActive {
		return nil
	}
	a := &activation{transition: t, invocations: hooks, superseded: make(chan struct{})}
	r.activations[t.Group] = a
	switch {
	case len(hooks) == 0:
		r.setResult(a, "")
	case previous != nil: // a failure stands until the hooks have run again
		a.finished = previous.finished
		a.failure = previous.failure
	}
	return a
}

// setResult records the outcome of an activation's hooks. The caller must hold r.mu.
func (r *Runner) setResult(a *activation, failure string) {
	a.finished = true
	a.failure = failure
	r.resultsChanged.Notify()
}

// rerunChangedHooks runs failed active hooks again if their configuration has changed, so that an
// operator can fix them without moving the group. The caller must hold r.mu.
func (r *Runner) rerunChangedHooks() {
	for _, g := range r.doc.Groups {
		a := r.activations[g.Name]
		if a == nil || a.failure == "" {
			continue
		}
		if !reflect.DeepEqual(a.invocations, invocationsFor(nodestatus.GroupActive, g.Hooks, r.doc.Hooks)) {
			t := a.transition
			t.From = t.To
			r.enqueue(t, g.Hooks, r.doc.Hooks)
			r.enqueued.Notify()
		}
	}
}

// ActiveResults returns the outcome of the active hooks for each group that is active on this
// node: an error message, or "" for success. It omits groups whose hooks have not finished yet.
// The messages contain neither arguments nor output, which may be secret.
func (r *Runner) ActiveResults() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	results := map[string]string{}
	for group, a := range r.activations {
		if a.finished {
			results[group] = a.failure
		}
	}
	return results
}

// ResultsChanged returns a signal that is notified whenever an active hook has a new outcome.
func (r *Runner) ResultsChanged() syncx.Signal { return r.resultsChanged }

// runActivation runs the active hooks of a job, and retries those that fail until they succeed,
// their retries are used up, or the group has another transition.
func (r *Runner) runActivation(ctx context.Context, j job) {
	failures := make([]error, len(j.invocations))
	for n, i := range j.invocations {
		failures[n] = r.runHook(ctx, j, i, nil)
	}
	delay := r.firstRetryDelay
	for retry := 1; ; retry++ {
		r.recordFailures(j.activation, failures)
		var due []int
		for n, i := range j.invocations {
			if failures[n] != nil && retry <= i.retries {
				due = append(due, n)
			}
		}
		if len(due) == 0 || !r.awaitRetry(j.activation, delay) {
			return
		}
		for _, n := range due {
			failures[n] = r.runHook(ctx, j, j.invocations[n], j.activation.superseded)
		}
		delay = min(2*delay, maxRetryDelay)
	}
}

// recordFailures stores the first non-nil error, if any, as the outcome of an activation.
func (r *Runner) recordFailures(a *activation, failures []error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, err := range failures {
		if err != nil {
			r.setResult(a, err.Error())
			return
		}
	}
	r.setResult(a, "")
}

// awaitRetry waits for delay. It returns false at once if a is superseded or the Runner stops.
func (r *Runner) awaitRetry(a *activation, delay time.Duration) bool {
	select {
	case <-time.After(delay):
		return true
	case <-a.superseded:
	case <-r.stopping:
	}
	return false
}
