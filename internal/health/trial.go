package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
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
	// Replaces names the configured checks that those groups will no longer use.
	Replaces []string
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
// When ctx is done, it returns without the remaining results, and the commands continue.
func (c *Checker) Try(ctx context.Context, trials []Trial) []Result {
	specs := c.trialSpecs(trials)
	var mu sync.Mutex
	results := make([]Result, len(trials))
	var wg sync.WaitGroup
	for i, t := range trials {
		if c.trialSlots.Acquire(ctx, 1) != nil {
			break
		}
		wg.Go(func() {
			defer c.trialSlots.Release(1)
			r := c.runTrial(ctx, specs[i], t.Replaces, specs)
			mu.Lock()
			defer mu.Unlock()
			results[i] = r
		})
	}
	waitCtx, allDone := context.WithCancel(ctx)
	go func() {
		wg.Wait()
		allDone()
	}()
	<-waitCtx.Done()
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(results)
}

// CancelTrials cancels the commands that Try has left running for a part of the configuration, because the user has
// submitted that part again, based on the given revision. It spares those that have been configured, and those of the
// named health checks, whose next trial or commit decides on them.
func (c *Checker) CancelTrials(part string, revision uint64, except []string) {
	c.mu.Lock()
	configured, isBehind := c.desiredLocked(), c.revision < revision
	c.mu.Unlock()
	if !isBehind { // otherwise a command may be configured in a revision that has yet to arrive
		c.gate.supersedePart(part, except, configured)
	}
}

func (c *Checker) trialSpecs(trials []Trial) (specs []spec) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range trials {
		s := spec{check: t.Check, groups: t.Groups}
		if t.Check.OwnerOnly {
			s.takeover = c.active[t.Groups]
		}
		specs = append(specs, s)
	}
	return specs
}

// runTrial runs the check once, unless ctx is done first. A command that has begun does not end with ctx;
// see trialGate. want has all trials of the same call to Try.
func (c *Checker) runTrial(ctx context.Context, s spec, replaces []string, want []spec) Result {
	timeout := max(s.check.Timeout, minTimeout)
	run := func(ctx context.Context) error { return c.probeOnce(ctx, s, timeout) }
	var isKnown bool
	var err error
	if s.check.Command == nil {
		err = run(ctx)
		isKnown = err == nil || !isOver(ctx) // otherwise the run did not get its full timeout
	} else {
		isKnown, err = c.gate.runTrial(ctx, c.lifetime, s, replaces, want, run)
	}
	if !isKnown || err == nil {
		return Result{Known: isKnown}
	}
	return Result{Known: true, Failure: describeFailure(withTimeout(err, timeout)), Target: dialTarget(err)}
}

// probeOnce returns at most hangGracePeriod after the timeout, even if the run is stuck in the kernel.
func (c *Checker) probeOnce(ctx context.Context, s spec, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	probe := c.makeProbe(s, c.opt.Node)
	done := make(chan error, 1)
	go func() { done <- probe(ctx) }()
	select {
	case err := <-done:
		return err
	case <-time.After(timeout + hangGracePeriod):
		return fmt.Errorf("%w, and cannot be cancelled", errTimeout)
	}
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
