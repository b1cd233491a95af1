package model

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The bounds under which the rules are tested, as macro definitions for lease.pml. Each is also
// searched exhaustively with all rules enabled.
var (
	smallest  = ""
	leases    = "TWO_LEASES LEASE=2 DRIFT=0" // renewals request leases of different lengths
	freezes   = "FREEZE_BEFORE_WRITE"        // a freeze between computing a deadline and writing it
	documents = "EPOCHS=3 DOCUMENTS"         // the address moves between groups
	epochs    = "EPOCHS=3"                   // nodes learn of assignments late
	majority  = "VOTERS=3 PROMPT"
	three     = "OWNERS=3"
)

// A mutation is a set of rules that are disabled together. A rule that only backs up another is
// disabled along with that one.
type mutation struct {
	bounds string
	rules  []string
}

var mutations = []mutation{
	{smallest, []string{"WITHOUT_RECOMPUTE_START_EACH_RENEWAL"}},
	{smallest, []string{"WITHOUT_IGNORE_REPLY_TO_VOID_REQUEST"}},
	{smallest, []string{"WITHOUT_REPORT_BLOCKED_TIME"}},
	{smallest, []string{"WITHOUT_OTHER_BOOT_BLOCKS"}},
	{smallest, []string{"WITHOUT_START_FROM_RECEIPT_TIME"}},
	{smallest, []string{"WITHOUT_CLOCK_BOUND"}},
	{smallest, []string{"WITHOUT_DRAIN_QUEUES_BEFORE_RELEASE"}},
	{smallest, []string{"WITHOUT_RECORD_INCLUDES_DRIFT"}},
	{smallest, []string{"WITHOUT_REMOVE_BEFORE_RELEASE"}},
	{smallest, []string{"WITHOUT_RECORD_INCLUDES_GRACE"}},
	{smallest, []string{"WITHOUT_DEADLINE_FROM_SEND_TIME"}},
	{smallest, []string{"WITHOUT_RECORD_EACH_LEASE"}},
	{smallest, []string{"WITHOUT_BLOCK_BY_ADDRESS"}},
	{smallest, []string{"WITHOUT_START_AND_DEADLINE_FROM_ONE_REPLY"}},
	{smallest, []string{"WITHOUT_RELEASE_DISCARDS_REPLIES"}},
	{smallest, []string{"WITHOUT_RELEASE_KEEPS_NEWER_RECORDS"}},
	{smallest, []string{"WITHOUT_RELEASE_VOIDS_REQUESTS"}},
	{smallest, []string{"WITHOUT_WAIT_AFTER_RESTART"}},
	{smallest, []string{"WITHOUT_START_AFTER_BLOCKED"}},
	{smallest, []string{"WITHOUT_RESTART_VOIDS_REQUESTS"}},
	{smallest, []string{"WITH_RESTART_WAIT_SANS_GRACE"}},
	{leases, []string{"WITHOUT_USE_REQUESTED_LEASE"}},
	{leases, []string{"WITHOUT_WRITE_BOUND_BEFORE_CONFIRMING"}},
	{leases, []string{"WITHOUT_NEVER_SHORTEN_RECORD", "WITHOUT_REFUSE_REORDERED_RENEWAL"}},
	{leases, []string{"WITH_RESTART_WAIT_OF_TODAY"}},
	{freezes, []string{"WITH_RELATIVE_DEADLINE"}},
	{freezes, []string{"WITH_TWO_WRITERS"}},
	{documents, []string{"WITHOUT_CONFIRM_ONLY_APPLIED_EPOCH"}},
	{documents, []string{"WITHOUT_REFUSE_SUPERSEDED_EPOCH"}},
	{epochs, []string{"WITHOUT_REPLAY_LOG_BEFORE_CONFIRMING", "WITHOUT_RECOMPUTE_START_EACH_RENEWAL"}},
	{epochs, []string{"WITHOUT_REPLY_MATCHES_EPOCH", "WITHOUT_NEW_EPOCH_DISCARDS_REPLIES",
		"WITHOUT_RECOMPUTE_START_EACH_RENEWAL"}},
	{majority, []string{"WITHOUT_MAJORITY_EXCEEDS_HALF"}},
	{majority, []string{"WITHOUT_WHOLE_MAJORITY_ALLOWS_DEADLINE"}},
}

