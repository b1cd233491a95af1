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
		"number of runs of TestChaos, of which other tests make a fraction; 0 for the default of the tier")
	chaosFirst = flag.Uint64("first", 0, "the seed of the first of them")
	chaosSeed  = flag.Int64("seed", -1, "make only this run of TestChaos, and tell its story")
)

// numSeeds returns the number of runs of TestChaos.
func numSeeds() int { return cmp.Or(*chaosSeeds, tier.Size(shortSeeds, longSeeds)) }

// some returns how many of its n runs a slow test makes: a twentieth in the short tier, a fifth in the
// long tier, and all if -seeds asks for more than the long tier has.
func some(n int) int {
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
	manyRuns(t, numSeeds(), func(seed uint64, story bool) *Chaos {
		x := RunChaos(seed, story)
		kept.Add(int64(x.monitor.inherited))
		return x
	})
	if t.Logf("%d addresses were kept over a restart", kept.Load()); *chaosSeed < 0 && numSeeds() == longSeeds &&
		kept.Load() < longSeeds/25 {
		t.Errorf("want %d at least", longSeeds/25)
	}
}

// TestMaintenance asks the same while nodes are drained and removed, services fail, and the
// placement moves groups for all of that.
func TestMaintenance(t *testing.T) { manyRuns(t, (numSeeds()+3)/4, RunMaintenance) }

// TestNonvoters asks the same of clusters in which some nodes have no vote, and say little to each
// other.
func TestNonvoters(t *testing.T) { manyRuns(t, (numSeeds()+7)/8, RunWithNonvoters) }

// TestSharedWitness asks the same of two hosts that seldom ask their third vote.
func TestSharedWitness(t *testing.T) { manyRuns(t, (numSeeds()+7)/8, RunSharedWitness) }

func manyRuns(t *testing.T, runs int, run func(seed uint64, story bool) *Chaos) {
	if *chaosSeed >= 0 {
		x := run(uint64(*chaosSeed), true)
		for _, line := range x.Trace() {
			t.Log(line)
		}
		if wrong := x.Failure(); wrong != "" {
			t.Fatal(wrong)
		}
		return
	}
	seeds := make([]uint64, runs)
	for i := range seeds {
		seeds[i] = *chaosFirst + uint64(i)
	}
	if *chaosSeeds == 0 {
		seeds = append(seeds, lateSeeds(t, uint64(runs))...)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(800)) // a run leaves much and keeps nothing
	var next atomic.Uint64
	var all sync.WaitGroup
	var mu sync.Mutex
	var worst time.Duration
	failed := 0
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for i := next.Add(1) - 1; i < uint64(len(seeds)); i = next.Add(1) - 1 {
				seed := seeds[i]
				x := run(seed, false)
				mu.Lock()
				worst = max(worst, x.SettleTime)
				if wrong := x.Failure(); wrong != "" {
					failed++
					t.Errorf("seed %d: %s\n\tits story: go test ./tests/sim -run '%s$' -v -seed %d",
						seed, wrong, t.Name(), seed)
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	t.Logf("%d runs, %d failed; settled at worst %v after all was well", len(seeds), failed, worst)
}

// lateSeeds are what a test makes besides its usual runs: those in which a rule shows late, or that
// failed once.
func lateSeeds(t *testing.T, usual uint64) (seeds []uint64) {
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
	for i := range uint64(some(24)) {
		seed := i
		run := RunChaos
		if i%3 == 0 {
			run = RunMaintenance
		}
		a, b := run(seed, true), run(seed, true)
		if !slices.Equal(a.Trace(), b.Trace()) {
			t.Fatalf("seed %d tells two stories, of %d and of %d lines", seed, len(a.Trace()), len(b.Trace()))
		}
	}
}
