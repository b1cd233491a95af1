package bubble

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The tests in this file keep a fault in place, to find failures that a short fault hides.

// A topology builds a cluster of three voters, whose hosts have not started yet.
type topology struct {
	name  string
	build func(t *testing.T, seed uint64) *testCluster
}

var topologies = []topology{
	{"three hosts", func(t *testing.T, seed uint64) *testCluster { return newCluster(t, 3, seed) }},
	{"own witness", func(t *testing.T, seed uint64) *testCluster {
		c := newCluster(t, 3, seed)
		witness := c.hosts[2]
		witness.role = fsm.Witness
		c.net.extraLatency[witness.addr.Addr()] = 5 * time.Millisecond
		return c
	}},
	{"shared witness", func(t *testing.T, seed uint64) *testCluster {
		c, _ := newPair(t, seed)
		return c
	}},
}

// dropInbound makes a host stop receiving from every other node. Its own packets still arrive.
func (c *testCluster) dropInbound(h *host) {
	c.blockInbound(h)
	if c.witness != nil {
		c.net.setBlocked(c.witness.at.Addr(), h.addr.Addr(), true)
	}
}

// otherHost returns a host other than h that can own a VIP. It relies on the witness coming last.
func (c *testCluster) otherHost(h *host) *host { return c.hosts[1-min(h.i, 1)] }

// prepare waits until the cluster is idle under the given leader, and can tolerate a failure.
func (c *testCluster) prepare(leader *host) {
	c.t.Helper()
	c.settle(settleBound)
	c.awaitThreeVoters()
	c.run(6 * time.Second) // a shared witness confirms no lease for 5 s after it joins
	if err := leader.proc.member.Raft().Campaign(context.Background()); err != nil {
		c.fail("Campaign() on %s failed: %v", leader.name(), err)
	}
	c.run(c.jitter(2*time.Second, 3*time.Second) + c.diskDelay())
	if c.leader() != leader {
		c.fail("%s is not the leader after its campaign, want it to be", leader.name())
	}
}

// TestOwnerStopsReceiving checks that an owner that stops receiving is replaced within the
// worst-case time printed by `quorate check`, whether or not it is the leader. Its successor must
// keep the VIP for as long as the fault lasts.
func TestOwnerStopsReceiving(t *testing.T) {
	skipWithRaceDetector(t)
	for _, topo := range topologies {
		for _, lease := range []time.Duration{config.DefaultLease, time.Second, 4 * time.Second} {
			t.Run(fmt.Sprintf("%s/%v", topo.name, lease), func(t *testing.T) {
				if lease != config.DefaultLease {
					tier.Long(t)
				}
				var took []time.Duration
				for s := range seedRange(max(1, numSeeds()/3)) {
					synctest.Test(t, func(t *testing.T) {
						c := topo.build(t, s)
						c.lease = lease
						c.form()
						took = append(took, c.replaceNonReceivingOwner(true), c.replaceNonReceivingOwner(false))
						c.killAll()
					})
				}
				t.Logf("another host served after %s", summarize(took))
			})
		}
	}
}

func (c *testCluster) replaceNonReceivingOwner(ownerLeads bool) time.Duration {
	c.t.Helper()
	old := c.owner()
	if ownerLeads {
		c.prepare(old)
	} else {
		c.prepare(c.otherHost(old))
	}
	c.checker.tracef("the owner %s stops receiving; it is the leader: %t", old.name(), ownerLeads)
	c.dropInbound(old)
	worst := config.WorstFailover(c.lease, election.GraceWithBPFFence)
	took := c.await("another host to take over from an owner that stopped receiving", worst, func() bool {
		k := c.checker.holder(vips[0])
		return k != nil && k != old.kernel
	})
	if gap := c.gap(5 * time.Second); gap > 5*time.Millisecond {
		c.fail("after the takeover the VIP was down again for %v, want at most 5ms", gap)
	}
	c.net.healAll()
	c.settle(settleBound)
	return took
}

// TestStandbyStopsReceiving checks that a standby that stops receiving disturbs neither the leader
// nor the VIP.
func TestStandbyStopsReceiving(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		c.form()
		owner := c.owner()
		for range 3 {
			c.prepare(owner)
			c.dropInbound(c.otherHost(owner))
			c.staysStable(owner, owner, 3*time.Second)
			c.net.healAll()
		}
	})
}

