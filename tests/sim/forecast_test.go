package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestForecastComesTrue applies the forecast oracle to clusters of three voters with random placement
// rules, after random faults of the hosts, the networks and the client LANs have settled.
func TestForecastComesTrue(t *testing.T) {
	manyRuns(t, oracleSeeds(), func(seed uint64, trace bool) *Chaos { return runForecast(t, seed, trace, daemonStatus) })
}

// TestForecastOracleRejectsPlacementAlone checks that the oracle fails on the answers of release f0b6f2b9.
func TestForecastOracleRejectsPlacementAlone(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	missing := map[string]bool{"the VIP stayed down": true, "fails its health check": true}
	const maxSeeds = 300
	for seed := uint64(0); seed < maxSeeds && len(missing) > 0; seed++ {
		failure := runForecast(t, seed, false, placementAloneStatus).violation()
		maps.DeleteFunc(missing, func(text string, _ bool) bool { return strings.Contains(failure, text) })
	}
	if len(missing) > 0 {
		t.Errorf("in %d seeds the oracle never rejected a promise with the words %v, want it to", maxSeeds, missing)
	}
}

func runForecast(t *testing.T, seed uint64, trace bool, predict func(*forecastOracle, *host) nodestatus.Status) *Chaos {
	r := rand.New(rand.NewPCG(seed, 17))
	twoNetworks := r.IntN(3) == 0
	s := randomSetup(r)
	if twoNetworks {
		s = randomClientSetup(r)
	}
	s.spread = r.IntN(2) == 0
	s.rules = randomRules(r, s.topology.members())
	return s.run(t, seed, trace, func(o *availabilityOracle) {
		var f faultSet
		for range 1 + r.IntN(2) {
			for range []int{0, 1, 1, 1, 2, 2, 3}[r.IntN(7)] {
				if twoNetworks {
					f.addSteadyFault(r, s)
				} else {
					f.changeRandomly(r, s.topology.members())
				}
			}
			o.settle(f)
		}
		oracle := o.forecastOracle()
		oracle.predict = predict
		oracle.check(availabilityGroups[r.IntN(numGroups)], r.IntN(2) == 0)
	})
}

// randomRules returns a function that gives availabilityGroups random placement rules, in a cluster with
// the given number of members.
func randomRules(r *rand.Rand, members int) func([]fsm.Group) {
	spreads := r.IntN(4) == 0
	releases := r.IntN(3) == 0
	excluded := makeNode(r.IntN(members)).Name
	excludedFrom := r.IntN(2 * numGroups)
	relation := r.IntN(4)
	return func(groups []fsm.Group) {
		for i := range groups {
			g := &groups[i]
			if spreads && g.Placement != fsm.PlacementPriority {
				g.Placement = fsm.PlacementSpread
			}
			if releases {
				g.WhenAllFail = fsm.AllFailRelease
			}
			if i == excludedFrom {
				g.Priority = maps.Clone(g.Priority)
				mapsx.Set(&g.Priority, excluded, 0)
			}
		}
		switch relation {
		case 0:
			groups[0].Together = []string{groups[1].Name}
		case 1:
			groups[0].Apart = []string{groups[2].Name}
		}
	}
}

// TestForecastInLargeClusters applies the forecast oracle to clusters of more than three hosts, including
// hosts without a vote. The faults are dead and drained hosts, failing health checks, and cut links.
func TestForecastInLargeClusters(t *testing.T) {
	manyRuns(t, (oracleSeeds()+3)/4, func(seed uint64, trace bool) (result *Chaos) {
		r := rand.New(rand.NewPCG(seed, 19))
		hosts := 4 + r.IntN(maxHosts-3)
		s := availabilitySetup{lease: time.Second, rules: randomRules(r, hosts)}
		env := s.env()
		env.Hosts = hosts
		env.Founders = hosts
		synctest.Test(t, func(t *testing.T) {
			c := newCheckedCluster(t, env, seed)
			defer c.World.Close()
			result = &Chaos{World: c.World}
			*c.unchecked = nil // manyRuns reports the violations
			c.monitor.tracing = trace
			c.monitor.brief = true
			c.startCheckers()
			c.run(5 * time.Second)
			c.move(availabilityGroups[0].name, c.hosts[r.IntN(hosts)])
			c.run(2 * time.Second)
			var faults []string
			for range r.IntN(hosts) {
				faults = append(faults, c.injectRandomFault(r))
			}
			c.run(checkDetectionTime + timing.CompoundFailover(s.lease, 0))
			oracle := forecastOracle{
				checkedCluster: c,
				hasFaults:      len(faults) > 0,
				predict:        daemonStatus,
				describe:       fmt.Sprintf("%d hosts; faults: %s", hosts, strings.Join(faults, ", ")),
			}
			oracle.check(availabilityGroups[r.IntN(numGroups)], r.IntN(2) == 0)
		})
		return result
	})
}

// injectRandomFault injects a lasting fault into a cluster of any size, and describes it.
func (c *checkedCluster) injectRandomFault(r *rand.Rand) string {
	h := c.hosts[r.IntN(len(c.hosts))]
	other := c.hosts[(h.i+1+r.IntN(len(c.hosts)-1))%len(c.hosts)]
	switch r.IntN(6) {
	case 0, 1:
		h.kill()
		return h.node.Name + " is dead"
	case 2:
		c.requestDrain(h, true, c.now+2*time.Second)
		return h.node.Name + " is drained"
	case 3:
		h.checkFails = true
		c.set(serviceCheck, failsFast, h)
		return h.node.Name + "'s check fails"
	case 4:
		c.block(h.i, other.i)
		return h.node.Name + "→" + other.node.Name + " cut"
	}
	c.blockPair(h.i, other.i)
	return h.node.Name + "↔" + other.node.Name + " cut"
}
