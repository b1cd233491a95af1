package bubble

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
)

// tolerantLease is the lease that gives keepalived's tolerance.
const tolerantLease = 3 * time.Second

// TestHastyRollingRestart restarts three voters one after another, the owner last, without waiting until
// each is ready. Only the handover may interrupt the VIP.
func TestHastyRollingRestart(t *testing.T) {
	skipWithRaceDetector(t)
	const maxOutage = 200 * time.Millisecond
	for _, tt := range []struct {
		hasWitness bool
		pause      time.Duration
	}{
		{false, 100 * time.Millisecond}, // before a restarted host's first renewal
		{false, time.Second},
		{true, time.Second}, // often before the leader has resent the state to the witness
		{true, 2 * time.Second},
	} {
		t.Run(fmt.Sprintf("witness=%t/pause=%v", tt.hasWitness, tt.pause), func(t *testing.T) {
			for s := range seedRange(max(3, numSeeds()/8)) {
				synctest.Test(t, func(t *testing.T) {
					c := newTolerantCluster(t, tt.hasWitness, s)
					if outage := c.restartHastily(tt.pause); outage > maxOutage {
						c.fail("the VIP was down for %v during the restarts, want at most %v", outage, maxOutage)
					}
					c.killAll()
				})
			}
		})
	}
}

// If all hosts are stopped while one is starting, none may wait for that one.
func TestStopAllWhileOneStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTolerantCluster(t, false, 0)
		restarted := c.without(c.leader())[0]
		restarted.proc.kill(false)
		restarted.start()
		c.run(500 * time.Millisecond)
		for _, h := range c.hosts {
			h.proc.stop()
		}
		c.run(time.Second)
		for _, h := range c.hosts {
			if !h.proc.exited() && h.status().State != nodestatus.NodeStopping {
				c.fail("%s has not begun its shutdown 1s after all hosts were stopped, want no wait", h.name())
			}
		}
		c.killAll()
	})
}

// newTolerantCluster forms a cluster of three ready voters with tolerantLease. One of them is a shared
// witness if hasWitness is set.
func newTolerantCluster(t *testing.T, hasWitness bool, s uint64) (c *testCluster) {
	if hasWitness {
		c, _ = newPair(t, s)
	} else {
		c = newCluster(t, 3, s)
	}
	c.lease = tolerantLease
	c.form()
	c.awaitThreeVoters()
	c.run(2*tolerantLease + c.jitter(0, time.Second))
	return c
}

// restartHastily restarts the shared witness if there is one, the standbys and the owner of the first
// VIP, with a pause after each start. It returns for how long that VIP was down in total.
func (c *testCluster) restartHastily(pause time.Duration) (outage time.Duration) {
	const step = 5 * time.Millisecond
	watch := func(d time.Duration) {
		for ; d > 0; d -= step {
			c.run(step)
			if c.checker.holder(vips[0]) == nil {
				outage += step
			}
		}
	}
	owner := c.hostOf(c.checker.holder(vips[0]))
	if c.witness != nil {
		c.witness.kill()
		watch(100 * time.Millisecond)
		c.witness.start()
		watch(pause)
	}
	for _, h := range append(c.without(owner), owner) {
		h.proc.stop()
		c.await(h.name()+" to exit", stopBound, func() bool {
			watch(step)
			return h.proc.exited()
		})
		h.start()
		watch(pause)
	}
	watch(2 * tolerantLease)
	return outage
}
