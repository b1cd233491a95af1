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
			c.run(2 * time.Second)
			before := c.leaderTerm()
			c.run(time.Minute)
			if got := c.leaderTerm() - before; got > 2 {
				c.fail("the term rose by %d within a minute, want at most two handovers", got)
			}
			c.killAll()
		})
	}
}
