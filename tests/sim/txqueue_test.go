package sim

import "testing"

// TestQueued makes the checks of TestChaos on hosts whose frames wait in egress queues after the
// fence.
func TestQueued(t *testing.T) { manyRuns(t, (numSeeds()+3)/4, RunQueued) }
