package sim

import (
	"context"
	"time"
)

// A worker is a coroutine that runs jobs sequentially.
type worker struct {
	c    *coroutine
	jobs []func()
	busy bool
}

func (w *worker) idle() bool { return !w.busy && len(w.jobs) == 0 }

// enqueue adds a job to w's queue. The first job spawns the worker's coroutine.
func (p *process) enqueue(w *worker, job func()) {
	w.jobs = append(w.jobs, job)
	if w.c == nil {
		w.c = p.spawn(func(c *coroutine) {
			for {
				for len(w.jobs) > 0 {
					w.busy = true
					p.sleep(p.w.jobDelay())
					next := w.jobs[0]
					w.jobs = w.jobs[1:]
					w.c.lastClockRead = p.clock()
					next()
				}
				w.busy = false
				c.wait()
			}
		})
	}
	if !w.busy {
		w.busy = true
		c := w.c
		p.w.after(0, func() { p.resume(c) })
	}
}

// jobDelay returns how long a worker waits for the CPU before each job.
func (w *World) jobDelay() time.Duration {
	if w.chance(w.env.Slow) {
		return w.jitter(time.Millisecond, 600*time.Millisecond)
	}
	return w.jitter(10*time.Microsecond, 300*time.Microsecond)
}

// The following methods implement agent.Executor.

// SubmitHost queues job on the host worker, which runs jobs in order.
func (p *process) SubmitHost(job func()) { p.enqueue(&p.hostWorker, job) }

// SubmitLAN queues job on the LAN worker, which runs jobs in order.
func (p *process) SubmitLAN(job func()) { p.enqueue(&p.lanWorker, job) }

// SubmitDisk runs job in its own coroutine.
func (p *process) SubmitDisk(job func()) { p.SubmitTask(0, func(context.Context) { job() }) }

// SubmitTask runs job in its own coroutine. The context carries the timeout as a true time
// deadline, which the simulated ports must enforce.
func (p *process) SubmitTask(timeout time.Duration, job func(context.Context)) {
	ctx := context.Context(deadlineContext{context.Background(), p.w.now + timeout})
	if timeout == 0 {
		ctx = context.Background()
	}
	c := p.spawn(func(*coroutine) { job(ctx) })
	p.w.after(0, func() { p.resume(c) })
}

// A deadlineContext is a context with a deadline in true time.
type deadlineContext struct {
	context.Context
	deadline time.Duration
}

// WallTime returns true time as an offset from a fixed date.
func (p *process) WallTime() time.Time { return time.Unix(1_700_000_000, 0).Add(p.w.now) }
