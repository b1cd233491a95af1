package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/agent/core"
)

// A host or a document can have a thousand groups. What is wrong with more of them than this is said once, with their number.
const maxUnmergedFindings = 8

// comesInTurn says why new groups may have no owner for some seconds.
const batchedAssignmentAdvice = "wait and look again: hundreds of new groups get their owners in portions, so that the ones which are served do not suffer"

// allGroupFindings returns the findings about every group, each with its group's name. One that many groups have in common is
// returned once.
func allGroupFindings(s core.Status) (out []Finding) {
	type kind struct {
		id    string
		grade Grade
		what  string
	}
	groupsByKind := map[kind][]string{}
	var perGroup []Finding
	for _, v := range s.VIPs {
		for _, f := range groupFindings(s, v) {
			k := kind{f.ID, f.Grade, f.Message}
			groupsByKind[k] = append(groupsByKind[k], v.Name)
			f.groups = []string{v.Name}
			perGroup = append(perGroup, f)
		}
	}
	for _, f := range perGroup {
		k, group := kind{f.ID, f.Grade, f.Message}, f.groups[0]
		switch n := len(groupsByKind[k]); {
		case n == 0: // it is part of an earlier one
			continue
		case n > maxUnmergedFindings, n > 1 && f.ID == "standby": // which follows from the nodes that are missing
			f.groups, groupsByKind[k] = groupsByKind[k], nil
			f.Message = fmt.Sprintf("%d of %d groups, such as %s: %s", n, len(s.VIPs), group, f.Message)
			if k.what == noOwnerYet {
				f.Advice = batchedAssignmentAdvice
			}
		default:
			f.Group, f.Message = group, group+": "+f.Message
		}
		out = append(out, f)
	}
	return out
}
