package agent

import "sync"

// When a node fails or is drained, another node can receive hundreds of groups at once. Reading the
// host's state separately for each would take about 100 ms. Consecutive installs, or consecutive
// removals, are therefore batched as long as no other job comes between them.

// A batch collects consecutive jobs of one kind until a worker starts on them.
type batch[E any] struct {
	mu      sync.Mutex
	jobs    []E
	started bool
}

// add appends a job. It returns false if the batch is nil or has already started.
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

// submitHost queues a job for the host worker, behind all earlier jobs. Later operations start a
// new batch.
func (a *Agent) submitHost(job func()) {
	a.hostBatch = nil
	a.resolveBatch = nil
	a.cfg.Executor.SubmitHost(job)
}

// submitHostOp queues an operation for the host worker. Consecutive operations that install
// resources share a batch, and so do consecutive operations that only remove them.
func (a *Agent) submitHostOp(op hostOp) {
	if a.hostBatchRemoves == op.isRemoveOnly() {
		if added := a.hostBatch.add(op); added {
			return
		}
	}
	b := &batch[hostOp]{jobs: []hostOp{op}}
	a.submitHost(func() { a.runHostOps(b.start()) })
	a.hostBatch = b
	a.hostBatchRemoves = op.isRemoveOnly()
}
