package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A step is one call of go test, or of another tool.
type step struct {
	name     string
	tool     []string // in the place of go test; it says by its exit code whether all is well
	dir      string   // of a module of its own; "" for the one that we are in
	race     bool     // with the race detector
	niced    bool     // runs at a low priority, because it does not depend on real time
	args     []string // for go test
	skip     []string // tests that are left out
	packages []string // such as ./fsm
	flags    []string // for the tests
}

var (
	// measured are packages that look at a real kernel's behaviour in network namespaces. Half of
	// their time they wait for timers.
	measured = regexp.MustCompile(`^\./(tests/e2e/(lab|interop|readme|services)|vipctl)(/|$)`)
	// searches compute on many seeds.
	searches = regexp.MustCompile(`^\./tests/(sim|sim/crowd|sim/model|sim/mutants|sim/raftmodel)$`)
	// raced are the product's packages, and whole nodes in virtual time. The race detector makes
	// all take ten times as long, and needs everything compiled once more: it runs only where
	// several goroutines can meet.
	raced = regexp.MustCompile(`^\./(cmd|election|fsm|internal|vipctl|vrrpcompat)(/|$)`)
)

// unraced are tests that the race detector makes slow by their size alone, with their packages.
// They run without it: where their goroutines meet, those of other tests meet too.
var unraced = map[string]string{
	"TestCompaction": "./election/raftnode", "TestFloodDelaysNoAdvert": "./internal/announce/vrrpspeaker", "TestLargeDocuments": "./internal/witness/server",
}

// named is the pattern by which go test finds just these tests.
func named(tests []string) string { return "^(" + strings.Join(tests, "|") + ")$" }

// A phase is a set of lanes that run in parallel. The steps of a lane run in order.
type phase [][]step

// everything returns the phases of make test, which run in order. Go's test cache skips a package if
// its sources, the program under test and the files that it reads are unchanged.
//
// The first phase uses all processors. The later ones run daemons with real leases, and must leave
// processor time unused: a hypervisor may pause a virtual machine that exhausts its CPU quota, and
// no priority inside the machine prevents that.
func everything(all []pkg, runs int) []phase {
	var vipctl, race, bubbles, plain []string
	for _, p := range all {
		switch name := "./" + p.Dir; {
		case strings.HasPrefix(name, "./vipctl"):
			vipctl = append(vipctl, name)
		case measured.MatchString(name) || searches.MatchString(name):
		case name == "./tests/sim/bubble", p.concurrent && raced.MatchString(name) && slices.Contains(append(p.TestImports, p.XTestImports...), "testing/synctest"):
			bubbles = append(bubbles, name)
		case p.concurrent && raced.MatchString(name):
			race = append(race, name)
		default:
			plain = append(plain, name)
		}
	}
	lab := step{name: "lab", packages: []string{"./tests/e2e/lab"}}
	if runs > 1 {
		lab.flags = []string{"-runs", fmt.Sprint(runs)}
	}
	large := slices.Sorted(maps.Keys(unraced))
	network := step{name: "network", args: []string{"-p", "1"}, packages: []string{"./tests/e2e/interop", "./tests/e2e/services"}}
	// This step is never cached, because it installs a package that make has built.
	readme := step{name: "readme", args: []string{"-count", "1"}, packages: []string{"./tests/e2e/readme"}}
	kernel := step{name: "vipctl", race: true, args: []string{"-p", "1"}, packages: vipctl}
	units := []step{
		// The race detector crashes if two threads fire timers of virtual time at once
		// (golang/go#78156). It finds races on one thread too.
		{name: "bubbles", race: true, args: []string{"-cpu", "1", "-parallel", "8"}, skip: large, packages: bubbles},
		{name: "raced", race: true, args: []string{"-parallel", "8"}, skip: large, packages: race},
		{name: "unraced", args: []string{"-run", named(large)}, packages: slices.Compact(slices.Sorted(maps.Values(unraced)))},
		{name: "plain", packages: plain},
	}
	search := []step{
		{name: "seeds", niced: true, packages: []string{"./tests/sim", "./tests/sim/crowd", "./tests/sim/raftmodel", "./tests/sim/mutants", "./tests/sim/bubble"}},
	}
	checks := []step{
		{name: "lint", niced: true, tool: []string{"make", "--no-print-directory"}, packages: []string{"lint"}},
		{name: "models", niced: true, packages: []string{"./tests/sim/model"}},
		{name: "manifests", niced: true, dir: "tests/e2e/manifests", packages: []string{"."}},
		{name: "services", niced: true, dir: "cmd/quorate-services", packages: []string{"."}},
	}
	return []phase{{units, search, checks}, {{lab}}, {{network}}, {{readme}, {kernel}}}
}

