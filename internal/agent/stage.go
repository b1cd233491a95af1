package agent

import (
	"context"
	"sync"
	"time"
)

// A Stage does the work beside the loop. Its methods return at once.
type Executor interface {
	// Host does the jobs one after the other, in the order in which they were given.
	SubmitHost(job func())
	// LAN does the same in a queue of its own.
	SubmitLAN(job func())
	// Disk does a job beside all others. Nobody waits for it at the end, because on a disk that hangs it never returns.
	SubmitDisk(job func())
	// Task does a job beside all others. Its context ends with the agent, and also after the timeout if that is
	// positive.
	SubmitTask(timeout time.Duration, job func(context.Context))
	// Wall returns the time of day, which is only shown to people.
	WallTime() time.Time
}

// A crew is the Stage of a real agent. It has a goroutine for the host, one for the LAN, and one for each other job.
type goExecutor struct {
	host   *worker
	lan    *worker
	tasks  sync.WaitGroup
	ctx    context.Context // the context of Run, with which the jobs of Task end
	cancel context.CancelFunc
}

func newGoExecutor() *goExecutor { return &goExecutor{host: newWorker(), lan: newWorker()} }

// start begins the work. The work goes on after ctx has ended, so that what is held can be let go.
func (e *goExecutor) start(ctx context.Context) {
	e.ctx, e.cancel = context.WithCancel(context.WithoutCancel(ctx))
	e.tasks.Go(e.host.run)
	e.tasks.Go(e.lan.run)
}

// end returns when everything that was given before it has been done.
func (e *goExecutor) stop() {
	e.cancel()
	close(e.host.stop)
	close(e.lan.stop)
	e.tasks.Wait()
}

func (e *goExecutor) SubmitHost(job func()) { e.host.queue.put(job) }
func (e *goExecutor) SubmitLAN(job func())  { e.lan.queue.put(job) }
func (e *goExecutor) SubmitDisk(job func()) { go job() }
func (e *goExecutor) WallTime() time.Time   { return time.Now() }

func (e *goExecutor) SubmitTask(timeout time.Duration, job func(context.Context)) {
	e.tasks.Go(func() {
		ctx, cancel := e.ctx, context.CancelFunc(func() {})
		if timeout > 0 {
			ctx, cancel = context.WithTimeout(ctx, timeout)
		}
		defer cancel()
		job(ctx)
	})
}

// A worker does jobs one after the other, in the order in which they were given.
type worker struct {
	queue *mailbox
	stop  chan struct{}
}

func newWorker() *worker { return &worker{queue: newMailbox(), stop: make(chan struct{})} }

// run works until stop is closed, and finishes what was given before that.
func (w *worker) run() {
	for {
		select {
		case <-w.queue.ready:
			w.drain()
		case <-w.stop:
			w.drain()
			return
		}
	}
}

func (w *worker) drain() {
	for _, job := range w.queue.drain() {
		job.(func())()
	}
}
