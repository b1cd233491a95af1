package agent

import (
	"context"
	"sync"
	"time"
)

// An Executor runs work outside the event loop. None of its methods block.
type Executor interface {
	// SubmitHost queues a job for the host worker, which runs jobs one at a time in FIFO order.
	SubmitHost(job func())
	// SubmitLAN queues a job for the LAN worker, a separate FIFO queue.
	SubmitLAN(job func())
	// SubmitDisk runs a job concurrently with all others. Shutdown does not wait for it, because it
	// never returns if the disk hangs.
	SubmitDisk(job func())
	// SubmitTask runs a job concurrently with all others. Its context is canceled when the agent
	// stops, or after timeout if that is positive.
	SubmitTask(timeout time.Duration, job func(context.Context))
	// WallTime returns the wall-clock time, which is used only for display.
	WallTime() time.Time
}

// A goExecutor is the production Executor. It has one goroutine for the host worker, one for the
// LAN worker, and one for each other job.
type goExecutor struct {
	host   *worker
	lan    *worker
	tasks  sync.WaitGroup
	ctx    context.Context // parent context of tasks; canceled by stop
	cancel context.CancelFunc
}

func newGoExecutor() *goExecutor { return &goExecutor{host: newWorker(), lan: newWorker()} }

// start starts the workers. They keep running after ctx is done, so that the held groups can still
// be released.
func (e *goExecutor) start(ctx context.Context) {
	e.ctx, e.cancel = context.WithCancel(context.WithoutCancel(ctx))
	e.tasks.Go(e.host.run)
	e.tasks.Go(e.lan.run)
}

// stop cancels the tasks and waits for all submitted jobs except disk jobs.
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
		ctx := e.ctx
		cancel := context.CancelFunc(func() {})
		if timeout > 0 {
			ctx, cancel = context.WithTimeout(ctx, timeout)
		}
		defer cancel()
		job(ctx)
	})
}

// A worker runs jobs one at a time in FIFO order.
type worker struct {
	queue *mailbox
	stop  chan struct{}
}

func newWorker() *worker { return &worker{queue: newMailbox(), stop: make(chan struct{})} }

// run executes jobs until stop is closed, and then finishes the jobs that are already queued.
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
