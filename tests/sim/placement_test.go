package sim

import (
	"maps"
	"slices"
	"sync"
	"testing"
)

// TestPlacedByPolicy checks placement while operators change the cluster, health checks fail, and
// the faults of TestChaos occur.
func TestPlacedByPolicy(t *testing.T) {
	placementRuns(t, (numSeeds()+7)/8, RunPlacement,
		"first", "owner-lost", "not-open", "owner-unfit", "move", "shutdown", "document", "owner-gone",
		"check-failed", "drain", "preempt", "apart", "together", "all-fail", "restore", "removed", "joined", "refused")
}

// TestHold runs simulations in which some groups use on_quorum_loss: hold. Only about one run in
// seven has two owners, so the long tier needs 40 runs to cover that reliably.
func TestHold(t *testing.T) { placementRuns(t, (numSeeds()+11)/12, RunHold, "both") }

// placementRuns is like manyRuns, but the runs together must also cover the given situations.
func placementRuns(t *testing.T, runs int, run func(seed uint64, trace bool) *Chaos, situations ...string) {
	var mu sync.Mutex
	seen := map[string]int{}
	manyRuns(t, runs, func(seed uint64, trace bool) *Chaos {
		c := run(seed, trace)
		mu.Lock()
		defer mu.Unlock()
		for what, n := range c.placement.coverage {
			seen[what] += n
		}
		return c
	})
	for _, what := range slices.Sorted(maps.Keys(seen)) {
		t.Logf("%-14s %d", what, seen[what])
	}
	for _, what := range situations {
		if *chaosSeed < 0 && numSeeds() >= longSeeds && seen[what] == 0 {
			t.Errorf("the situation %q did not occur in %d runs, want it covered at least once", what, runs)
		}
	}
}

// TestStandingFaults injects faults that never end. No group may keep moving, and every group that
// can be served must be.
func TestStandingFaults(t *testing.T) { manyRuns(t, (numSeeds()+79)/80, RunPersistentFaults) }

// TestPlacedRunsAreDeterministic checks that a seed always produces the same placement run.
func TestPlacedRunsAreDeterministic(t *testing.T) {
	for seed := range uint64(scaledRuns(6)) {
		a, b := RunPlacement(seed, true), RunPlacement(seed, true)
		if !slices.Equal(a.Trace(), b.Trace()) {
			t.Fatalf("two runs of seed %d have different traces (%d and %d lines), want identical ones",
				seed, len(a.Trace()), len(b.Trace()))
		}
	}
}
