package mutants

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/sim/recorded"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var (
	mutantsFrom = flag.String("mutants", "near",
		"where TestMutants starts its search for a failing seed: near (at the seed in testdata/seeds.txt), "+
			"full (at seed 0), or update (like near, and write the results to testdata/seeds.txt)")
	mutantsBudget = flag.Int("mutants-budget", 20000, "maximum number of seeds to try for each mutant")
)

const (
	seedsFile = "../" + recorded.File
	// runsPerProcess is the number of seeds that one test process runs. It runs all of them, even
	// if the first one detects the mutant.
	runsPerProcess = 50
	// runTimeout limits one run of a mutated binary. It only detects hangs: at low priority on a
	// busy machine, a run takes twenty times its CPU time.
	runTimeout = time.Hour
)

// TestMutants disables each safety rule in turn and requires a test to detect it. Only a reported
// violation counts as detection. A mutant that fails to compile, hangs or panics does not count as
// caught.
func TestMutants(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	root := must.Get(filepath.Abs("../../.."))(t)
	runner := newMutantRunner(t, root)
	t.Run("each", func(t *testing.T) {
		for _, m := range mutants {
			t.Run(m.rule, func(t *testing.T) {
				t.Parallel()
				runner.check(t, m)
			})
		}
	})
	if *mutantsFrom == "update" && !t.Failed() {
		runner.writeSeeds(t)
	}
}

// TestMutantsMatchRules checks that the rules marked in the sources, the mutants and the tables in
// docs/maintainers/lease.md all list the same rule ids.
func TestMutantsMatchRules(t *testing.T) {
	t.Parallel()
	root := must.Get(filepath.Abs("../../.."))(t)
	rules := findRules(t, root)
	rows := ruleRows(t, "../../../docs/maintainers/lease.md")
	listed := map[string]bool{}
	for _, m := range mutants {
		if listed[m.rule] {
			t.Errorf("rule %s has two entries in the mutants table, want one", m.rule)
		}
		listed[m.rule] = true
		if _, ok := rules[m.rule]; !ok {
			t.Errorf("the mutants table lists rule %s, but no function is marked %s%s", m.rule, ruleMark, m.rule)
		}
	}
	for name, r := range rules {
		if !listed[name] {
			t.Errorf("rule %s (%s in %s) has no entry in the mutants table, want one for every rule",
				name, r.fn, r.file)
		}
		if _, ok := rows[name]; !ok {
			t.Errorf("rule %s (%s in %s) has no row in docs/maintainers/lease.md, want one for every rule",
				name, r.fn, r.file)
		}
	}
	for name := range rows {
		if _, ok := rules[name]; !ok {
			t.Errorf("docs/maintainers/lease.md has a row for rule %s, but no function is marked with that id", name)
		}
	}
}

// ruleRows returns the rows of all Markdown tables whose first column is headed "id", keyed by that
// column.
func ruleRows(t *testing.T, file string) map[string]string {
	t.Helper()
	text := must.Get(os.ReadFile(file))(t)
	rows := map[string]string{}
	inRuleTable := false
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(line, "|")
		switch {
		case len(cells) < 3:
			inRuleTable = false
		case strings.TrimSpace(cells[1]) == "id":
			inRuleTable = true
		case inRuleTable && strings.Contains(cells[1], "`"):
			rows[strings.Trim(cells[1], " `")] = line
		}
	}
	return rows
}

// A mutantRunner builds and runs test binaries in which any set of rules can be disabled.
type mutantRunner struct {
	root        string // the root of the source tree
	overlay     string
	dir         string
	mu          sync.Mutex
	built       map[string]func() (string, error) // by package
	seeds       map[string]uint64                 // by rule
	regressions []recorded.Run                    // the lines of seedsFile that belong to no mutant
}

func newMutantRunner(t *testing.T, root string) *mutantRunner {
	t.Helper()
	byRule := map[string]mutant{}
	testPkgs := map[string]bool{}
	for _, m := range mutants {
		byRule[m.rule] = m
		testPkgs[filepath.Join(root, m.detector().pkg)] = true
	}
	must.Get(testbin.Sources(append([]string{"-deps", "-test"}, slices.Collect(maps.Keys(testPkgs))...)...))(t)
	r := &mutantRunner{
		root:    root,
		dir:     t.TempDir(),
		overlay: writeOverlay(t, root, findRules(t, root), byRule),
		built:   map[string]func() (string, error){},
		seeds:   map[string]uint64{},
	}
	r.readSeeds(t)
	return r
}

