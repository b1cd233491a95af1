package sim

import "testing"

// TestProcessReturnsWithinLease asks what TestChaos asks, with processes that come back within
// their lease.
func TestProcessReturnsWithinLease(t *testing.T) { manyRuns(t, (numSeeds()+3)/4, RunQuickRestarts) }
