package config

import (
	"slices"

	"github.com/quorate/quorate/fsm"
)

// roleChecks holds the names of the unweighted health checks with selects_role.
//
// In a file, when_all_fail defaults to release for a group that lists one of them, because an owner
// that fails it is a replica or a second primary. A stored group has no such default: see
// fsm.Group.WhenAllFail.
type roleChecks map[string]bool

func findRoleChecks(checks []fsm.Check) roleChecks {
	names := roleChecks{}
	for i := range checks {
		if checks[i].RequiresRole() {
			names[checks[i].Name] = true
		}
	}
	return names
}

func (r roleChecks) anyUsedBy(g *fsm.Group) bool {
	return slices.ContainsFunc(g.Checks, func(name string) bool { return r[name] })
}