// TestExclusion exhaustively checks, within the model's bounds, that two hosts never serve at the
// same time.
func TestExclusion(t *testing.T) {
	tier.Long(t)
	for _, bounds := range []string{smallest, leases, freezes, documents, epochs, majority, three} {
		t.Run("bounds "+bounds, func(t *testing.T) {
			t.Parallel()
			out := search(t, bounds)
			if !strings.Contains(out, "errors: 0") || strings.Contains(out, "Search not completed") ||
				strings.Contains(out, "max search depth too small") {
				t.Fatalf("Spin found two hosts serving at once or did not finish, want a complete search with no errors:\n%s",
					out)
			}
			t.Log(states.FindString(out))
		})
	}
}

// TestRules disables each rule in turn and requires the model checker to find two hosts that serve
// at the same time.
func TestRules(t *testing.T) {
	tier.Long(t)
	for _, k := range mutations {
		t.Run(strings.Join(k.rules, " and "), func(t *testing.T) {
			t.Parallel()
			if out := search(t, k.bounds, k.rules...); !strings.Contains(out, "assertion violated") ||
				!strings.Contains(out, "errors: 1") {
				t.Fatalf("with %v, Spin found no two hosts serving at once, want a violated assertion:\n%s",
					k.rules, out)
			}
		})
	}
}

// TestEveryModelRuleIsMutated checks that TestRules covers every rule that the model can disable.
func TestEveryModelRuleIsMutated(t *testing.T) {
	text := must.Get(os.ReadFile("lease.pml"))(t)
	defined := map[string]bool{}
	listed := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#if") || strings.HasPrefix(line, "#elif") {
			for _, r := range condition.FindAllString(line, -1) {
				defined[r] = true
			}
		}
	}
	for _, k := range mutations {
		for _, r := range k.rules {
			listed[r] = true
			if !defined[r] {
				t.Errorf("mutations sets the macro %s, but no #if in lease.pml tests it", r)
			}
		}
	}
	for r := range defined {
		if !listed[r] {
			t.Errorf("lease.pml can be mutated with %s, but no entry of mutations sets that macro", r)
		}
	}
}

var (
	condition = regexp.MustCompile(`\bWITH(OUT)?_[A-Z_]*[A-Z]\b`)
	states    = regexp.MustCompile(`\d+ states, stored`)
	// searchSlots limits the concurrent searches to one per CPU.
	searchSlots = make(chan struct{}, runtime.NumCPU())
)

// search generates a verifier from the model with Spin, runs it and returns its output.
func search(t *testing.T, bounds string, rules ...string) string {
	t.Helper()
	for _, tool := range []string{"spin", "gcc"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is not installed (apt-get install %s)", tool, tool)
		}
	}
	searchSlots <- struct{}{}
	defer func() { <-searchSlots }()
	model := must.Get(filepath.Abs("lease.pml"))(t)
	dir := t.TempDir()
	args := []string{"-a"}
	for _, d := range append(strings.Fields(bounds), rules...) {
		args = append(args, "-D"+d)
	}
	run(t, dir, "spin", append(args, model)...)
	// Most searches take less time than optimizing the verifier would.
	optimize := "-O0"
	table := "-w20"
	if bounds == epochs || len(rules) == 0 && slices.Contains([]string{documents, majority, three}, bounds) {
		// These searches visit millions of states.
		optimize = "-O2"
		table = "-w23"
	}
	run(t, dir, "gcc", "-w", "-pipe", optimize, "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DNOCOMP", "-DNOBOUNDCHECK",
		"-DMEMLIM=3000", "-o", "pan", "pan.c")
	return run(t, dir, "./pan", "-n", "-m300000", table)
}

// run runs a command and returns its output. A verifier exits with status 0 even if it finds an
// error.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir = dir
	// Use huge pages, because a search otherwise spends half of its time waiting for memory.
	c.Env = append(os.Environ(), "GLIBC_TUNABLES=glibc.malloc.hugetlb=1")
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("running %s %v failed: %v\n%s", name, args, err, out)
	}
	return string(out)
}
