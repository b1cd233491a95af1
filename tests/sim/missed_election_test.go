package sim

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
)

// afterMissedElection runs scenario on five hosts, just after n1 has replaced the dead leader n3. n5
// receives nothing from n1, so the last leader that n5 knows is n3. n2 and n4 are cut from each other
// too, so that no survivor has better contacts than n1 and takes the leadership over.
func afterMissedElection(t *testing.T, scenario func(c *checkedCluster, lease time.Duration)) {
	for seed, lease := range availabilityLeases {
		env := availabilitySetup{lease: lease}.env()
		env.Hosts = 5
		env.Founders = 5
		synctest.Test(t, func(t *testing.T) {
			c := newCheckedCluster(t, env, uint64(seed))
			defer c.World.Close()
			c.startCheckers()
			c.run(5*time.Second + 4*lease)
			c.block(0, 4)
			c.blockPair(1, 3)
			c.awaitLeader(c.hosts[2], timing.CompoundFailover(lease, election.GraceWithBPFFence))
			c.run(2 * lease)
			c.hosts[2].kill()
			c.awaitLeader(c.hosts[0], timing.CompoundFailover(lease, election.GraceWithBPFFence))
			scenario(c, lease)
		})
	}
}

func (c *checkedCluster) awaitLeader(want *host, limit time.Duration) {
	c.t.Helper()
	for end := c.now + limit; c.leader() != want; c.run(lockstep) {
		if c.now > end {
			c.fail("n%d is not the leader after %v, want it to be", want.i+1, limit)
		}
	}
}

// TestMissedElectionDeposesNoLeader checks that a voter stops campaigning against a dead leader once the
// other voters report a successor, even if that successor never reaches the voter.
func TestMissedElectionDeposesNoLeader(t *testing.T) {
	t.Parallel()
	afterMissedElection(t, func(c *checkedCluster, lease time.Duration) {
		c.run(lease)
		before := c.raftProgress().term
		c.run(time.Minute)
		if got := c.raftProgress().term - before; got > 1 {
			c.fail("the term rose by %d within a minute, want at most one handover", got)
		}
	})
}

// TestMissedElectionDelaysNoFailover checks that the other voters replace a leader that one voter never knew.
func TestMissedElectionDelaysNoFailover(t *testing.T) {
	t.Parallel()
	afterMissedElection(t, func(c *checkedCluster, lease time.Duration) {
		c.run(lease)
		c.hosts[0].kill()
		c.unblock(1, 3) // the three survivors need each other
		c.unblock(3, 1)
		c.awaitLeader(c.hosts[1], config.WorstFailover(lease, election.GraceWithBPFFence))
	})
}
