package agent

import "sync"

// When a node is lost or drained, another one can get hundreds of groups within a moment. It would take a hundred
// milliseconds to look at the host for each of them. So groups are put on the host together, or removed together, as
// long as nothing else has to be done in between.

// A gang has jobs of one kind that follow one another.
type batch[E any] struct {
	mu      sync.Mutex
	jobs    []E
	started bool
}

// add adds a job, and returns false if the work has already begun.
func (b *batch[E]) add(e E) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.started {
		return false
	}
	b.jobs = append(b.jobs, e)
	return true
}

func (b *batch[E]) start() []E {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.started = true
	return b.jobs
}

// onHost gives the host worker a job, which it does after all that it was given before.
func (a *Agent) submitHost(job func()) {
	a.hostBatch = nil
	a.cfg.Executor.SubmitHost(job)
}

// soon has an order carried out. The orders that put something on the host are carried out together, and so are those that only
// remove something.
func (a *Agent) submitHostOp(op hostOp) {
	if a.hostBatchRemoves == op.isRemoveOnly() && a.hostBatch.add(op) {
		return
	}
	b := &batch[hostOp]{jobs: []hostOp{op}}
	a.submitHost(func() { a.runHostOps(b.start()) })
	a.hostBatch, a.hostBatchRemoves = b, op.isRemoveOnly()
}
