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

// The bounds under which a rule shows, as defines of lease.pml. Each is searched
// whole, also with no rule taken out.
var (
	smallest  = ""
	leases    = "TWO_LEASES LEASE=2 DRIFT=0" // questions that ask for leases of different length
	freezes   = "FREEZE_BEFORE_WRITE"        // between computing a deadline and writing it
	documents = "EPOCHS=3 DOCUMENTS"         // the address moves between groups
	epochs    = "EPOCHS=3"                   // who is named is learned late
	majority  = "VOTERS=3 PROMPT"
	three     = "OWNERS=3"
)

// A taking is what is taken out at once: a second line goes with its first.
type taking struct {
	bounds string
	rules  []string
}

var takings = []taking{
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
				t.Fatalf("not every state was searched, or two hosts answer:\n%s", out)
			}
			t.Log(states.FindString(out))
		})
	}
}

// TestRules disables each rule in turn and requires the model checker to find two hosts that serve
// at the same time.
func TestRules(t *testing.T) {
	tier.Long(t)
	for _, k := range takings {
		t.Run(strings.Join(k.rules, " and "), func(t *testing.T) {
			t.Parallel()
			if out := search(t, k.bounds, k.rules...); !strings.Contains(out, "assertion violated") ||
				!strings.Contains(out, "errors: 1") {
				t.Fatalf("no two hosts answer:\n%s", out)
			}
		})
	}
}

// TestEveryModelRuleIsMutated checks that TestRules covers every rule that the model can disable.
func TestEveryModelRuleIsMutated(t *testing.T) {
	text := must.Get(os.ReadFile("lease.pml"))(t)
	there := map[string]bool{}
	listed := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#if") || strings.HasPrefix(line, "#elif") {
			for _, r := range condition.FindAllString(line, -1) {
				there[r] = true
			}
		}
	}
	for _, k := range takings {
		for _, r := range k.rules {
			listed[r] = true
			if !there[r] {
				t.Errorf("lease.pml has no %s", r)
			}
		}
	}
	for r := range there {
		if !listed[r] {
			t.Errorf("%s is in lease.pml and is never set here", r)
		}
	}
}

var (
	condition = regexp.MustCompile(`\bWITH(OUT)?_[A-Z_]*[A-Z]\b`)
	states    = regexp.MustCompile(`\d+ states, stored`)
	// turns keeps the searches from sharing a processor.
	turns = make(chan struct{}, runtime.NumCPU())
)

// search has Spin make a verifier of the model, runs it, and returns what that says.
func search(t *testing.T, bounds string, rules ...string) string {
	t.Helper()
	for _, tool := range []string{"spin", "gcc"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is not installed (apt-get install %s)", tool, tool)
		}
	}
	turns <- struct{}{}
	defer func() { <-turns }()
	model := must.Get(filepath.Abs("lease.pml"))(t)
	dir := t.TempDir()
	args := []string{"-a"}
	for _, d := range append(strings.Fields(bounds), rules...) {
		args = append(args, "-D"+d)
	}
	run(t, dir, "spin", append(args, model)...)
	// most searches take less time than the compiler would need to make them quick
	optimize := "-O0"
	table := "-w20"
	if bounds == epochs || len(rules) == 0 && slices.Contains([]string{documents, majority, three}, bounds) {
		// these go through millions of states
		optimize = "-O2"
		table = "-w23"
	}
	run(t, dir, "gcc", "-w", "-pipe", optimize, "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DNOCOMP", "-DNOBOUNDCHECK",
		"-DMEMLIM=3000", "-o", "pan", "pan.c")
	return run(t, dir, "./pan", "-n", "-m300000", table)
}

// run returns what a command prints. That a verifier finds an error is no failure of it.
func run(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Dir, c.Env = dir, append(os.Environ(), "GLIBC_TUNABLES=glibc.malloc.hugetlb=1") // a search waits for its memory half of the time
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}
