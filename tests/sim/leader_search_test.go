package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// forEachRestart runs scenario in each topology and at each lease, on a cluster in which n1 leads and
// owns the group, and n2 has been dead for a while.
func forEachRestart(t *testing.T, scenario func(*availabilityOracle)) {
	cases := int(numTopologies) * len(availabilityLeases)
	manyRuns(t, max(cases, numSeeds()/16), func(seed uint64, trace bool) *Chaos {
		s := availabilitySetup{
			topology: topology(seed % uint64(numTopologies)),
			lease:    availabilityLeases[int(seed)%cases/int(numTopologies)],
		}
		return s.run(t, seed, trace, func(o *availabilityOracle) {
			o.run(2 * time.Second) // the history of the last move must be in every log
			o.pass(faultSet{hosts: [numVoters]hostFaults{1: {dead: true}}}, 2*s.lease)
			scenario(o)
		})
	})
}

// TestStartCutFromLeaderGetsGroup checks that a node that starts while it is cut from the leader causes
// one election, and serves the group when no other host can.
func TestStartCutFromLeaderGetsGroup(t *testing.T) {
	forEachRestart(t, func(o *availabilityOracle) {
		before := o.monitor.elections
		f := faultSet{cut: cutPaths([2]int{0, 1}, [2]int{1, 0})}
		o.judge(f)
		if got := o.monitor.elections - before; got != 1 || o.Holder(0) != o.hosts[0] {
			o.reportf("the start of n2 caused %d elections or moved the group, want one election and no move", got)
		}
		f.hosts[0].noCarrier = true
		f.hosts[2].noCarrier = len(o.members()) == numVoters
		o.judge(f)
		if o.Holder(0) != o.hosts[1] {
			o.reportf("n2 does not hold the VIP, want it to, as the only eligible host")
		}
	})
}

// TestStartDeposesNoLeader checks that a start causes no election if none is needed, or none can help.
func TestStartDeposesNoLeader(t *testing.T) {
	faults := map[string]func(*availabilityOracle){
		"no fault":       func(*availabilityOracle) {},
		"cannot receive": func(o *availabilityOracle) { o.dropInbound(o.hosts[1]) },
		"cannot send": func(o *availabilityOracle) {
			o.block(1, 0)
			o.block(1, 2)
		},
		"TCP is blocked": func(o *availabilityOracle) {
			for _, other := range []int{0, 2} {
				o.net.streamsBlocked[1][other] = true
				o.net.streamsBlocked[other][1] = true
			}
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			if name != "no fault" {
				tier.Long(t)
			}
			forEachRestart(t, func(o *availabilityOracle) {
				before := o.monitor.elections
				fault(o)
				o.hosts[1].start()
				o.Run(30 * time.Second)
				if got := o.monitor.elections - before; got != 0 {
					o.reportf("the start of n2 caused %d elections, want none", got)
				}
			})
		})
	}
}
