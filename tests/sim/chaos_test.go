package sim

import (
	"slices"
	"sync/atomic"
	"testing"
)

// TestChaos runs many simulations with faults of every kind. It checks that two hosts never answer
// for the same VIP, that no VIP is configured without a fence entry, that only holders announce a
// VIP, that epochs never decrease, and that every VIP is served again once the faults end. It also
// requires that enough processes keep their VIPs across a restart for that case to be covered.
func TestChaos(t *testing.T) {
	var kept atomic.Int64
	manyRuns(t, numSeeds(), func(seed uint64, trace bool) *Chaos {
		c := RunChaos(seed, trace)
		kept.Add(int64(c.monitor.inherited))
		return c
	})
	t.Logf("%d VIPs were kept across a restart", kept.Load())
	if *chaosSeed < 0 && numSeeds() == longSeeds && kept.Load() < longSeeds/25 {
		t.Errorf("VIPs kept across a restart = %d, want at least %d to cover that case", kept.Load(), longSeeds/25)
	}
}

// TestMaintenance checks the properties of TestChaos while nodes are drained and removed, health
// checks fail, and placement moves groups in response.
func TestMaintenance(t *testing.T) { manyRuns(t, (numSeeds()+3)/4, RunMaintenance) }

// TestNonvoters checks the properties of TestChaos in clusters with non-voters, which exchange few
// datagrams with each other.
func TestNonvoters(t *testing.T) { manyRuns(t, (numSeeds()+7)/8, RunWithNonvoters) }

// TestSharedWitness checks the properties of TestChaos on two hosts with a shared witness.
func TestSharedWitness(t *testing.T) { manyRuns(t, (numSeeds()+7)/8, RunSharedWitness) }

// TestChaosIsDeterministic checks that a seed always produces the same run, so that failures can be
// replayed.
func TestChaosIsDeterministic(t *testing.T) {
	for i := range uint64(scaledRuns(24)) {
		seed := i
		run := RunChaos
		if i%3 == 0 {
			run = RunMaintenance
		}
		a, b := run(seed, true), run(seed, true)
		if !slices.Equal(a.Trace(), b.Trace()) {
			t.Fatalf("two runs of seed %d have different traces (%d and %d lines), want identical ones",
				seed, len(a.Trace()), len(b.Trace()))
		}
	}
}
