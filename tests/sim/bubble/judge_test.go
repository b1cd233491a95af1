package bubble

import (
	"strings"
	"testing"
	"testing/synctest"
)

// inBubble runs a test with a cluster of three that is up and well.
func inBubble(t *testing.T, f func(t *testing.T, c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.form()
		f(t, c)
		c.killAll()
	})
}

// owner is the host that serves the first address.
func (c *testCluster) owner() *host {
	c.t.Helper()
	k := c.judge.server(vips[0])
	if k == nil {
		c.fail("nobody serves %s", vips[0])
	}
	return c.hostOf(k)
}

// sees fails the test unless the judge saw something of the kind.
func (c *testCluster) sees(what string) {
	c.t.Helper()
	for _, v := range c.judge.verdict() {
		if strings.Contains(v, what) {
			return
		}
	}
	c.fail("the judge saw %q, want %q in it", c.judge.verdict(), what)
}

// TestCheckerDetectsBrokenFence uses a fence that ignores its deadlines, so that a dead owner keeps
// answering. The checker must report two owners.
func TestCheckerDetectsBrokenFence(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		old := c.owner()
		c.judge.mu.Lock()
		old.kernel.sleeps = true
		c.judge.mu.Unlock()
		old.life.kill(false)
		c.run(takeoverBound)
		c.sees("for which " + old.name() + " can still answer")
	})
}

// TestCheckerDetectsSlowClock gives a host a clock that runs far too slowly while appearing
// healthy. This violates the safety assumptions, because its lease lasts longer than the voters
// expect, and the checker must notice.
func TestCheckerDetectsSlowClock(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		old := c.owner()
		c.judge.mu.Lock()
		now := old.kernel.clock()
		old.kernel.rate = 0.7
		old.kernel.offset += now.Sub(old.kernel.clock()) // it goes on from the same reading
		c.judge.mu.Unlock()
		c.run(4 * lease)
		old.life.kill(false)
		c.run(takeoverBound)
		c.sees("for which " + old.name() + " can still answer")
	})
}

// TestNoServiceWithoutMajority checks that no host serves without a majority, and that the test
// harness reports this state as unhealthy.
func TestNoServiceWithoutMajority(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		if wrong := c.unsettled(); wrong != "" {
			t.Errorf("a cluster that is well: %s", wrong)
		}
		old := c.owner()
		c.others(old, func(o *host) { o.life.kill(true) })
		c.run(2 * lease)
		if k := c.judge.server(vips[0]); k != nil {
			t.Errorf("%s serves without a majority", k.name)
		}
		if wrong := c.unsettled(); !strings.Contains(wrong, "0 hosts serve") {
			t.Errorf("a cluster without an owner: %q", wrong)
		}
		if wrong := c.judge.verdict(); len(wrong) > 0 {
			t.Errorf("the judge saw %q", wrong)
		}
	})
}
