package bubble

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// numCutCases is the number of ways to cut the six one-way paths between three voters, each with the
// owner as the leader and as a follower.
const numCutCases = 2 << 6

// TestLastingCuts repeats the first property of the simulator's availability oracle with the real Raft
// library, TCP and witness: the VIP is up, and stays up, if any two voters still reach each other. Each
// seed adds one case per topology, so -bubble.seeds 128 covers them all.
func TestLastingCuts(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	for _, topo := range topologies {
		for seed := range seedRange(numSeeds()) {
			n := (21 + 43*seed) % numCutCases // the multiplier is coprime to the number of cases
			t.Run(fmt.Sprintf("%s/%d", topo.name, n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := topo.build(t, seed)
					if seed%2 == 1 {
						c.randomizeDisks()
					}
					c.form()
					c.checkLastingCuts(n/(numCutCases/2) == 1, n)
					c.killAll()
				})
			})
		}
	}
}

// checkLastingCuts cuts the paths that the low bits of pattern select.
func (c *testCluster) checkLastingCuts(ownerLeads bool, pattern uint64) {
	c.t.Helper()
	if ownerLeads {
		c.prepare(c.owner())
	} else {
		c.prepare(c.otherHost(c.owner()))
	}
	var voters []netip.Addr
	for _, h := range c.hosts {
		voters = append(voters, h.addr.Addr())
	}
	if c.witness != nil {
		voters = append(voters, c.witness.at.Addr())
	}
	cut := map[[2]netip.Addr]bool{}
	hasMajority := false
	for i, from := range voters {
		for j, to := range voters {
			if i == j {
				continue
			}
			isCut := pattern&1 != 0
			pattern >>= 1
			cut[[2]netip.Addr{from, to}] = isCut
			c.net.setBlocked(from, to, isCut)
			c.checker.tracef("path from %v to %v is cut: %t", from, to, isCut)
			hasMajority = hasMajority || j < i && !isCut && !cut[[2]netip.Addr{to, from}]
		}
	}
	limit := timing.CompoundFailover(lease, election.GraceWithBPFFence) + 2*c.diskDelay()
	c.run(limit)
	if gap := c.gap(5 * time.Second); hasMajority && gap > 5*time.Millisecond {
		c.fail("%v after the cuts, the VIP is down for %v although two voters reach each other, want it up", limit, gap)
	}
	c.net.healAll()
	c.settle(settleBound)
}