// binary builds the test binary of a package on first use, and returns its path.
func (r *mutantRunner) binary(t *testing.T, pkg string) string {
	t.Helper()
	r.mu.Lock()
	build := r.built[pkg]
	if build == nil {
		to := filepath.Join(r.dir, fmt.Sprintf("%d.test", len(r.built)))
		build = sync.OnceValues(func() (string, error) {
			c := exec.Command("go", "test", "-c", "-vet=off", "-overlay", r.overlay, "-ldflags", "-s -w", "-o", to, pkg)
			c.Dir = r.root
			if out, err := c.CombinedOutput(); err != nil {
				return "", fmt.Errorf("build the mutants of %s: %w\n%s", pkg, err, out)
			}
			return to, nil
		})
		r.built[pkg] = build
	}
	r.mu.Unlock()
	return must.Get(build())(t)
}

// run runs a test with the given rules disabled, and returns its output and whether it passed. If
// the test panics, hangs or does not run, t fails.
func (r *mutantRunner) run(t *testing.T, disabled []string, d detector, args ...string) (output string, passed bool) {
	t.Helper()
	test, sub, _ := strings.Cut(d.test, "/")
	pattern := "^" + test + "$"
	if sub != "" {
		pattern += "/^" + sub + "$"
	}
	binary := r.binary(t, d.pkg) // building does not count toward the timeout
	ctx, cancel := context.WithTimeout(t.Context(), runTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, binary, append([]string{"-test.run", pattern, "-test.v"}, args...)...)
	c.Dir = filepath.Join(r.root, d.pkg)
	c.Env = append(os.Environ(), mutantsVar+"="+strings.Join(disabled, ","), "GOMAXPROCS=1", tier.EnvVar+"=1")
	var out bytes.Buffer
	c.Stdout = &out
	c.Stderr = &out
	err := c.Run()
	output = out.String()
	var exit *exec.ExitError
	switch {
	case err == nil && strings.Contains(output, "--- PASS: "+test):
		return output, true
	case err == nil && strings.Contains(output, "--- SKIP: "+test) && os.Geteuid() != 0:
		t.Skipf("%s in %s needs root", d.test, d.pkg)
	case errors.As(err, &exit) && exit.ExitCode() == 1 && strings.Contains(output, "--- FAIL: "+test) &&
		!strings.Contains(output, "\npanic: "):
		return output, false
	}
	t.Fatalf("with the rules %v disabled, %s in %s exited with %v, want an ordinary pass or failure; end of output:\n%s",
		disabled, d.test, d.pkg, err, tail(output))
	return "", false
}

func tail(s string) string { return s[max(0, len(s)-4000):] }

// check verifies that m's rule is needed. It looks for a run that fails with the rule disabled and
// passes with all rules enabled. For a masked rule, the run must fail with both rules disabled, and
// pass with only one of them disabled.
func (r *mutantRunner) check(t *testing.T, m mutant) {
	t.Helper()
	d := m.detector()
	r.mu.Lock()
	first := r.seeds[m.rule]
	r.mu.Unlock()
	last := first + uint64(*mutantsBudget)
	if d.seedsFlag == "" {
		last = first + 1
	}
	for seed := first; seed < last; seed++ {
		var violation string
		seed, violation = r.findFailingSeed(t, d, m.disabledRules(), seed)
		if m.maskedBy != "" && (!r.passes(t, d, seed, m.rule) || !r.passes(t, d, seed, m.maskedBy)) {
			continue // this seed already fails with only one of the two rules disabled
		}
		if !r.passes(t, d, seed) {
			t.Fatalf("%s fails at seed %d with all rules enabled, want it to pass: the product has a defect",
				d.test, seed)
		}
		t.Logf("%s, seed %d: %s", m, seed, violation)
		r.mu.Lock()
		r.seeds[m.rule] = seed
		r.mu.Unlock()
		return
	}
	t.Fatalf("%s: every failing run among %d seeds also fails with only one of the two rules disabled, "+
		"want a run that fails only with both disabled", m, last-first)
}

// A detector is the test that fails when a rule is disabled.
type detector struct {
	pkg, test   string
	seedsFlag   string // the flag that sets the number of seeds; empty if the test takes no seeds
	seedsPerRun int    // the test divides that number by this, and makes as many runs
}

