package bubble

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var (
	fiveHosts = topology{"five hosts", func(t *testing.T, seed uint64) *testCluster { return newCluster(t, 5, seed) }}

	ordinaryLeases = []time.Duration{config.DefaultLease, time.Second, 3 * time.Second}
)

// forEachSize runs a test on formed clusters of each topology and lease in turn. Ten seeds of the package
// cover every combination once.
func forEachSize(t *testing.T, test func(c *testCluster)) {
	topologies := append(slices.Clone(topologies), fiveHosts)
	combinations := len(topologies) * len(ordinaryLeases)
	for s := range seedRange(max(1, combinations*numSeeds()/10)) {
		// The two lengths are coprime, so consecutive seeds reach every combination.
		topo := topologies[s%uint64(len(topologies))]
		lease := ordinaryLeases[s%uint64(len(ordinaryLeases))]
		t.Run(fmt.Sprintf("%s/%v/%d", topo.name, lease, s), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := topo.build(t, s)
				c.lease = lease
				c.verbose = true
				c.form()
				test(c)
				c.killAll()
			})
		})
	}
}

// TestOrdinaryDisks is the random search on slow disks. A leading owner is lost in each way, and must be
// replaced within the worst case that `quorate check` prints. The cluster must then recover from a power
// cut of all hosts and from random faults, and come to rest.
func TestOrdinaryDisks(t *testing.T) {
	tier.Long(t)
	forEachSize(t, func(c *testCluster) {
		c.randomizeDisks()
		deaf := ownerLoss{"stops receiving", (*testCluster).dropInbound, func(c *testCluster, _ *host) { c.net.healAll() }}
		for _, l := range []ownerLoss{ownerKilled, powerCut, ownerFrozen, deaf} {
			c.loseLeadingOwner(l)
		}

		c.awaitRest()
		c.checker.tracef("all hosts lose power")
		for _, h := range c.hosts {
			c.kill(h, true)
		}
		c.settle(settleBound)

		c.randomizeConditions()
		for range faultsPerRun / 2 {
			c.run(c.jitter(0, 2*c.lease))
			c.fault()
		}
		c.heal()
		c.settle(settleBound)
		c.awaitRest()
		c.wantIdle(10 * time.Second)
	})
}

// TestPowerCutOnSlowDisks checks the usual cost of a failover at 50 ms for each sync: one election, which
// nothing disturbs.
func TestPowerCutOnSlowDisks(t *testing.T) {
	forEachSize(t, func(c *testCluster) {
		c.setSyncTime(50 * time.Millisecond)
		limit := c.lease + 1500*time.Millisecond
		if took := c.loseLeadingOwner(powerCut); took > limit {
			c.missf("the VIP was down for %v after a power cut, want at most %v", took, limit)
		}
	})
}

// TestDisksSlowDownAtFailure covers storage that becomes slow just as a host fails, for example because
// that host's other virtual machines restart. The nodes have measured only the fast disks.
func TestDisksSlowDownAtFailure(t *testing.T) {
	forEachSize(t, func(c *testCluster) {
		c.loseLeadingOwner(ownerLoss{"loses power as the disks slow down", func(c *testCluster, h *host) {
			c.setSyncTime(c.jitter(slowestSync/2, slowestSync))
			powerCut.begin(c, h)
		}, powerCut.end})
	})
}

// makeLeader makes h the leader of a cluster at rest.
func (c *testCluster) makeLeader(h *host) {
	c.t.Helper()
	if c.leader() == h {
		return
	}
	c.campaign(h)
	c.await(h.name()+" to win its campaign", takeoverBound, func() bool { return c.leader() == h })
	c.awaitRest()
}

// loseLeadingOwner injects the loss of an owner that is the leader too, and returns the time until
// another host serves the VIP. The VIP must then stay up, and the new leader must stay in office.
func (c *testCluster) loseLeadingOwner(l ownerLoss) time.Duration {
	c.t.Helper()
	c.awaitRest()
	old := c.owner()
	c.makeLeader(old)
	c.run(c.jitter(0, c.lease))
	took := c.loseOwner(old, l, config.WorstFailover(c.lease, election.GraceWithBPFFence))
	term := c.leaderTerm()
	if gap := c.gap(2 * time.Second); gap > 5*time.Millisecond {
		c.missf("after the takeover the VIP was down again for %v, want at most 5ms", gap)
	}
	if got := c.leaderTerm(); got != term {
		c.missf("after the takeover the leader's term changed from %d to %d, want no further election", term, got)
	}
	l.end(c, old)
	c.settle(settleBound)
	return took
}

// leaderTerm returns the latest term in which a running host knows a leader.
func (c *testCluster) leaderTerm() (term uint64) {
	for _, h := range c.runningHosts() {
		if leader := h.proc.member.Raft().Leader(); !leader.ID.IsZero() {
			term = max(term, leader.Term)
		}
	}
	return term
}

// A raftPosition is the term and the last log index of one host.
type raftPosition struct{ term, index uint64 }

// raftPositions returns the positions of the running hosts.
func (c *testCluster) raftPositions() []raftPosition {
	return slicesx.Map(c.runningHosts(), func(h *host) raftPosition {
		term, index := h.proc.member.Raft().TermAndIndex()
		return raftPosition{term, index}
	})
}

// restTime is how long a cluster must hold no election and write no entry to be at rest. By then each
// node has measured its disk, and a shared witness confirms leases.
const restTime = 16 * time.Second

// awaitRest waits until all hosts have had the same log for restTime.
func (c *testCluster) awaitRest() {
	c.t.Helper()
	var last []raftPosition
	var since time.Duration
	c.await("the cluster to come to rest", settleBound+2*restTime, func() bool {
		c.run(100 * time.Millisecond)
		now := c.raftPositions()
		if !slices.Equal(now, last) || len(slices.Compact(slices.Clone(now))) > 1 {
			last = now
			since = c.checker.now()
		}
		return c.checker.now()-since >= restTime
	})
}
