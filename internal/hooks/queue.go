package hooks

import "github.com/quorate/quorate/internal/agent/core"

// maxWaiting is how many transitions of one group may wait while the hooks of an earlier one run. Only a group that flaps faster
// than its hooks can run reaches this limit.
const maxWaiting = 16

// A job is one transition with the programs to run for it.
type job struct {
	transition  core.Transition
	skipped     int // number of transitions right before it that were left out
	invocations []invocation
}

// A queue holds the transitions of one group that wait for their hooks, oldest first. The lock of the Runner protects it.
type queue struct {
	waiting []job
	busy    bool // a goroutine runs its hooks
}

// add appends a job and returns how many jobs it left out. If too many wait, it keeps only the first and the last: the first is
// next in order, and the last has the present state.
func (q *queue) push(j job) (skipped int) {
	if len(q.waiting) >= maxWaiting {
		first := q.waiting[0]
		for _, w := range q.waiting[1:] {
			skipped += 1 + w.skipped
		}
		j.skipped = skipped
		j.transition.From = first.transition.To // the state that the hooks heard of last
		q.waiting = []job{first}
	}
	q.waiting = append(q.waiting, j)
	return skipped
}

// next removes the oldest job and returns it.
func (q *queue) pop() (job, bool) {
	if len(q.waiting) == 0 {
		return job{}, false
	}
	j := q.waiting[0]
	q.waiting = q.waiting[1:]
	return j, true
}
