package leader

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/protocol/feature"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// hasOtherRole reports whether a node lacks the role that a group follows, such as that of the
// primary database. s is the node's report, which it made at the log index applied. In an older
// report, another failure can hide the role, and the node then counts as lacking it.
func (c *Controller) hasOtherRole(s election.GroupState, applied uint64) bool {
	if s.Unfit == election.UnfitRoleCheckFailed {
		return true
	}
	// Only a sender that has applied format version 8 reports the role separately.
	reportsRole := feature.RoleReports.In(c.shared.State.Level) && applied >= c.shared.State.Index
	if eligibility.Of(s.Unfit).HidesRole && !reportsRole && c.roleGroups[s.Group] {
		return true
	}
	return s.Checks.OtherRole
}

// groupsWithRoleCheck returns the names of the groups that require a role.
func groupsWithRoleCheck(d fsm.Document) (groups map[string]bool) {
	var roleChecks map[string]bool
	for _, check := range d.Checks {
		if check.RequiresRole() {
			mapsx.Set(&roleChecks, check.Name, true)
		}
	}
	for i := range d.Groups {
		if slices.ContainsFunc(d.Groups[i].Checks, func(name string) bool { return roleChecks[name] }) {
			mapsx.Set(&groups, d.Groups[i].Name, true)
		}
	}
	return groups
}
