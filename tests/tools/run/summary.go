package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// maxSlowTests is the number of the slowest tests that the summary lists.
	maxSlowTests = 10
	// maxSkipNames is the number of tests that the summary names for each reason to skip.
	maxSkipNames = 3
)

// summarize prints the summary of all steps, and reports whether nothing has failed. The last line
// has the totals.
func (r *report) summarize() bool {
	r.printDurations()
	r.printSkips()
	r.printRetries()
	r.printMisses()
	r.printFailures()
	fmt.Fprintf(r.out, "\n%d passed, %d failed\n", r.numPassed, len(r.failed))
	return len(r.failed) == 0
}

func (r *report) printDurations() {
	slow := slices.DeleteFunc(slices.Clone(r.timings), func(e timing) bool { return e.took < time.Second })
	if len(slow) == 0 {
		return
	}
	slices.SortFunc(slow, func(a, b timing) int { return cmp.Compare(b.took, a.took) })
	fmt.Fprintf(r.out, "\nSteps: %s\nThe slowest tests:\n", strings.Join(r.steps, ", "))
	for _, e := range slow[:min(maxSlowTests, len(slow))] {
		fmt.Fprintf(r.out, "%7.1f s  %s %s\n", e.took.Seconds(), e.pkg, e.test)
	}
}

// printSkips lists the skipped tests by reason.
func (r *report) printSkips() {
	if len(r.skipped) == 0 {
		return
	}
	byReason := map[string][]string{}
	for _, skip := range r.skipped {
		byReason[skip.reason] = append(byReason[skip.reason], skip.test)
	}
	fmt.Fprintf(r.out, "\n%d skipped:\n", len(r.skipped))
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		tests := byReason[reason]
		slices.Sort(tests)
		names := strings.Join(tests[:min(maxSkipNames, len(tests))], ", ")
		if len(tests) > maxSkipNames {
			names += fmt.Sprintf(" and %d more", len(tests)-maxSkipNames)
		}
		fmt.Fprintf(r.out, "%5d  %s\n       %s\n", len(tests), reason, names)
	}
}

// printRetries names every retry, because an intermittent defect can hide behind one.
func (r *report) printRetries() {
	if len(r.retries) == 0 {
		fmt.Fprintln(r.out, "\n0 retries")
		return
	}
	fmt.Fprintf(r.out, "\n%d RETRIED; a busy machine or an intermittent defect made an attempt fail:\n", len(r.retries))
	for _, retry := range r.retries {
		fmt.Fprintf(r.out, "RETRIED %s: %s\n", retry.test, retry.reason)
	}
}

func (r *report) printMisses() {
	if len(r.misses) == 0 {
		return
	}
	fmt.Fprintf(r.out, "\n%d MISSED a target, but stayed safe:\n", len(r.misses))
	for _, miss := range r.misses {
		fmt.Fprintf(r.out, "MISSED  %s: %s\n", miss.test, miss.reason)
	}
}

func (r *report) printFailures() {
	if len(r.failed) == 0 {
		return
	}
	fmt.Fprintf(r.out, "\n%d FAILED:\n", len(r.failed))
	for _, f := range r.failed {
		fmt.Fprintf(r.out, "\nFAILED  %s\n", f.name)
		if f.detail != "" {
			fmt.Fprintf(r.out, "        %s\n", f.detail)
		}
		fmt.Fprintf(r.out, "rerun:  %s\n", f.rerun)
	}
}
