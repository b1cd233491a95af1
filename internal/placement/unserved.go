package placement

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// Unserved returns the groups that are known to be of no use to their clients where they are, and the groups
// that must be together with those. After a start or a change of the configuration, other moves wait until
// the reports of all nodes can be compared. These groups go to the best node that is known.
func (in *Inputs) Unserved() (groups map[string]bool) {
	for _, set := range in.State.Document.AffinitySets() {
		if slices.ContainsFunc(set, in.isUnserved) {
			for _, g := range set {
				mapsx.Set(&groups, g.Name, true)
			}
		}
	}
	return groups
}

// isUnserved reports whether g has been released, or its owner reports a confirmed fault.
func (in *Inputs) isUnserved(g *fsm.Group) bool {
	id := in.Owner(g.Name)
	if id.IsZero() {
		return !in.IsNew(g.Name)
	}
	owner := in.Nodes[id]
	r := owner.Reports[g.Name]
	switch {
	case r.StartFailed:
		return true
	case owner.LacksConfig: // the new configuration may have removed the health check
		return false
	case r.Checks.Pending, r.Checks.Trend == election.TrendUnsettled:
		return false
	}
	// A weighted health check that keeps failing shows only in the trend.
	return eligibility.Of(r.Unfit).Disqualifies() || r.Checks.Trend == election.TrendFailing
}
