package eligibility

import (
	"maps"
	"slices"
	"testing"
)

// An outage lists the obstacles of the nodes, and must have a fix for each.
func TestEveryObstacleHasAFix(t *testing.T) {
	observed := []*Reason{Drained, ZeroPriority, Unreachable, Stopping, NotOperational, LacksConfig, UnknownRole, Overdue}
	for _, r := range slices.AppendSeq(observed, maps.Values(reported)) {
		if r.Disqualifies() && r.remedy == "" && r.repair == "" {
			t.Errorf("the reason %s has neither a remedy nor a repair, want one", r.Name)
		}
	}
}
