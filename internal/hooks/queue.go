package hooks

import "github.com/quorate/quorate/internal/agent/core"

// maxWaiting is the maximum number of queued transitions per group. Only a group that flaps faster
// than its hooks can run reaches this limit.
const maxWaiting = 16

// A job is a transition and the hooks to run for it.
type job struct {
	transition  core.Transition
	skipped     int // number of transitions dropped immediately before this one
	invocations []invocation
	activation  *activation // nil unless the transition makes the group active
}

// A queue holds the transitions of one group whose hooks have not run yet, oldest first. It is
// guarded by Runner.mu.
type queue struct {
	waiting []job
	busy    bool // a goroutine is draining the queue
}

// push appends j and returns the number of transitions that it dropped. If the queue is full, only
// the oldest job and j are kept: the oldest is next in order, and j has the current state.
func (q *queue) push(j job) (skipped int) {
	if len(q.waiting) >= maxWaiting {
		first := q.waiting[0]
		for _, w := range q.waiting[1:] {
			skipped += 1 + w.skipped
		}
		j.skipped = skipped
		// Hooks never see the dropped transitions, so make the new transition start in the state in
		// which the last remaining one ends.
		j.transition.From = first.transition.To
		q.waiting = []job{first}
	}
	q.waiting = append(q.waiting, j)
	return skipped
}

// pop removes and returns the oldest job. It returns false if the queue is empty.
func (q *queue) pop() (job, bool) {
	if len(q.waiting) == 0 {
		return job{}, false
	}
	j := q.waiting[0]
	q.waiting = q.waiting[1:]
	return j, true
}
