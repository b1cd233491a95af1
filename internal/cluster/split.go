package cluster

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// Groups that belong together can move one after the other. The leader withholds a move that is not urgent
// for up to three leases after a start or a configuration change. Groups therefore count as split only once
// none of them has been assigned for that time, plus splitMargin.
const (
	splitLeases = 3
	splitMargin = 5 * time.Second
)

// describeSplits sets VIPStatus.SplitSet for the groups that belong together, but stay on different nodes.
func describeSplits(doc *fsm.Document, s *nodestatus.Status) {
	if !s.Quorum { // the owners that this node knows may be outdated
		return
	}
	var setOf map[string]string // for each group that belongs together with another, the first group of its set
	for i, root := range doc.AffinityRoots() {
		if first := doc.Groups[root].Name; root != i {
			mapsx.Set(&setOf, first, first)
			mapsx.Set(&setOf, doc.Groups[i].Name, first)
		}
	}
	var sets map[string][]*nodestatus.VIPStatus
	for i := range s.VIPs {
		if first, ok := setOf[s.VIPs[i].Name]; ok {
			mapsx.Set(&sets, first, append(sets[first], &s.VIPs[i]))
		}
	}
	for first, set := range sets {
		if isSplit(s, set) {
			for _, v := range set {
				v.SplitSet = first
			}
		}
	}
}

// isSplit reports whether the groups in set have settled on different nodes. A set with a group that is
// down does not count, because the outage has a finding of its own.
func isSplit(s *nodestatus.Status, set []*nodestatus.VIPStatus) bool {
	settleTime := splitLeases*humanize.FromMillis(s.LeaseMS) + splitMargin
	isUnsettled := func(v *nodestatus.VIPStatus) bool { return s.IsDown(v) || v.AssignedFor < settleTime }
	isElsewhere := func(v *nodestatus.VIPStatus) bool { return v.Owner != set[0].Owner }
	return slices.ContainsFunc(set, isElsewhere) && !slices.ContainsFunc(set, isUnsettled)
}
