package main

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/tests/testutil/releases"
)

// A phase is a set of lanes that run in parallel. The steps of a lane run in order.
type phase [][]step

// The suites of make test-all. They are independent, so each can run on a machine of its own.
const (
	suiteLint   = "lint"
	suiteUnit   = "unit"
	suiteSearch = "search"
	suiteE2E    = "e2e"
)

var suites = []string{suiteLint, suiteUnit, suiteSearch, suiteE2E}

const (
	smokePackage   = "./tests/e2e/smoke"
	secretsPackage = "./tests/e2e/secrets"
	simPackage     = "./tests/sim"
	bubblePackage  = "./tests/sim/bubble"
)

var (
	// realDaemons matches the packages that start daemons in network namespaces.
	realDaemons = regexp.MustCompile(`^\./tests/e2e/(lab|scenarios|incidents|interop|oracle|readme|secrets|services|smoke)$`)
	// searches matches the packages that check many seeds or states.
	searches = regexp.MustCompile(`^\./tests/(sim|sim/crowd|sim/model|sim/mutants|sim/raftmodel)$`)
	// product matches the packages of the product.
	product = regexp.MustCompile(`^\./(cmd|election|fsm|internal|vipctl|vrrpcompat)(/|$)`)
	// longOnly matches the packages that make test does not even compile. They test nothing of the
	// product in the short tier, and some have large dependencies.
	longOnly = regexp.MustCompile(`^\./tests/e2e/(browser|incidents|interop|kubernetes|lab|scenarios|secrets|services)(/|$)`)
	// tools matches the programs behind the targets of make. They are no part of the product, and one
	// depends on the large browser driver, so make test leaves them to make changed and make test-all.
	tools = regexp.MustCompile(`^\./tests/tools/`)
)

// unraced maps tests to their packages. These tests are so large that the race detector would make
// them too slow. Other tests of the same packages cover their concurrency.
var unraced = map[string]string{
	"TestCompaction":              "./election/raftnode",
	"TestFloodDelaysNoAdvert":     "./internal/announce/vrrpspeaker",
	"TestSameBehaviorAsRelease":   "./vipctl/fence",
	"TestOnlyStricterThanRelease": "./vipctl/fence",
	"TestLargeDocuments":          "./internal/witness/server",
}

// shortPlan returns the phases of make test. The cluster of the smoke test has a long lease and
// mostly waits, so it runs alongside the other packages. The controller is left to make changed and
// make gate, because compiling the Kubernetes client takes three minutes of CPU time.
func shortPlan(all []pkg) []phase {
	// go test starts the packages in order. These take longest, and would leave a CPU idle at the end.
	packages := []string{
		"./vipctl/fence", "./cmd/quorate", simPackage, bubblePackage,
		"./internal/witness/server", "./vrrpcompat/wire", "./vipctl/kernel",
	}
	for _, p := range all {
		name := "./" + p.Dir
		if !isSlow(name) && !tools.MatchString(name) && !slices.Contains(packages, name) {
			packages = append(packages, name)
		}
	}
	// Many tests wait for timers, so more packages run at once than there are CPUs.
	units := step{name: "packages", args: []string{"-p", "6"}, packages: packages}
	smoke := step{name: "smoke", daemons: true, packages: []string{smokePackage}}
	return []phase{{{units}, {smoke}}}
}

// packageClasses divides the packages of the main module by how make test-all runs them.
type packageClasses struct {
	bubbles []string // concurrent, with tests in virtual time
	raced   []string // concurrent, and all of vipctl
	plain   []string // all others, except for the searches and the tests with real daemons
}

// classify sorts the packages into classes. The race detector makes a test ten times as slow, so it
// runs only on packages in which goroutines share data.
func classify(all []pkg) (c packageClasses) {
	for _, p := range all {
		name := "./" + p.Dir
		needsRace := p.concurrent && product.MatchString(name)
		usesSynctest := slices.Contains(slices.Concat(p.TestImports, p.XTestImports), "testing/synctest")
		switch {
		case realDaemons.MatchString(name) || searches.MatchString(name):
		case strings.HasPrefix(name, "./vipctl"):
			c.raced = append(c.raced, name)
		case name == bubblePackage || needsRace && usesSynctest:
			c.bubbles = append(c.bubbles, name)
		case needsRace:
			c.raced = append(c.raced, name)
		default:
			c.plain = append(c.plain, name)
		}
	}
	return c
}

