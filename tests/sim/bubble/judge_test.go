package bubble

import (
	"strings"
	"testing"
	"testing/synctest"
)

// inBubble runs a test on a healthy cluster of three hosts.
func inBubble(t *testing.T, f func(t *testing.T, c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.form()
		f(t, c)
		c.killAll()
	})
}

// owner returns the host that serves the first VIP. It fails the test if there is none.
func (c *testCluster) owner() *host {
	c.t.Helper()
	k := c.checker.holder(vips[0])
	if k == nil {
		c.fail("no host serves the VIP %s, want one", vips[0])
	}
	return c.hostOf(k)
}

// wantViolation fails the test unless the checker recorded a violation that contains what. It
// then excuses those that report two hosts for one VIP.
func (c *testCluster) wantViolation(what string) {
	c.t.Helper()
	for _, v := range c.checker.recordedViolations() {
		if strings.Contains(v, what) {
			c.excuseViolations(canStillSend)
			return
		}
	}
	c.fail("recorded violations = %q, want one that contains %q", c.checker.recordedViolations(), what)
}

// TestCheckerDetectsBrokenFence uses a fence that ignores its deadlines, so that a dead owner keeps
// answering. The checker must report two owners.
func TestCheckerDetectsBrokenFence(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		old := c.owner()
		c.checker.mu.Lock()
		old.kernel.ignoresDeadlines = true
		c.checker.mu.Unlock()
		old.proc.kill(false)
		c.run(takeoverBound)
		c.wantViolation("while " + old.name() + " " + canStillSend)
	})
}

// TestCheckerDetectsSlowClock gives a host a clock that runs far too slowly while appearing
// healthy. This violates the safety assumptions, because its lease lasts longer than the voters
// expect, and the checker must notice.
func TestCheckerDetectsSlowClock(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		old := c.owner()
		c.checker.mu.Lock()
		now := old.kernel.clock()
		old.kernel.rate = 0.7
		old.kernel.offset += now.Sub(old.kernel.clock()) // keep the clock from jumping
		c.checker.mu.Unlock()
		c.run(4 * lease)
		old.proc.kill(false)
		c.run(takeoverBound)
		c.wantViolation("while " + old.name() + " " + canStillSend)
	})
}

// TestNoServiceWithoutMajority checks that no host serves without a majority, and that the test
// harness reports this state as unhealthy.
func TestNoServiceWithoutMajority(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		if reason := c.unsettled(); reason != "" {
			t.Errorf("unsettled() on a healthy cluster = %q, want an empty string", reason)
		}
		old := c.owner()
		c.others(old, func(o *host) { o.proc.kill(true) })
		c.run(2 * lease)
		if k := c.checker.holder(vips[0]); k != nil {
			t.Errorf("%s serves the VIP two leases after losing its majority, want no holder", k.name)
		}
		if reason, want := c.unsettled(), "0 hosts serve"; !strings.Contains(reason, want) {
			t.Errorf("unsettled() on a cluster without a majority = %q, want it to contain %q", reason, want)
		}
	})
}
