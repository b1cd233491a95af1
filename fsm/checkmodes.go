package fsm

import (
	"slices"
	"time"
)

// This file has the rules for health checks with selects_role or owner_only.

// validateMode rejects the combinations of selects_role, owner_only and other keys that cannot
// work.
func (c Check) validateMode(s section) {
	if c.SelectsRole && c.Weight != 0 {
		s.addProblem("selects_role", true,
			"cannot be combined with weight, because a node in another role could then hold the group")
	}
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
	for _, c := range d.Checks {
		if !c.OwnerOnly {
			continue
		}
		var users []string
		for i := range d.Groups {
			if g := &d.Groups[i]; slices.Contains(g.Checks, c.Name) {
				users = append(users, g.Name)
			}
		}
		if len(users) > 1 {
			root.child("checks."+c.Name).addProblem("owner_only", "", "allows only one group to use the health check, "+
				"but %s and %s do; define one health check per group, or keep the groups on one node with together",
				users[0], users[1])
		}
	}
}