// TestHostsStayPartitioned partitions two hosts for minutes while both reach the witness. The
// witness must keep its leader, so that either host can still take over if the other fails.
func TestHostsStayPartitioned(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		c.form()
		owner := c.owner()
		leader := c.otherHost(owner)
		c.prepare(leader)
		c.blockPair(owner, leader)
		c.staysStable(owner, leader, 2*time.Minute)
		owner.proc.kill(true)
		c.await("the other host to take over", config.WorstFailover(lease, election.GraceWithBPFFence), func() bool {
			return c.checker.holder(vips[0]) == leader.kernel
		})
	})
}

// staysStable fails the test if the owner or the leader's term changes, or the VIP goes down,
// within d.
func (c *testCluster) staysStable(owner, leader *host, d time.Duration) {
	c.t.Helper()
	before := leader.proc.member.Raft().Leader()
	if gap := c.gap(d); gap > 5*time.Millisecond || c.owner() != owner {
		c.fail("the VIP was down for %v, and %s holds it; want %s throughout", gap, c.owner().name(), owner.name())
	}
	if after := leader.proc.member.Raft().Leader(); after != before {
		c.fail("the leadership changed from %+v to %+v during the fault, want no change", before, after)
	}
}

// TestBlockedConnectionsAreReported simulates a firewall that blocks a standby's TCP connections
// but passes its datagrams. The status must stop claiming fault tolerance within 20 s, and claim it
// again once the firewall is fixed.
func TestBlockedConnectionsAreReported(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	// Vary when the fault begins, because connection attempts are periodic.
	for _, wait := range []time.Duration{0, 4 * time.Second, 8 * time.Second} {
		inBubble(t, func(t *testing.T, c *testCluster) {
			leader := c.owner()
			c.prepare(leader)
			c.run(wait)
			tolerant := func() bool { return diagnose.FaultTolerance(leader.status().Members) == 1 }
			c.await("the status to report fault tolerance", settleBound, tolerant)
			blocked := c.otherHost(leader)
			c.others(blocked, func(o *host) { c.net.blockStreams(blocked.addr.Addr(), o.addr.Addr()) })
			c.run(20 * time.Second)
			if tolerant() {
				c.fail("the status reports fault tolerance 20s after TCP to %s was blocked, want no fault tolerance",
					blocked.name())
			}
			c.net.healAll()
			c.run(settleBound)
			c.await("the status to report fault tolerance again", settleBound, tolerant)
		})
	}
}

// TestDeafOwnerOutOfLeadersReach checks that an owner that stops receiving is replaced even if its
// packets reach only the third node. The leader then depends on that node's report.
func TestDeafOwnerOutOfLeadersReach(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		old := c.owner()
		leader := c.otherHost(old)
		c.prepare(leader)
		c.dropInbound(old)
		c.net.setBlocked(old.addr.Addr(), leader.addr.Addr(), true)
		c.await("another host to take over from an owner that stopped receiving", takeoverBound, func() bool {
			k := c.checker.holder(vips[0])
			return k != nil && k != old.kernel
		})
	})
}

// TestWitnessNodeWithLongLease checks that a witness node whose lease merely happens to be long is
// not mistaken for a shared witness, which replies when polled. An owner that depends on the
// witness node's vote must keep the VIP.
func TestWitnessNodeWithLongLease(t *testing.T) {
	for _, long := range []time.Duration{1800 * time.Millisecond, 1900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, 1)
			c.lease = lease
			c.hosts[2].role = fsm.Witness
			c.hosts[2].lease = long
			c.form()
			owner := c.owner()
			leader := c.otherHost(owner)
			c.prepare(leader)
			c.net.setBlocked(leader.addr.Addr(), owner.addr.Addr(), true)
			if gap := c.gap(10 * time.Second); gap > 5*time.Millisecond || c.owner() != owner {
				c.fail("witness lease %v: the VIP was down for %v, and %s holds it; want %s throughout",
					long, gap, c.owner().name(), owner.name())
			}
			c.killAll()
		})
	}
}

// TestSoleHostKeepsPollingWitness checks that a host whose only other voter is the shared witness
// polls the witness even while it requests no lease. The host would otherwise consider itself
// isolated between two of the witness's own renewals.
func TestSoleHostKeepsPollingWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1)
		host := c.hosts[0]
		witness := c.hosts[1]
		witness.role = fsm.Witness
		witness.mimicsShared = true
		c.form()
		c.run(5 * time.Second)
		host.proc.member.Agent().Release() // the host is ineligible for 10 s
		c.run(2 * time.Second)
		before := c.net.datagramsTo(witness.addr)
		c.run(60 * renew)
		if sent := c.net.datagramsTo(witness.addr) - before; sent < 55 {
			c.fail("datagrams sent to the witness in 60 renewal intervals = %d, want at least 55", sent)
		}
		c.killAll()
	})
}
