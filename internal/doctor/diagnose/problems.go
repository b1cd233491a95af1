package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// noStandbyReasons lists why a node may be unable to take over a group.
const noStandbyReasons = "every other node is drained, unreachable, ineligible, a witness, or has priority 0"

// DerivedProblems returns the entries of Status.Problems that repeat other fields of the status:
// one for each host setting that blocks clients, one for a file with unapplied edits, and one for
// all groups without a standby. The daemon appends them because scripts read .problems and alert
// rules read quorate_problems.
func DerivedProblems(s nodestatus.Status) []string {
	var problems []string
	for _, setting := range s.Settings {
		problems = append(problems, setting.Description+": "+setting.Hint)
	}
	if s.UnappliedFile != nil {
		problems = append(problems, DescribeUnappliedFile(s.UnappliedFile))
	}
	var groups []string
	for _, v := range s.VIPs {
		if lacksStandby(s, v) {
			groups = append(groups, v.Name)
		}
	}
	if len(groups) > 0 {
		problems = append(problems,
			"no other node can take over "+humanize.JoinTruncated(groups)+" if the owner fails: "+noStandbyReasons)
	}
	return problems
}

// PrimaryProblems returns Status.Problems without the DerivedProblems. Those have findings with
// their own ids, and would otherwise be reported a second time under the id "problem".
func PrimaryProblems(s nodestatus.Status) []string {
	derived := DerivedProblems(s)
	return slices.DeleteFunc(slices.Clone(s.Problems), func(p string) bool { return slices.Contains(derived, p) })
}

// lacksStandby reports whether no other node could take over the group. A node without quorum
// cannot tell, because the nodes that it cannot reach may be healthy.
func lacksStandby(s nodestatus.Status, v nodestatus.VIPStatus) bool { return v.NoStandby && s.Quorum }
