package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// maxConcurrentTrials limits the trials in progress on a node, over all calls to Try.
const maxConcurrentTrials = 32

// A Trial is one run of a health check that is not configured yet.
type Trial struct {
	Check  fsm.Check
	Groups string // space-separated names of the groups that will use the check
}

// A Result is the result of a health check. The zero value means that there is none.
type Result struct {
	Known   bool
	Failure nodestatus.Failure // zero for a pass
	// Target is the address to which a trial could not connect, if its error names one.
	Target netip.Addr
}

// Current returns the result that was last reported for a configured check.
func (c *Checker) Current(check string) Result {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, known := c.results[check]
	return Result{Known: known, Failure: nodestatus.Failure{Text: r.Reason, Output: r.Output}}
}

// Try runs each trial once, as the check would run if it were configured, and returns the results
// in the same order. It reports nothing, and does not affect the results of the configured checks.
// When ctx is done, it cancels the remaining trials, which then have no result.
func (c *Checker) Try(ctx context.Context, trials []Trial) []Result {
	// Trials of the same program cannot overlap. They share a lane, so that those that wait do not
	// use up the slots.
	var lanes [][]int
	laneOf := map[string]int{}
	for i, t := range trials {
		program := programOf(t.Check)
		lane, ok := laneOf[program]
		if !ok || program == "" {
			lane = len(lanes)
			laneOf[program] = lane
			lanes = append(lanes, nil)
		}
		lanes[lane] = append(lanes[lane], i)
	}
	results := make([]Result, len(trials))
	var wg sync.WaitGroup
	for _, lane := range lanes {
		if c.trialSlots.Acquire(ctx, 1) != nil {
			break
		}
		wg.Go(func() {
			defer c.trialSlots.Release(1)
			for _, i := range lane {
				results[i] = c.runTrial(ctx, trials[i])
			}
		})
	}
	wg.Wait()
	return results
}

// runTrial returns at most hangGracePeriod after ctx is done, even if the run is stuck in the kernel.
func (c *Checker) runTrial(ctx context.Context, t Trial) Result {
	unlock, err := c.commands.lock(ctx, t.Check, exclusive)
	if err != nil {
		return Result{}
	}
	defer unlock()
	timeout := max(t.Check.Timeout, minTimeout)
	runCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	probe := c.makeProbe(spec{check: t.Check, groups: t.Groups}, c.opt.Node)
	done := make(chan error, 1)
	go func() { done <- probe(runCtx) }()
	select {
	case err = <-done:
	case <-runCtx.Done():
		select {
		case err = <-done:
		case <-time.After(hangGracePeriod):
			err = fmt.Errorf("%w, and cannot be cancelled", errTimeout)
		}
	}
	switch {
	case err == nil:
		return Result{Known: true}
	case isOver(ctx): // the run did not get its full timeout
		return Result{}
	}
	return Result{Known: true, Failure: describeFailure(withTimeout(err, timeout)), Target: dialTarget(err)}
}

// isOver is like ctx.Err() != nil, but does not lag behind the deadline. A dial has its own timer for
// that deadline, which can fire first.
func isOver(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}

// dialTarget returns the address of the connection that has failed with err, or the zero value.
func dialTarget(err error) netip.Addr {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		if addr, ok := op.Addr.(*net.TCPAddr); ok {
			return addr.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}
