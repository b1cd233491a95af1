// Package misses decides whether the misses of a simulator fail a test. A miss is a run that stays safe
// and heals by itself, but misses a target such as the bound of an outage. See
// docs/maintainers/testing.md.
package misses

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Attr is the key of the test attribute that reports a tolerated miss to the test runner.
const Attr = "miss"

// runsPerMiss is the number of runs in which a search tolerates one miss. The highest rates
// of the tests are about a fifth of that, so chance alone hardly ever exceeds the limit.
const runsPerMiss = 100

// HealTime is how long a cluster has to recover from a miss, while the faults stay as they are. What is
// still wrong after that time always fails the test.
const HealTime = time.Minute

// Record reports a tolerated miss to the test runner.
func Record(t testing.TB, miss string) {
	t.Attr(Attr, strings.ReplaceAll(miss, "\n\t", "; ")) // an attribute cannot have several lines
}

// CheckRate returns an error if there is more than one miss in runsPerMiss runs, rounded up.
func CheckRate(misses, runs int) error {
	if limit := (runs + runsPerMiss - 1) / runsPerMiss; misses > limit {
		return fmt.Errorf("%d misses in %d runs, want at most %d", misses, runs, limit)
	}
	return nil
}
