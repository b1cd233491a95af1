package sim

import (
	"slices"
	"sync"
	"testing"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// commonHookCases must occur even in the few runs of the short tier.
var commonHookCases = []hookCase{
	caseStart, caseLeftDuringHook, caseStopAfterLeaving, caseVIPAfterHook, caseExitAfterHook, caseRerun,
	caseBackupHeldOff, caseLongTakeover, caseAwaitedStop, caseOutcome,
}

// TestHookChaos checks the properties of TestChaos with hooks that are slow, fail and hang, and the
// properties of the hooks themselves: see hooks_checks.go and hooks_takeover.go. It also requires
// that the runs put each of those properties to the test.
func TestHookChaos(t *testing.T) {
	var mu sync.Mutex
	var total hookCoverage
	runs := (numSeeds() + 3) / 4
	manyRuns(t, runs, func(seed uint64, trace bool) *Chaos {
		c := RunWithHooks(seed, trace)
		mu.Lock()
		defer mu.Unlock()
		for i, n := range c.services.coverage {
			total[i] += n
		}
		return c
	})
	if t.Failed() {
		return // the coverage would push the failed seeds out of the summary
	}
	for c := range numHookCases {
		t.Logf("%7d %v", total[c], c)
		expected := runs >= longSeeds/4 || runs >= shortSeeds/4 && slices.Contains(commonHookCases, c)
		if total[c] == 0 && expected && *chaosSeed < 0 {
			t.Errorf("%v in %d runs = 0, want at least 1 to cover that case", c, runs)
		}
	}
}

func TestHookChaosIsDeterministic(t *testing.T) {
	tier.Long(t)
	for seed := range uint64(scaledRuns(20)) {
		a := RunWithHooks(seed, true).Trace()
		b := RunWithHooks(seed, true).Trace()
		if !slices.Equal(a, b) {
			t.Fatalf("two runs of seed %d have different traces (%d and %d lines), want identical ones",
				seed, len(a), len(b))
		}
	}
}
