package sim

import (
	"context"
	"time"
)

// A worker is a coroutine that does one job after the other.
type worker struct {
	c    *coroutine
	jobs []func()
	busy bool
}

func (w *worker) idle() bool { return !w.busy && len(w.jobs) == 0 }

// do gives the worker a job. The coroutine is made with the first.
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

// jobTime is how long it takes until a worker has got the processor.
func (w *World) jobDelay() time.Duration {
	if w.chance(w.env.Slow) {
		return w.jitter(time.Millisecond, 600*time.Millisecond)
	}
	return w.jitter(10*time.Microsecond, 300*time.Microsecond)
}

// Host, LAN, Disk, Task and Wall make a process the Stage of its agent.

// Host does jobs in order.
func (p *process) SubmitHost(job func()) { p.enqueue(&p.hostWorker, job) }

// LAN does jobs in order.
func (p *process) SubmitLAN(job func()) { p.enqueue(&p.lanWorker, job) }

// Disk does a job beside the others.
func (p *process) SubmitDisk(job func()) { p.SubmitTask(0, func(context.Context) { job() }) }

// Task does a job beside the others. Its timeout is the ports' to keep, in true time.
func (p *process) SubmitTask(timeout time.Duration, job func(context.Context)) {
	ctx := context.Context(deadlineContext{context.Background(), p.w.now + timeout})
	if timeout == 0 {
		ctx = context.Background()
	}
	c := p.spawn(func(*coroutine) { job(ctx) })
	p.w.after(0, func() { p.resume(c) })
}

// bounded is a context whose end is an instant of true time.
type deadlineContext struct {
	context.Context
	deadline time.Duration
}

// Wall is true time counted from a day in history.
func (p *process) WallTime() time.Time { return time.Unix(1_700_000_000, 0).Add(p.w.now) }
