package agent

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A taskCollector is an Executor that leaves it to the test to run the tasks.
type taskCollector struct {
	Executor
	tasks []func(context.Context)
}

func (c *taskCollector) SubmitTask(_ time.Duration, task func(context.Context)) {
	c.tasks = append(c.tasks, task)
}

// An interruptRecorder records for each call of StopRelay whether it was interrupted.
type interruptRecorder struct {
	ConnRelay
	interrupted []bool
}

func (r *interruptRecorder) StopRelay(ctx context.Context, _ []vipctl.Address) (int, error) {
	r.interrupted = append(r.interrupted, ctx.Err() != nil)
	return 0, nil
}

// TestInterruptStopRelay checks that an interrupt reaches only its own request, even if the task
// has not started yet, and that a late one is ignored.
func TestInterruptStopRelay(t *testing.T) {
	executor := &taskCollector{Executor: &deferredExecutor{}}
	relay := &interruptRecorder{}
	a := New(Config{Now: func() election.Instant { return 1 }, Host: Nop{}, Executor: executor, Relay: relay})
	a.perform([]core.Effect{
		core.StopRelay{Group: "web", Gen: 1},
		core.StopRelay{Group: "mail", Gen: 2},
		core.InterruptStopRelay{Gen: 2},
	})
	for _, task := range executor.tasks {
		task(t.Context())
	}
	a.perform([]core.Effect{core.InterruptStopRelay{Gen: 1}})
	if want := []bool{false, true}; !slices.Equal(relay.interrupted, want) {
		t.Errorf("after an interrupt of the second of two StopRelay requests, their contexts were canceled = %v, want %v",
			relay.interrupted, want)
	}
	if results := a.replies.drain(); len(results) != 2 {
		t.Errorf("results of two StopRelay requests = %+v, want one for each", results)
	}
	for gen := range a.relayStops.Range {
		t.Errorf("StopRelay request %v is still in relayStops after it has finished, want it removed", gen)
	}
}
