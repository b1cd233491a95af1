package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// maxUnmergedFindings is the number of groups with the same kind of finding that are still listed
// individually. A cluster can have a thousand groups, so beyond this number the finding is reported
// once, with a count.
const maxUnmergedFindings = 8

// A mergeKey is equal for the findings of different groups that may be merged into one.
type mergeKey struct {
	id       finding.ID
	code     nodestatus.Code
	severity finding.Severity
	subject  nodestatus.Subject
	message  string
}

// byCondition merges findings whatever their details, such as the name of a health check. That suits
// the reports to other nodes, which must fit into one datagram.
func byCondition(f Finding) mergeKey {
	return mergeKey{id: f.ID, code: f.Code, severity: f.Severity, subject: f.Subject}
}

// byCause merges only findings with the same details, so that a group with a cause of its own keeps
// its own finding.
func byCause(f Finding) mergeKey {
	k := byCondition(f)
	isAboutNodes := f.ID == finding.Standby || f.Code == codeStandbyLowered
	if !isAboutNodes && f.ID != finding.Flapping { // groups that flap together differ in their figures
		k.message = f.Message
	}
	return k
}

// allGroupFindings returns the findings of all groups, each prefixed with the group's name. Findings
// of many groups with the same key are merged into one. total is the number of groups in the cluster.
func allGroupFindings(s nodestatus.Status, total int, key func(Finding) mergeKey) (out []Finding) {
	groupsByKind := map[mergeKey][]string{}
	var perGroup []Finding
	for _, v := range s.VIPs {
		for _, f := range groupFindings(s, v) {
			k := key(f)
			// A group has several findings of one kind if, for example, two of its VIPs are claimed.
			if groups := groupsByKind[k]; len(groups) == 0 || groups[len(groups)-1] != v.Name {
				groupsByKind[k] = append(groups, v.Name)
			}
			f.Groups = []string{v.Name}
			perGroup = append(perGroup, f)
		}
	}
	for _, f := range perGroup {
		k := key(f)
		group := f.Groups[0]
		switch n := len(groupsByKind[k]); {
		case n == 0: // already merged into an earlier finding
			continue
		case n > maxUnmergedFindings, n > 1 && f.ID == finding.Standby:
			// When groups have no standby node, the cause is missing nodes rather than any one
			// group, so "standby" findings are merged even if there are only a few.
			f.Groups = groupsByKind[k]
			groupsByKind[k] = nil
			f.Message = fmt.Sprintf("%d of %d groups, such as %s: %s", n, total, group, f.Message)
			f.summary = humanize.Prefixed(fmt.Sprintf("%d of %d groups, for example: ", n, total), f.summary)
		default:
			f.Group = group
			f.Message = group + ": " + f.Message
		}
		out = append(out, f)
	}
	return out
}
