package main

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestGateRepeatsNothing checks that a step of the gate runs a package of make test only with the
// race detector, or with a list of tests. An empty list would select all tests.
func TestGateRepeatsNothing(t *testing.T) {
	t.Chdir("../../..")
	all := must.Get(listPackages())(t)
	short := countSteps(shortPlan(all))
	for _, s := range slices.Concat(slices.Concat(must.Get(gatePlan(all))(t)...)...) {
		for _, p := range s.packages {
			if short[p] > 0 && !s.race && len(s.only) == 0 {
				t.Errorf("step %s of the gate runs all of %s, which make test has already run", s.name, p)
			}
		}
	}
}

// TestGateRunsLabsAlone checks that no step of the gate competes with real daemons for the CPUs.
func TestGateRunsLabsAlone(t *testing.T) {
	t.Chdir("../../..")
	for _, p := range must.Get(gatePlan(nil))(t) {
		for _, s := range slices.Concat(p...) {
			if s.daemons && len(p) != 1 {
				t.Errorf("step %s is in a phase with %d parallel lanes, want 1", s.name, len(p))
			}
		}
	}
}

// TestCIRunsGate checks that .ci/run and the job for pull requests run the same checks.
func TestCIRunsGate(t *testing.T) {
	const targets = "test build gate"
	for file, want := range map[string]string{
		"../../../.ci/run":                  "\nmake " + targets + "\n",
		"../../../.github/workflows/ci.yml": " args: " + targets + "\n",
	} {
		if text := must.Get(os.ReadFile(file))(t); !strings.Contains(string(text), want) {
			t.Errorf("%s lacks the line %q", file, want)
		}
	}
}

// tiered is a module whose tests are skipped in different ways.
var tiered = map[string]string{
	"go.mod": examples["go.mod"],
	"a/a_test.go": `package a

import "testing"

func longUnlessRequested(t *testing.T) {
	t.Skip("too slow")
}

func TestShort(t *testing.T) {
	t.Run("passes", func(t *testing.T) {})
	t.Run("long", func(t *testing.T) {
		longUnlessRequested(t)
	})
}

func TestLong(t *testing.T) {
	t.Parallel()

	longUnlessRequested(t)
}

func TestShortAndFails(t *testing.T) { t.Error("the reason") }
`,
}

func TestLongTests(t *testing.T) {
	enterModule(t, tiered)
	if got, want := must.Get(longTests("a"))(t), []string{"TestLong"}; !slices.Equal(got, want) {
		t.Errorf("longTests() = %q, want %q", got, want)
	}
}

// TestListedTestsMustPass checks that a step runs only the tests that it lists, and fails for each
// one that is skipped or does not exist.
func TestListedTestsMustPass(t *testing.T) {
	enterModule(t, tiered)
	for _, tt := range []struct {
		only []string
		want []string // the name and the detail of each failure
	}{
		{only: []string{"TestShort"}},
		{only: []string{"TestShort/passes"}},
		{[]string{"TestShort", "TestLong"}, []string{"./a TestLong: skipped, but step some requires it: too slow"}},
		{[]string{"TestShort/long"}, []string{"./a TestShort/long: skipped, but step some requires it: too slow"}},
		{[]string{"TestShort/renamed"}, []string{"./a TestShort/renamed: " + noSuchTest}},
		{[]string{"TestRenamed", "TestShort"}, []string{"./a TestRenamed: " + noSuchTest}},
		{[]string{"TestShortAndFails"}, []string{"./a TestShortAndFails: a_test.go:22: the reason"}},
	} {
		var out bytes.Buffer
		r := &runner{report: report{out: &out, passed: io.Discard}}
		r.runStep(step{name: "some", dir: "x", only: tt.only, packages: []string{"./a"}})
		var got []string
		for _, f := range r.failed {
			got = append(got, f.name+": "+f.detail)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("the failures of a step that lists %q = %q, want %q; output:\n%s", tt.only, got, tt.want, &out)
		}
	}
}
