package bubble

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
)

// disturb injects a short fault that may make h miss the next commits. It reports whether h was
// unavailable for long enough to excuse that.
func (c *testCluster) disturb(h *host) (away bool) {
	short := c.jitter(0, 400*time.Millisecond)
	kind := c.rng.IntN(7)
	c.checker.tracef("disturbance %d of %s for %v", kind, h.name(), short)
	switch kind {
	case 0:
		h.proc.gate.close()
		c.later(short, h.proc.gate.open)
		return short > lease/3
	case 1:
		c.blockPair(c.hosts[0], c.hosts[1])
		c.later(2*short, c.net.healAll)
		return true
	case 2:
		h.proc.kill(c.chance(0.5))
		c.run(c.jitter(0, 2*time.Second))
		c.commitEntry(c.hosts[1-h.i])
		h.start()
		c.run(2 * short)
		return true
	case 3:
		c.campaign(h)
		c.run(short / 10)
	case 4: // a power cut
		for _, h := range c.hosts {
			h.proc.kill(true)
		}
		for _, h := range c.hosts {
			h.start()
		}
		c.await("a leader after the power cut", voteBound, func() bool { return c.leader() != nil })
	}
	return false
}

// TestOneOfAPairFails kills one host, usually the leader, at a random point during a commit. The
// other host and the witness are a majority, so that host must serve. Only if the witness has no room
// for a backlog may the host wait for entries that were committed while it was unavailable. The status
// must then not have claimed fault tolerance.
func TestOneOfAPairFails(t *testing.T) {
	t.Run("with a backlog", func(t *testing.T) { failOneOfAPair(t, false) })
	t.Run("full disk", func(t *testing.T) { failOneOfAPair(t, true) })
}

func failOneOfAPair(t *testing.T, diskFull bool) {
	waits := 0
	fails := 0
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		w.diskFull.Store(diskFull)
		c.net.setExtraLatency(w.at.Addr(), time.Duration(c.oneOf(0, 1, 5, 20))*time.Millisecond)
		if c.seed%2 == 1 {
			c.randomizeDisks()
		}
		c.form()
		for range faultsPerRun {
			c.settle(voteBound)
			var lost *host
			c.await("the leader's status to report fault tolerance", voteBound, func() bool {
				lost = c.leader()
				return lost != nil && diagnose.FaultTolerance(lost.status().Members) == 1
			})
			c.run(c.jitter(0, time.Second))
			away := c.disturb(c.hosts[1-lost.i])
			lost = cmp.Or(c.leader(), lost)
			left := c.hosts[1-lost.i]
			proposer := lost.proc.member
			cmd := c.idleCommand(lost)
			for range 4 {
				at := c.jitter(0, 20*time.Millisecond)
				go func() {
					time.Sleep(at)
					_ = proposer.Raft().Propose(context.Background(), cmd)
				}()
			}
			c.run(c.jitter(0, 40*time.Millisecond))
			if c.chance(0.1) && left.proc.gate.thawed() == nil {
				lost, left = left, lost
			}
			tolerance := diagnose.FaultTolerance(lost.status().Members)
			if left.proc.gate.thawed() == nil {
				tolerance = max(tolerance, diagnose.FaultTolerance(left.status().Members))
			}
			last := lost.proc.member.Raft().Stats().LastIndex
			c.checker.tracef("%s is lost; the reported fault tolerance is %d", lost.name(), tolerance)
			lost.proc.kill(true)
			fails++
			for end := c.checker.now() + voteBound; c.checker.holder(vips[0]) != left.kernel && c.checker.now() < end; {
				c.run(100 * time.Millisecond)
			}
			if c.checker.holder(vips[0]) != left.kernel {
				waits++
				if has := left.proc.member.Raft().Stats().LastIndex; !diskFull || !away || has >= last || tolerance > 0 {
					c.fail("%s did not take over with the witness (was unavailable: %v, has %d of %d entries, "+
						"reported tolerance: %d); want a takeover unless the witness's disk is full, the host was "+
						"unavailable and lacks entries, and the tolerance was 0",
						left.name(), away, has, last, tolerance)
				}
			}
			lost.start()
		}
	})
	t.Logf("%d hosts were lost; in %d cases the other host had to wait for its return", fails, waits)
}
