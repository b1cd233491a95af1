package sim

import (
	"cmp"
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/sim/misses"
	"github.com/quorate/quorate/tests/sim/recorded"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The default numbers of seeds in the two test tiers, without recordedSeeds. make seeds asks for far more.
const (
	shortSeeds = 48
	longSeeds  = 480
)

var (
	chaosSeeds = flag.Int("seeds", 0,
		"number of runs of TestChaos, from which the other tests derive theirs; 0 for the default of the tier")
	chaosFirst  = flag.Uint64("first", 0, "seed of the first run")
	chaosSeed   = flag.Int64("seed", -1, "run only this seed, and print its trace")
	allowMisses = flag.Bool("allow-misses", false, "tolerate misses in a few runs of each test, as make seeds does")
	regressions = flag.Bool("regressions", false, "with -seeds, also run the recorded seeds that once failed")
)

// numSeeds returns the number of runs of TestChaos.
func numSeeds() int { return cmp.Or(*chaosSeeds, tier.Size(shortSeeds, longSeeds)) }

// oracleSeeds is like numSeeds for the searches of availability, whose runs take much longer.
func oracleSeeds() int { return cmp.Or(*chaosSeeds, tier.Size(shortSeeds/6, longSeeds)) }

// scaledRuns returns how many of its n runs a slow test makes: a twentieth in the short tier, a
// fifth in the long tier, and all if -seeds asks for more than the long tier has.
func scaledRuns(n int) int {
	if numSeeds() > longSeeds {
		return n
	}
	return tier.Size((n+19)/20, (n+4)/5)
}

// longUnlessRequested skips a test in the short tier, unless -seed or -seeds asks for runs, as
// make compare does.
func longUnlessRequested(t *testing.T) {
	t.Helper()
	if *chaosSeed < 0 && *chaosSeeds == 0 {
		tier.Long(t)
	}
}

// manyRuns calls run for each seed, in parallel, and reports every run that fails.
func manyRuns(t *testing.T, runs int, run func(seed uint64, trace bool) *Chaos) {
	runSeeds(t, *chaosFirst, runs, *allowMisses, run)
}

// fixedRuns is like manyRuns for a regression test. Its runs are too few for a rate of misses, so it
// keeps its seeds in a search, and tolerates no miss.
func fixedRuns(t *testing.T, runs int, run func(seed uint64, trace bool) *Chaos) {
	runSeeds(t, 0, runs, false, run)
}

func runSeeds(t *testing.T, first uint64, runs int, allowMisses bool, run func(seed uint64, trace bool) *Chaos) {
	if *chaosSeed >= 0 {
		c := run(uint64(*chaosSeed), true)
		c.saveDecisions(t, uint64(*chaosSeed))
		for _, line := range c.Trace() {
			t.Log(line)
		}
		if failure := c.Failure(); failure != "" {
			t.Fatal(failure)
		}
		return
	}
	seeds := make([]uint64, runs)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	for _, seed := range recordedSeeds(t) {
		if !slices.Contains(seeds, seed) {
			seeds = append(seeds, seed)
		}
	}
	reportRuns(t, runInParallel(t, seeds, run), allowMisses)
}

// A runResult is what manyRuns retains of a run.
type runResult struct {
	seed            uint64
	violation, miss string
	settleTime      time.Duration
}

func runInParallel(t *testing.T, seeds []uint64, run func(seed uint64, trace bool) *Chaos) []runResult {
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // runs allocate a lot and retain nothing
	results := make([]runResult, len(seeds))
	var next atomic.Uint64
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for i := next.Add(1) - 1; i < uint64(len(seeds)); i = next.Add(1) - 1 {
				c := run(seeds[i], false)
				c.saveDecisions(t, seeds[i])
				results[i] = runResult{seeds[i], c.violation(), c.monitor.firstMiss, c.SettleTime}
			}
		})
	}
	all.Wait()
	return results
}

// reportRuns fails the test for each violation. It does the same for each miss, unless allowMisses is
// set and the misses are rare.
func reportRuns(t testing.TB, results []runResult, allowMisses bool) {
	var slowest time.Duration
	missed := 0
	for _, r := range results {
		slowest = max(slowest, r.settleTime)
		switch {
		case r.violation != "":
			t.Error(describeRun(t, r.seed, r.violation))
		case r.miss != "" && !allowMisses:
			t.Error(describeRun(t, r.seed, r.miss))
		case r.miss != "":
			missed++
			misses.Record(t, describeRun(t, r.seed, r.miss))
		}
	}
	if err := misses.CheckRate(missed, len(results)); err != nil {
		t.Error(err)
	}
	t.Logf("%d runs; the slowest settled %v after the faults ended", len(results), slowest)
}

func describeRun(t testing.TB, seed uint64, failure string) string {
	return fmt.Sprintf("seed %d: %s\n\tto print the trace: %s=1 go test ./tests/sim -run '%s$' -v -seed %d",
		seed, failure, tier.EnvVar, t.Name(), seed)
}

// saveDecisions saves the decisions of one run of manyRuns, if the flag -decisions asks for them.
func (c *Chaos) saveDecisions(t *testing.T, seed uint64) {
	if c.decisions != nil {
		c.decisions.Save(t, seed, fmt.Sprintf("go test ./tests/sim -v -seed %d", seed))
	}
}

// replayAll returns the command that repeats a test that ignores the flag -seed.
func replayAll() string {
	return fmt.Sprintf("go test ./tests/sim -v -seeds %d -first %d", numSeeds(), *chaosFirst)
}

// recordedSeeds returns the seeds that a test runs in addition to its usual ones.
func recordedSeeds(t *testing.T) (seeds []uint64) {
	for _, r := range must.Get(recorded.Read(recorded.File))(t) {
		if r.Test == t.Name() && isSelected(r) {
			seeds = append(seeds, r.Seed)
		}
	}
	return seeds
}

// isSelected reports whether the tier and the flags select a recorded run. Both tiers repeat the runs
// that detect a mutant, and the long tier adds the runs that once failed. The flag -seeds drops all
// recorded runs, and -regressions adds the failed ones again.
func isSelected(r recorded.Run) bool {
	isDefault := *chaosSeeds == 0
	if r.IsRegression() {
		return *regressions || isDefault && tier.IsLong()
	}
	return isDefault
}

// TestRecordedSeeds checks which recorded seeds each combination of tier and flags selects. A mistake
// there would fail no other test. This test changes the flags, so it must not run in parallel.
func TestRecordedSeeds(t *testing.T) {
	defer func(seeds int, repeat bool) { *chaosSeeds, *regressions = seeds, repeat }(*chaosSeeds, *regressions)
	for _, tt := range []struct {
		target                  string
		long                    string
		seeds                   int
		regressions             bool
		wantMutants, wantFailed bool
	}{
		{target: "test", wantMutants: true},
		{target: "gate", long: "1", seeds: 48, regressions: true, wantFailed: true},
		{target: "test-all", long: "1", wantMutants: true, wantFailed: true},
		{target: "seeds", long: "1", seeds: 20000},
	} {
		t.Setenv(tier.EnvVar, tt.long)
		*chaosSeeds = tt.seeds
		*regressions = tt.regressions
		if got := isSelected(recorded.Run{Rule: "some-rule"}); got != tt.wantMutants {
			t.Errorf("make %s runs the seeds that detect mutants: %t, want %t", tt.target, got, tt.wantMutants)
		}
		if got := isSelected(recorded.Run{Rule: "failed"}); got != tt.wantFailed {
			t.Errorf("make %s runs the seeds that once failed: %t, want %t", tt.target, got, tt.wantFailed)
		}
	}
}
