// Package misses decides whether the misses of a simulator fail a test. A miss is a run that stays safe
// and heals by itself, but misses a target such as the bound of an outage. See
// docs/maintainers/testing.md.
package misses

import (
	"strings"
	"testing"
)

// Attr is the key of the test attribute that reports a tolerated miss to the test runner.
const Attr = "miss"

// runsPerMiss is the number of runs in which a search tolerates one miss. The highest rates
// of the tests are about a fifth of that, so chance alone hardly ever exceeds the limit.
const runsPerMiss = 100

// Report fails the test for each of the misses, which occurred in the given number of runs. If allow is
// set, it only records them, and fails if there is more than one in runsPerMiss runs, rounded up.
func Report(t testing.TB, misses []string, runs int, allow bool) {
	t.Helper()
	if !allow {
		for _, miss := range misses {
			t.Error(miss)
		}
		return
	}
	for _, miss := range misses {
		t.Attr(Attr, strings.ReplaceAll(miss, "\n\t", "; ")) // an attribute cannot have several lines
	}
	if limit := (runs + runsPerMiss - 1) / runsPerMiss; len(misses) > limit {
		t.Errorf("%d of %d runs missed a target, want at most %d; the first: %s", len(misses), runs, limit, misses[0])
	}
}
