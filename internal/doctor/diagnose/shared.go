package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/agent/core"
)

// A host or a document can have a thousand groups. What is wrong with more of them than this is said once, with their number.
const mostAlike = 8

// comesInTurn says why new groups may have no owner for some seconds.
const comesInTurn = "wait and look again: hundreds of new groups get their owners in portions, so that the ones which are served do not suffer"

// allGroupFindings returns the findings about every group, each with its group's name. One that many groups have in common is
// returned once.
func allGroupFindings(s core.Status) (out []Finding) {
	type kind struct {
		id    string
		grade Grade
		what  string
	}
	alike := map[kind][]string{}
	var found []Finding
	for _, v := range s.VIPs {
		for _, f := range groupFindings(s, v) {
			k := kind{f.ID, f.Grade, f.What}
			alike[k] = append(alike[k], v.Name)
			f.groups = []string{v.Name}
			found = append(found, f)
		}
	}
	for _, f := range found {
		k, group := kind{f.ID, f.Grade, f.What}, f.groups[0]
		switch n := len(alike[k]); {
		case n == 0: // it is part of an earlier one
			continue
		case n > mostAlike, n > 1 && f.ID == "standby": // which follows from the nodes that are missing
			f.groups, alike[k] = alike[k], nil
			f.What = fmt.Sprintf("%d of %d groups, such as %s: %s", n, len(s.VIPs), group, f.What)
			if k.what == noOwnerYet {
				f.Do = comesInTurn
			}
		default:
			f.Group, f.What = group, group+": "+f.What
		}
		out = append(out, f)
	}
	return out
}
