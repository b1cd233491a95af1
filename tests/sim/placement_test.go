package sim

import (
	"maps"
	"slices"
	"sync"
	"testing"
)

// TestPlacedByPolicy makes runs in which operators work on the cluster, services fail and
// everything else fails too.
func TestPlacedByPolicy(t *testing.T) {
	estateRuns(t, (numSeeds()+7)/8, RunPlacement, "first", "owner-lost", "not-open", "owner-unfit", "move", "shutdown",
		"document", "owner-gone", "check-failed", "drain",
		"preempt", "apart", "together", "all-fail", "restore", "removed", "joined", "refused")
}

// TestHold runs simulations in which some groups use on_quorum_loss: hold.
func TestHold(t *testing.T) { estateRuns(t, (numSeeds()+47)/48, RunHold, "both") }

// estateRuns makes runs, which together must be about all that they are for.
func estateRuns(t *testing.T, runs int, run func(seed uint64, story bool) *Chaos, about ...string) {
	var mu sync.Mutex
	seen := map[string]int{}
	manyRuns(t, runs, func(seed uint64, story bool) *Chaos {
		x := run(seed, story)
		mu.Lock()
		defer mu.Unlock()
		for what, n := range x.placement.coverage {
			seen[what] += n
		}
		return x
	})
	for _, what := range slices.Sorted(maps.Keys(seen)) {
		t.Logf("%-14s %d", what, seen[what])
	}
	for _, what := range about {
		if *chaosSeed < 0 && numSeeds() >= longSeeds && seen[what] == 0 {
			t.Errorf("in %d runs there was no %s: they are too tame", runs, what)
		}
	}
}

// TestStandingFaults makes runs in which something fails and stays so: nothing is passed round
// for ever, and what can be served is.
func TestStandingFaults(t *testing.T) { manyRuns(t, (numSeeds()+79)/80, RunPersistentFaults) }

// TestPlacedRunsAreDeterministic checks that a seed always produces the same placement run.
func TestPlacedRunsAreDeterministic(t *testing.T) {
	for seed := range uint64(some(6)) {
		a, b := RunPlacement(seed, true), RunPlacement(seed, true)
		if !slices.Equal(a.Trace(), b.Trace()) {
			t.Fatalf("seed %d tells two stories, of %d and of %d lines", seed, len(a.Trace()), len(b.Trace()))
		}
	}
}
