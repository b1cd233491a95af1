package fsm

import (
	"slices"
	"time"
)

// This file has the rules for health checks with selects_role or owner_only.

// RequiresRole reports whether the group may be placed only where the health check passes, because the health
// check selects a role. With a weight, it is placed as by any weighted health check.
func (c *Check) RequiresRole() bool { return c.SelectsRole && c.Weight == 0 }

// validateMode rejects the combinations of selects_role, owner_only and other keys that cannot
// work.
func (c Check) validateMode(s section) {
	if !c.OwnerOnly {
		if c.StartPeriod != 0 {
			s.addProblem("start_period", c.StartPeriod, "requires owner_only: true")
		}
		return
	}
	if c.SelectsRole {
		s.addProblem("owner_only", true,
			"cannot be combined with selects_role, because a role check must run on every member")
	}
	if c.Weight != 0 {
		s.addProblem("owner_only", true,
			"cannot be combined with weight, because standby nodes have no result to compare")
	}
	checkRange(s, "start_period", c.StartPeriod, time.Second, maxDelay)
	if c.StartPeriod >= time.Second && c.StartPeriod <= c.Interval {
		s.addProblem("start_period", c.StartPeriod, "must be longer than the interval (%s), so that the health check "+
			"runs again before the period ends", c.Interval)
	}
}

// validateOwnerOnlyUse rejects an owner-only health check that several groups list. Its result and
// start period belong to one takeover of one group.
func (d Document) validateOwnerOnlyUse(root section) {
	usersOf := map[string][]int{} // by health check, the indexes of the first two groups that use it
	for i := range d.Groups {
		for _, name := range d.Groups[i].Checks {
			if users := usersOf[name]; len(users) < 2 && !slices.Contains(users, i) {
				usersOf[name] = append(users, i)
			}
		}
	}
	for _, c := range d.Checks {
		if users := usersOf[c.Name]; c.OwnerOnly && len(users) > 1 {
			root.child("checks."+c.Name).addProblem("owner_only", "", "allows only one group to use the health check, "+
				"but %s and %s do; define one health check per group, or keep the groups on one node with together",
				d.Groups[users[0]].Name, d.Groups[users[1]].Name)
		}
	}
}
