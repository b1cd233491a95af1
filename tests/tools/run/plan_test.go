package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// countSteps returns the number of steps that run each package of the main module.
func countSteps(plan []phase) map[string]int {
	counts := map[string]int{}
	for _, s := range slices.Concat(slices.Concat(plan...)...) {
		for _, p := range s.packages {
			counts[p]++
		}
	}
	return counts
}

// TestPlansCoverEveryPackage checks that make test-all runs every package, and that make test
// leaves out only end-to-end packages and tools.
func TestPlansCoverEveryPackage(t *testing.T) {
	t.Chdir("../../..")
	all := must.Get(listPackages())(t)
	short := countSteps(shortPlan(all))
	long := countSteps(longPlan(all, 1))
	// These packages run both with and without the race detector.
	twice := map[string]bool{bubblePackage: true}
	for _, p := range unraced {
		twice[p] = true
	}
	for _, p := range all {
		name := "./" + p.Dir
		want := 1
		if twice[name] {
			want = 2
		}
		if long[name] != want {
			t.Errorf("make test-all runs %s in %d steps, want %d", name, long[name], want)
		}
		isOptional := strings.HasPrefix(name, "./tests/e2e/") && name != smokePackage || tools.MatchString(name)
		if short[name] > 1 || short[name] == 0 && !isOptional {
			t.Errorf("make test runs %s in %d steps, want 1", name, short[name])
		}
	}
}

// TestScenariosRunAlone checks that no step runs in parallel with the tests of the lab or with the
// scenarios, and that only the scenarios receive -runs, which no other package defines.
func TestScenariosRunAlone(t *testing.T) {
	for _, p := range longPlan(nil, 5) {
		for _, s := range slices.Concat(p...) {
			if (s.name == "lab" || s.name == "scenarios") && len(p) != 1 {
				t.Errorf("step %s is in a phase with %d parallel lanes, want 1", s.name, len(p))
			}
			var want []string
			if s.name == "scenarios" {
				want = []string{"-runs", "5"}
			}
			if !slices.Equal(s.flags, want) {
				t.Errorf("step %s passes the flags %q to its tests, want %q", s.name, s.flags, want)
			}
		}
	}
}

// TestWorkflowRunsEverySuite checks that the parallel jobs of the GitHub workflow add up to make
// test-all.
func TestWorkflowRunsEverySuite(t *testing.T) {
	for _, s := range slices.Concat(slices.Concat(longPlan(nil, 1)...)...) {
		if !slices.Contains(suites, s.suite) || !s.long {
			t.Errorf("step %s has suite %q and long = %t, want one of %q and true", s.name, s.suite, s.long, suites)
		}
	}
	const file = "../../../.github/workflows/ci.yml"
	want := "suite: [" + strings.Join(suites, ", ") + "]\n"
	if text := must.Get(os.ReadFile(file))(t); !strings.Contains(string(text), want) {
		t.Errorf("%s lacks the line %q", file, want)
	}
}

// TestWeeklyWorkflowRunsOtherTargets checks that the weekly workflow runs each test target that make
// test-all leaves out, and no target that the Makefile lacks.
func TestWeeklyWorkflowRunsOtherTargets(t *testing.T) {
	const file = "../../../.github/workflows/weekly.yml"
	workflow := string(must.Get(os.ReadFile(file))(t))
	makefile := string(must.Get(os.ReadFile("../../../Makefile"))(t))
	var run []string
	for _, m := range regexp.MustCompile(`(?m)^ +make: (.*)$`).FindAllStringSubmatch(workflow, -1) {
		run = append(run, strings.Fields(m[1])...)
	}
	for _, arg := range run {
		isVariable := strings.Contains(arg, "=")
		if !isVariable && !strings.Contains(makefile, "\n"+arg+":") {
			t.Errorf("%s runs make %s, but the Makefile has no such target", file, arg)
		}
	}
	for _, m := range regexp.MustCompile(`(?m)^([a-z-]+-test|vm|soak|fuzz):.*##`).FindAllStringSubmatch(makefile, -1) {
		isInTestAll := m[1] == "site-test" // runs one test of the long tier
		if !isInTestAll && !slices.Contains(run, m[1]) {
			t.Errorf("%s does not run make %s; add the target to its matrix", file, m[1])
		}
	}
}

// TestPlansCoverNestedModules checks that a new package of a nested module cannot go untested.
func TestPlansCoverNestedModules(t *testing.T) {
	phases := slices.Concat(shortPlan(nil), longPlan(nil, 1))
	for _, s := range slices.Concat(slices.Concat(phases...)...) {
		if s.dir != "" && !slices.Equal(s.packages, []string{"./..."}) {
			t.Errorf("step %s tests the packages %q of the module in %s, want ./...", s.name, s.packages, s.dir)
		}
	}
}
