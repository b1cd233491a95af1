package sim

import "testing"

// TestProcessReturnsWithinLease asks what TestChaos asks, with processes that come back within
// their lease.
func TestProcessReturnsWithinLease(t *testing.T) { manyRuns(t, (*chaosSeeds+3)/4, RunQuickRestarts) }
