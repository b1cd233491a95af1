package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/quorate/quorate/tests/sim/recorded"
	"github.com/quorate/quorate/tests/testutil/releases"
)

// gatePlan returns the phases of make gate, the checks that follow make test for every change.
// Together they must take at most 30 minutes on two cores with empty caches, so the gate repeats
// a test of make test only with other seeds or with the race detector. As in longPlan, the steps with
// real daemons run last and alone, because their short leases expire on a saturated machine.
func gatePlan(all []pkg) ([]phase, error) {
	simulators, err := gateSimulatorSteps()
	if err != nil {
		return nil, err
	}
	last := releases.Last().Commit
	prebuild := makeStep("prebuild", "prebuild-releases", "RELEASES="+last)
	// make test leaves out the tests of this program, and they check the gate's own contents.
	self := step{name: "runner", packages: []string{"./tests/tools/run"}}
	// The names of the subtests make the step fail if promtool is missing.
	monitoring := step{
		name:     "monitoring",
		long:     true,
		only:     []string{"TestRuleCases/promtool", "TestRecordedFaults/promtool", "TestDashboardCases/promtool"},
		packages: []string{"./internal/metrics"},
	}
	scenarios := step{
		name:     "scenarios",
		long:     true,
		daemons:  true,
		only:     []string{"TestFaults", "TestUpgrade/" + last},
		packages: []string{"./tests/e2e/scenarios"},
	}
	oracle := step{
		name:     "oracle",
		long:     true,
		daemons:  true,
		only:     []string{"TestFailsOverLikeKeepalived/check"},
		packages: []string{"./tests/e2e/oracle"},
	}
	secrets := step{
		name:     "secrets",
		long:     true,
		daemons:  true,
		only:     []string{"TestSecretsStaySecret"},
		packages: []string{secretsPackage},
	}
	controller := controllerStep
	controller.long = true
	return []phase{
		{
			append(gateRaceSteps(classify(all)), self, monitoring),
			append(simulators, prebuild),
			// Both steps need the Kubernetes client. In one lane, it is compiled only once.
			{controller, lintStep},
		},
		{{scenarios, oracle, secrets}},
	}, nil
}

// gateRaceSteps returns the steps that run the short tests with the race detector. The tests of
// vipctl/fence and tests/sim/bubble would take longer than all the others together. The gate therefore
// leaves out the first package, and runs only three searches with random faults from the second.
func gateRaceSteps(classes packageClasses) []step {
	isTooSlow := func(name string) bool { return name == bubblePackage || name == "./vipctl/fence" }
	classes.bubbles = slices.DeleteFunc(classes.bubbles, isTooSlow)
	classes.raced = slices.DeleteFunc(classes.raced, isTooSlow)
	chaos := step{
		name:     "chaos",
		race:     true,
		args:     virtualTimeRaceArgs,
		only:     []string{"TestBubble", "TestChaosOnTwoNetworks", "TestSharedWitnessFails"},
		packages: []string{bubblePackage},
		// make test has run seed 0. Seeds 1 to 3 give TestBubble its other kinds of cluster.
		flags: []string{"-bubble.first", "1", "-bubble.seeds", "3"},
	}
	return append(raceSteps(classes), chaos)
}

// gateSimulatorSteps returns the steps that run the mutants, the recorded seeds, and the tests of
// the two main simulators that make test skips.
func gateSimulatorSteps() ([]step, error) {
	searches, err := searchesWithRegressions()
	if err != nil {
		return nil, err
	}
	simTests, err := longTests(simPackage)
	if err != nil {
		return nil, err
	}
	bubbleTests, err := longTests(bubblePackage)
	if err != nil {
		return nil, err
	}
	// This test judges a median, and skips itself with fewer than ten seeds.
	needsManySeeds := func(test string) bool { return test == "TestTakeoverWithRemoteWitness" }
	bubbleTests = slices.DeleteFunc(bubbleTests, needsManySeeds)
	return []step{
		{
			name:     "bubble",
			long:     true,
			niced:    true,
			only:     bubbleTests,
			packages: []string{bubblePackage},
			flags:    []string{"-bubble.seeds", "1"},
		},
		{
			name:     "seeds",
			long:     true,
			niced:    true,
			only:     slices.Concat(searches, simTests),
			packages: []string{simPackage},
			// make test has run at most the first 48 seeds of each search.
			flags: []string{"-first", "48", "-seeds", "48", "-regressions", "-conditions", "2"},
		},
		{
			name:     "mutants",
			long:     true,
			niced:    true,
			only:     []string{"TestMutants"},
			packages: []string{"./tests/sim/mutants"},
		},
	}, nil
}

// searchesWithRegressions returns the tests of tests/sim with a recorded seed that once failed.
// The other recorded seeds detect mutants, and make test runs them.
func searchesWithRegressions() (tests []string, err error) {
	runs, err := recorded.Read(filepath.Join(simPackage, recorded.File))
	if err != nil {
		return nil, err
	}
	for _, r := range runs {
		if r.IsRegression() && !slices.Contains(tests, r.Test) {
			tests = append(tests, r.Test)
		}
	}
	return tests, nil
}

// longTest matches a test function up to an unconditional statement that skips it in the short tier.
var longTest = regexp.MustCompile(`(?m)^func (Test\w+)\(.*\n(?:\t.*\n|\n)*?\t(?:tier\.Long|longUnlessRequested)\(t\)`)

// longTests returns the tests in dir that make test skips entirely.
func longTests(dir string) (tests []string, err error) {
	sources, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		return nil, err
	}
	for _, source := range sources {
		text, err := os.ReadFile(source)
		if err != nil {
			return nil, err
		}
		for _, match := range longTest.FindAllStringSubmatch(string(text), -1) {
			tests = append(tests, match[1])
		}
	}
	return tests, nil
}
