package diagnose

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// maxSplitsNamed limits the sets of groups that the finding describes, and the owners that it names for each.
const maxSplitsNamed = 3

// splitFindings returns one finding for all groups that belong together, but are on different nodes.
func splitFindings(s nodestatus.Status) []Finding {
	var split []*nodestatus.VIPStatus
	for i := range s.VIPs {
		if v := &s.VIPs[i]; v.SplitSet != "" {
			split = append(split, v)
		}
	}
	if len(split) == 0 {
		return nil
	}
	sets := partition(split, func(v *nodestatus.VIPStatus) string { return v.SplitSet })
	message := "groups that belong together are split (" + describeFirst(sets, describeSplit, "; ", "set") +
		"), so traffic that needs their VIPs on one host, as through a gateway or NAT, does not pass"
	advice := "make one node eligible for all of these groups, and they move there; " + explainCommand(split[0]) +
		" and the same command for the others show what rules out each node"
	f := newFinding(finding.SplitGroups, finding.Warning, message, advice)
	for _, v := range split {
		f.Groups = append(f.Groups, v.Name)
		if !slices.Contains(f.scope.peers, v.Owner) {
			f.scope.peers = append(f.scope.peers, v.Owner)
		}
	}
	return []Finding{f}
}

// describeSplit says which groups of a set are on which node.
func describeSplit(set []*nodestatus.VIPStatus) string {
	describe := func(owned []*nodestatus.VIPStatus) string {
		names := slicesx.Map(owned, func(v *nodestatus.VIPStatus) string { return v.Name })
		return owned[0].Owner + " has " + humanize.JoinTruncated(names)
	}
	byOwner := partition(set, func(v *nodestatus.VIPStatus) string { return v.Owner })
	return describeFirst(byOwner, describe, ", but ", "node")
}

// describeFirst joins the descriptions of the first few parts, and counts the others, which noun names.
func describeFirst(parts [][]*nodestatus.VIPStatus, describe func([]*nodestatus.VIPStatus) string, sep, noun string) string {
	named := parts[:min(len(parts), maxSplitsNamed)]
	text := strings.Join(slicesx.Map(named, describe), sep)
	if more := len(parts) - len(named); more > 0 {
		text += ", and so on for " + humanize.Count(more, "more "+noun)
	}
	return text
}

// partition divides the groups into parts with the same key, in the order of their first groups.
func partition(groups []*nodestatus.VIPStatus, key func(*nodestatus.VIPStatus) string) (parts [][]*nodestatus.VIPStatus) {
	indexes := map[string]int{}
	for _, v := range groups {
		i, known := indexes[key(v)]
		if !known {
			i = len(parts)
			indexes[key(v)] = i
			parts = append(parts, nil)
		}
		parts[i] = append(parts[i], v)
	}
	return parts
}