// longPlan returns the phases of make test-all. runs is how often the scenarios inject each fault.
//
// The first phase uses all CPUs. The second runs daemons with real leases, and must leave CPU
// time unused: a hypervisor may pause a virtual machine that exhausts its CPU quota, and no
// priority inside the machine prevents that.
func longPlan(all []pkg, runs int) []phase {
	classes := classify(all)
	lab := step{name: "lab", daemons: true, packages: []string{"./tests/e2e/lab"}}
	scenarios := step{name: "scenarios", daemons: true, packages: []string{"./tests/e2e/scenarios"}}
	if runs > 1 {
		scenarios.flags = []string{"-runs", fmt.Sprint(runs)}
	}
	interop := step{name: "interop", daemons: true, packages: []string{"./tests/e2e/interop"}}
	oracle := step{name: "oracle", daemons: true, packages: []string{"./tests/e2e/oracle"}}
	incidents := step{name: "incidents", daemons: true, packages: []string{"./tests/e2e/incidents"}}
	services := step{
		name:     "services",
		daemons:  true,
		packages: []string{"./tests/e2e/services", secretsPackage, smokePackage},
	}
	// This step is never cached, because it installs a package that make has built.
	readme := step{
		name:     "readme",
		daemons:  true,
		args:     []string{"-count", "1"},
		packages: []string{"./tests/e2e/readme"},
	}
	return []phase{
		{
			inSuite(suiteUnit, unitSteps(classes)...),
			inSuite(suiteSearch, searchSteps()...),
			// Both steps need the Kubernetes client. In one lane, it is compiled only once.
			slices.Concat(inSuite(suiteUnit, controllerStep), inSuite(suiteLint, lintStep)),
			inSuite(suiteE2E, prebuildStep),
		},
		// Each of these steps runs its own tests in parallel. Two steps at once saturate two CPUs.
		{inSuite(suiteE2E, lab, scenarios, interop, oracle, incidents, services, readme)},
	}
}

var (
	controllerStep = step{name: "controller", dir: "cmd/quorate-services", packages: []string{"./..."}}
	lintStep       = makeStep("lint", "lint")
	// prebuildStep fills Go's build cache with the programs that the end-to-end tests build, so
	// that the compiler does not compete with their daemons. It also builds the image of their hosts.
	prebuildStep = makeStep("prebuild", "prebuild", "RELEASES="+strings.Join(releases.Built(), " "))
)

// makeStep returns a step that runs a target of the Makefile at a low priority.
func makeStep(name, target string, variables ...string) step {
	tool := append([]string{"make", "--no-print-directory"}, variables...)
	return step{name: name, niced: true, tool: tool, packages: []string{target}}
}

// virtualTimeRaceArgs are the flags for tests in virtual time with the race detector. The detector
// crashes if two threads fire timers of virtual time at once (golang/go#78156). It finds races on
// one thread too.
var virtualTimeRaceArgs = []string{"-cpu", "1", "-parallel", "8"}

// raceSteps returns the steps that run the concurrent packages with the race detector.
func raceSteps(classes packageClasses) []step {
	large := slices.Sorted(maps.Keys(unraced))
	return []step{
		{name: "bubbles", race: true, args: virtualTimeRaceArgs, skip: large, packages: classes.bubbles},
		{name: "raced", race: true, args: []string{"-parallel", "8"}, skip: large, packages: classes.raced},
	}
}

func unitSteps(classes packageClasses) []step {
	large := slices.Sorted(maps.Keys(unraced))
	largePackages := slices.Compact(slices.Sorted(maps.Values(unraced)))
	return append(raceSteps(classes),
		step{name: "unraced", args: []string{"-run", exactly(large...)}, packages: largePackages},
		step{name: "plain", packages: classes.plain},
		step{name: "manifests", dir: "tests/e2e/manifests", packages: []string{"./..."}},
	)
}

func searchSteps() []step {
	simulators := []string{
		simPackage, "./tests/sim/crowd", "./tests/sim/raftmodel", "./tests/sim/mutants", bubblePackage,
	}
	return []step{
		{name: "models", niced: true, packages: []string{"./tests/sim/model"}},
		// This step ends last, and keeps all CPUs busy until then.
		{name: "seeds", niced: true, packages: simulators},
	}
}

// slowSeedCost is about how many runs of tests/sim take as long as one run of the other simulators.
const slowSeedCost = 200

// seedsPhase returns the three searches of make seeds, for n seeds from first.
func seedsPhase(n, first uint64) phase {
	from := fmt.Sprint(first)
	few := fmt.Sprint(max(1, n/slowSeedCost))
	search := func(pkg string, flags ...string) step {
		return step{name: path.Base(pkg), long: true, args: []string{"-timeout", "0"}, packages: []string{pkg}, flags: flags}
	}
	sim := search(simPackage, "-seeds", fmt.Sprint(n), "-first", from, "-allow-misses", "-conditions", "2")
	bubble := search(bubblePackage, "-bubble.seeds", few, "-bubble.first", from, "-allow-misses")
	crowd := search("./tests/sim/crowd", "-seeds", few, "-first", from)
	crowd.args = append(crowd.args, "-run", "Chaos|Overload")
	return phase{{sim}, {bubble, crowd}}
}

// inSuite returns a lane of the long tier whose steps belong to the given suite.
func inSuite(suite string, steps ...step) (lane []step) {
	for _, s := range steps {
		s.suite = suite
		s.long = true
		lane = append(lane, s)
	}
	return lane
}

// changedSteps returns the step that make changed runs for the given packages. It leaves out those
// that take more than a few seconds even in the short tier.
func changedSteps(packages []string) []step {
	packages = slices.DeleteFunc(slices.Clone(packages), isSlow)
	if len(packages) == 0 {
		return nil
	}
	return []step{{name: "changed", packages: packages}}
}

func isSlow(pkg string) bool {
	return pkg == smokePackage || longOnly.MatchString(pkg)
}
