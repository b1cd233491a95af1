package bubble

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestStartCutFromLeader checks that a host that starts while it is cut from the leader brings about
// one election, without an outage, and then takes over when no other host can serve.
func TestStartCutFromLeader(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	for _, topo := range topologies {
		t.Run(topo.name, func(t *testing.T) {
			for s := range seedRange(max(1, numSeeds()/3)) {
				synctest.Test(t, func(t *testing.T) {
					c := topo.build(t, s)
					c.form()
					c.checkStartCutFromLeader()
					c.killAll()
				})
			}
		})
	}
}

func (c *testCluster) checkStartCutFromLeader() {
	c.t.Helper()
	owner := c.owner()
	late := c.otherHost(owner)
	c.prepare(owner)
	before := owner.proc.member.Raft().Leader().Term
	late.proc.kill(true)
	c.blockPair(owner, late)
	c.run(2 * time.Second)
	late.start()
	if gap := c.gap(20 * time.Second); gap > 5*time.Millisecond || c.owner() != owner {
		c.fail("after the start the VIP was down for %v, and %s holds it; want %s throughout",
			gap, c.owner().name(), owner.name())
	}
	node := late.proc.member.Raft()
	// A campaign that interrupts a pre-vote takes two terms.
	if formed, term := node.State().Formed(), node.Leader().Term; !formed || term > before+2 {
		c.fail("20s after its start, %s has a cluster state: %t, in term %d; want a state by term %d",
			late.name(), formed, term, before+2)
	}
	c.others(late, func(o *host) { o.proc.member.Agent().Release() }) // ineligible for 10 s
	c.await("the restarted host to take over", takeoverBound, func() bool {
		return c.checker.holder(vips[0]) == late.kernel
	})
}
