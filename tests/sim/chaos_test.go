package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The default numbers of seeds in the two test tiers. Both tiers add the seeds in
// mutants/testdata/seeds.txt. make seeds asks for far more.
const (
	shortSeeds = 48
	longSeeds  = 480
)

var (
	chaosSeeds = flag.Int("seeds", 0,
		"number of runs of TestChaos, from which the other tests derive theirs; 0 for the default of the tier")
	chaosFirst = flag.Uint64("first", 0, "seed of the first run")
	chaosSeed  = flag.Int64("seed", -1, "run only this seed, and print its trace")
)

// numSeeds returns the number of runs of TestChaos.
func numSeeds() int { return cmp.Or(*chaosSeeds, tier.Size(shortSeeds, longSeeds)) }

// scaledRuns returns how many of its n runs a slow test makes: a twentieth in the short tier, a
// fifth in the long tier, and all if -seeds asks for more than the long tier has.
func scaledRuns(n int) int {
	if numSeeds() > longSeeds {
		return n
	}
	return tier.Size((n+19)/20, (n+4)/5)
}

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

// manyRuns calls run for each seed, in parallel, and reports every run that fails.
func manyRuns(t *testing.T, runs int, run func(seed uint64, trace bool) *Chaos) {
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
		seeds[i] = *chaosFirst + uint64(i)
	}
	if *chaosSeeds == 0 {
		seeds = append(seeds, recordedSeeds(t, uint64(runs))...)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // runs allocate a lot and retain nothing
	var next atomic.Uint64
	var all sync.WaitGroup
	var mu sync.Mutex
	var worst time.Duration
	failed := 0
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for i := next.Add(1) - 1; i < uint64(len(seeds)); i = next.Add(1) - 1 {
				seed := seeds[i]
				c := run(seed, false)
				c.saveDecisions(t, seed)
				mu.Lock()
				worst = max(worst, c.SettleTime)
				if failure := c.Failure(); failure != "" {
					failed++
					t.Errorf("seed %d: %s\n\tto print the trace: go test ./tests/sim -run '%s$' -v -seed %d",
						seed, failure, t.Name(), seed)
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	t.Logf("%d runs, %d failed; the slowest settled %v after the faults ended", len(seeds), failed, worst)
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

// recordedSeeds returns the seeds that a test runs in addition to its usual ones: those that detect
// a mutant, and those that have failed before.
func recordedSeeds(t *testing.T, usual uint64) (seeds []uint64) {
	text := must.Get(os.ReadFile("mutants/testdata/seeds.txt"))(t)
	for line := range strings.Lines(string(text)) {
		var rule, test string
		var seed uint64
		if _, err := fmt.Sscan(line, &rule, &seed, &test); err != nil {
			t.Fatal(err)
		}
		if test == t.Name() && seed >= usual {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}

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
