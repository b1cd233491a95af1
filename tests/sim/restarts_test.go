package sim

import "testing"

// TestProcessReturnsWithinLease checks the properties of TestChaos while processes restart within
// their lease.
func TestProcessReturnsWithinLease(t *testing.T) { manyRuns(t, (numSeeds()+3)/4, RunQuickRestarts) }
