package groups

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A healthCheckSet holds the configured health checks and their latest results on this node.
type healthCheckSet struct {
	defs    map[string]*fsm.Check
	results map[string]core.CheckResult // no entry until the check has produced a result
	// hasPassed holds the health checks that have passed at least once since the daemon started.
	hasPassed map[string]bool
	users     map[string][]string // the names of the groups that use each health check
}

// setDefinitions replaces the health checks with those of a new cluster configuration. It discards
// the results of removed checks, because a later check with the same name may test something else.
func (s *healthCheckSet) setDefinitions(defs []fsm.Check) {
	byName := map[string]*fsm.Check{}
	for i := range defs {
		byName[defs[i].Name] = &defs[i]
	}
	for name := range s.defs {
		if byName[name] == nil {
			delete(s.results, name)
			delete(s.hasPassed, name)
		}
	}
	s.defs = byName
}

// indexUsers records which groups use each health check.
func (s *healthCheckSet) indexUsers(groups []*group) {
	s.users = map[string][]string{}
	for _, g := range groups {
		for _, name := range g.def.Checks {
			s.users[name] = append(s.users[name], g.name)
		}
	}
}

// onHealthCheckResult stores the result of a health check, and re-evaluates the groups that use it.
// A thousand results can arrive at once, so it visits no other group.
func (gs *Groups) onHealthCheckResult(ev core.CheckResult) {
	checks := &gs.healthChecks
	prev, known := checks.results[ev.Check]
	checks.results[ev.Check] = ev
	if ev.Pass {
		checks.hasPassed[ev.Check] = true
	}
	def := checks.defs[ev.Check]
	changed := !known || prev.Pass != ev.Pass || isFalling(def, prev) != isFalling(def, ev)
	for _, name := range checks.users[ev.Check] {
		g := gs.table.byName[name]
		if g == nil { // the group has been deleted
			continue
		}
		g.MarkDirty()
		if changed {
			g.routerView().Refresh()
		}
	}
	if hasNews := gs.comparison.onCheckRun(prev, ev); hasNews || changed {
		gs.shared.RenewSoon()
		gs.leader.DecidePaced()
	}
}
