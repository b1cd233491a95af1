package groups

import (
	"slices"

	"github.com/quorate/quorate/fsm"
)

// mayHaveOtherRole reports whether one of the group's health checks with selects_role fails on this
// node or has no result yet. It is false on a witness, which runs no health checks.
func (g *group) mayHaveOtherRole() bool {
	checks := &g.groups.healthChecks
	return g.shared.Self.Role != fsm.Witness && slices.ContainsFunc(g.def.Checks, func(name string) bool {
		def := checks.defs[name]
		return def != nil && def.SelectsRole && !checks.results[name].Pass
	})
}