func (m mutant) detector() detector {
	switch {
	case m.test != "":
		pkg, test, _ := strings.Cut(m.test, " ")
		if m.test == queuedTest {
			return detector{pkg: pkg, test: test, seedsFlag: "-seeds", seedsPerRun: 4}
		}
		return detector{pkg: pkg, test: test}
	case m.script != "":
		return detector{pkg: "./tests/sim", test: "TestAmbush/" + m.script, seedsFlag: "-seeds", seedsPerRun: 24}
	}
	return detector{pkg: "./tests/sim", test: "TestChaos", seedsFlag: "-seeds", seedsPerRun: 1}
}

func (m mutant) disabledRules() []string {
	if m.maskedBy == "" {
		return []string{m.rule}
	}
	return []string{m.rule, m.maskedBy}
}

// String names the disabled rules and the test that detects their absence.
func (m mutant) String() string {
	return strings.Join(m.disabledRules(), " and ") + " disabled in " + m.detector().test
}

// violationPattern matches the line in which a simulator test reports a violation.
var violationPattern = regexp.MustCompile(`(?m)seed (\d+): (.*)$`)

// findFailingSeed returns the first seed, starting at first, for which the test fails with the
// given rules disabled. It also returns the violation that the test reports.
func (r *mutantRunner) findFailingSeed(
	t *testing.T, d detector, disabled []string, first uint64,
) (seed uint64, violation string) {
	t.Helper()
	if d.seedsFlag == "" {
		out, passed := r.run(t, disabled, d)
		if passed {
			t.Fatalf("%s passes with %s disabled, want it to fail", d.test, strings.Join(disabled, " and "))
		}
		return 0, firstFailure(out)
	}
	// The first seed usually fails, so it is tried on its own.
	for tried, runs := 0, 1; tried < *mutantsBudget; tried, runs = tried+runs, runsPerProcess {
		out, passed := r.run(t, disabled, d,
			d.seedsFlag, strconv.Itoa(runs*d.seedsPerRun), "-first", strconv.FormatUint(first+uint64(tried), 10))
		if passed {
			continue
		}
		found := violationPattern.FindStringSubmatch(out)
		if found == nil {
			t.Fatalf("%s fails with %s disabled, but its output names no seed, want a line \"seed N: violation\":\n%s",
				d.test, strings.Join(disabled, " and "), tail(out))
		}
		seed := must.Get(strconv.ParseUint(found[1], 10, 64))(t)
		return seed, found[2]
	}
	t.Fatalf("with %s disabled, %d runs of %s from seed %d found no violation, "+
		"want one: either the rule is unnecessary or the simulated faults are too mild",
		strings.Join(disabled, " and "), *mutantsBudget, d.test, first)
	return 0, ""
}

// firstFailure returns the first message in the output of a failed test.
func firstFailure(output string) string {
	for line := range strings.Lines(output) {
		if strings.Contains(line, "_test.go:") {
			return strings.TrimSpace(line)
		}
	}
	return "(no failure message)"
}

// passes reports whether the test passes for one seed with the given rules disabled.
func (r *mutantRunner) passes(t *testing.T, d detector, seed uint64, disabled ...string) bool {
	t.Helper()
	var args []string
	if d.seedsFlag != "" {
		args = []string{d.seedsFlag, "1", "-first", strconv.FormatUint(seed, 10)}
	}
	_, passed := r.run(t, disabled, d, args...)
	return passed
}

func (r *mutantRunner) readSeeds(t *testing.T) {
	t.Helper()
	for _, run := range must.Get(recorded.Read(seedsFile))(t) {
		if run.IsRegression() {
			r.regressions = append(r.regressions, run)
		} else if *mutantsFrom != "full" {
			r.seeds[run.Rule] = run.Seed
		}
	}
}

func (r *mutantRunner) writeSeeds(t *testing.T) {
	t.Helper()
	runs := r.regressions
	for _, m := range mutants {
		if d := m.detector(); d.seedsFlag != "" {
			test, _, _ := strings.Cut(d.test, "/")
			runs = append(runs, recorded.Run{Rule: m.rule, Seed: r.seeds[m.rule], Test: test})
		}
	}
	must.Do(t, recorded.Write(seedsFile, runs))
}
