package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestProcessReturnsWithinLease checks the properties of TestChaos while processes restart within
// their lease.
func TestProcessReturnsWithinLease(t *testing.T) { manyRuns(t, (numSeeds()+3)/4, RunQuickRestarts) }

// A restarted daemon first reports the index of its snapshot, and that its voter is not ready. That must
// not look like an owner whose disk cannot store its assignment.
func TestOwnerRestartsFromOldSnapshot(t *testing.T) {
	const lease = 3 * time.Second
	manyRuns(t, tier.Size(2, 6), func(seed uint64, trace bool) *Chaos {
		s := availabilitySetup{topology: threeHosts, lease: lease, owner: 2}
		return s.run(t, seed, trace, func(o *availabilityOracle) {
			owner := o.hosts[1]
			o.raft.Compact(owner.i)
			o.move("web", owner)
			o.Run(3 * lease)
			want := o.newestState().Assignments["web"]
			owner.restart(lease * 2 / 5)
			o.Run(4 * lease)
			if got := o.newestState().Assignments["web"]; got.Epoch != want.Epoch || o.Holder(0) != owner {
				o.violatef("assignment after n2 restarted within its lease = %+v, want n2 to serve under %+v", got, want)
			}
		})
	})
}