// brief returns the steps that need neither root nor more than a minute. What needs root skips
// itself, and what takes long is left out.
func brief(packages []string) (steps []step) {
	short := slices.DeleteFunc(slices.Clone(packages), func(p string) bool {
		return measured.MatchString(p) || searches.MatchString(p) || p == "./tests/sim/bubble"
	})
	if len(short) > 0 {
		steps = append(steps, step{name: "short", args: []string{"-short"}, packages: short})
	}
	if slices.Contains(packages, "./tests/sim") {
		steps = append(steps, step{name: "seeds", packages: []string{"./tests/sim"}, flags: []string{"-seeds", "200"}})
	}
	return steps
}

// hangs is when a package counts as hanging. With a load of 40 on two processors the seeds were not
// through after 40 minutes.
const hangs = "3h"

// command is what runs the step. make lint vets all sources, and go test would do it again for each
// step.
func (s step) command() *exec.Cmd {
	tool := s.tool
	if tool == nil {
		tool = slices.Concat([]string{"go", "test", "-json", "-vet=off", "-timeout", hangs}, s.detector())
	}
	if s.skip != nil {
		tool = append(tool, "-skip", named(s.skip))
	}
	args := slices.Concat(tool, s.args, s.packages, s.flags)
	if s.niced {
		args = append([]string{"nice", "-n", "5"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), s.environment())
	// Tests make much garbage, and so does the compiler: this saves a fifth of their time. A daemon
	// that is measured must not inherit it.
	if s.race || !slices.ContainsFunc(s.packages, measured.MatchString) {
		cmd.Env = append(cmd.Env, "GOGC=400", "GOMEMLIMIT=2GiB")
	}
	return cmd
}

// detector turns the race detector on, but not for the arithmetic of TLS handshakes, whose numbers
// no two goroutines share. Watching that would take a third of the time of whole nodes.
func (s step) detector() []string {
	if s.race {
		return []string{"-race", "-gcflags=crypto/internal/fips140/edwards25519/...=-race=false", "-gcflags=crypto/internal/fips140/mlkem=-race=false"}
	}
	return nil
}

func (s step) environment() string {
	if s.race {
		return "CGO_ENABLED=1"
	}
	return "CGO_ENABLED=0"
}

// again is what a person types to repeat one test, or with no test a package.
func (s step) again(pkg, test string) string {
	var words []string
	if s.dir != "" {
		words = append(words, "cd", s.dir, "&&")
	}
	if s.race {
		words = append(words, s.environment())
	}
	words = append(words, "go", "test")
	if s.race {
		words = append(words, "-race")
	}
	if slices.Contains(s.args, "-count") {
		words = append(words, "-count", "1")
	}
	if slices.Contains(s.args, "-cpu") {
		words = append(words, "-cpu", "1")
	}
	words = append(words, pkg)
	if test != "" {
		var parts []string
		for _, part := range strings.Split(test, "/") {
			parts = append(parts, "^"+regexp.QuoteMeta(part)+"$")
		}
		words = append(words, "-run", "'"+strings.ReplaceAll(strings.Join(parts, "/"), "'", `'\''`)+"'")
	}
	return strings.Join(append(words, s.flags...), " ")
}

const module = "github.com/quorate/quorate"

// relative is a package as go test takes it from the folder of its module.
func relative(importPath, dir string) string {
	below, ok := strings.CutPrefix(importPath, path.Join(module, dir)+"/")
	if !ok {
		return "."
	}
	return "./" + below
}
