package bubble

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestMissedElection checks that a voter that cannot receive from a new leader does not keep deposing
// that leader. A second cut leaves no survivor with better contacts, which would take the leadership over.
func TestMissedElection(t *testing.T) {
	skipWithRaceDetector(t)
	for s := range seedRange(max(1, numSeeds()/4)) {
		synctest.Test(t, func(t *testing.T) {
			c := fiveHosts.build(t, s)
			c.form()
			c.awaitRest()
			inTurn := slices.SortedFunc(slices.Values(c.hosts), func(a, b *host) int { return a.instance().Compare(b.instance()) })
			successor, old, deaf := inTurn[0], inTurn[2], inTurn[4]
			c.makeLeader(old)
			c.net.setBlocked(successor.addr.Addr(), deaf.addr.Addr(), true)
			c.blockPair(inTurn[1], inTurn[3])
			c.run(2 * time.Second)
			powerCut.begin(c, old)
			c.await("the first survivor to lead", takeoverBound, func() bool { return c.leader() == successor })
			c.run(2 * time.Second) // a campaign of the deaf voter may be under way
			before := c.awaitLeaderTerm()
			c.run(time.Minute)
			if after := c.awaitLeaderTerm(); after > before+2 {
				c.fail("the term rose from %d to %d within a minute, want at most two handovers", before, after)
			}
			c.killAll()
		})
	}
}

// awaitLeaderTerm waits for a leader, and returns its term.
func (c *testCluster) awaitLeaderTerm() uint64 {
	c.t.Helper()
	c.await("a leader", takeoverBound, func() bool { return c.leader() != nil })
	return c.leaderTerm()
}

// TestStaleHostStopsCampaigning checks that a host that lacks an entry of the shared witness, and cannot
// fetch it, does not keep raising the term after the leader's death. The cluster must recover when the leader
// returns.
func TestStaleHostStopsCampaigning(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		w.diskFull.Store(true)
		c.form()
		leader, stale := c.hosts[0], c.hosts[1]
		c.prepare(leader)
		c.blockPair(leader, stale)
		c.commitEntry(leader)
		c.run(time.Second)
		powerCut.begin(c, leader)
		c.run(5 * time.Second)
		c.wantIdle(time.Minute)

		c.net.healAll()
		powerCut.end(c, leader)
		c.settle(settleBound)
	})
}
