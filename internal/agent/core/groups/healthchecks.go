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

// onHealthCheckResult stores the result of a health check, and re-evaluates eligibility if the
// check has started to pass or fail, or changes the priority of a standby.
func (gs *Groups) onHealthCheckResult(ev core.CheckResult) {
	prev, known := gs.healthChecks.results[ev.Check]
	gs.healthChecks.results[ev.Check] = ev
	if ev.Pass {
		gs.healthChecks.hasPassed[ev.Check] = true
	}
	def := gs.healthChecks.defs[ev.Check]
	changed := !known || prev.Pass != ev.Pass || isFalling(def, prev) != isFalling(def, ev)
	if changed {
		gs.MarkAllGroupsDirty() // now, because onCheckRun can make the leader read the reports
	}
	for _, g := range gs.awaitingRun {
		g.MarkDirty()
	}
	clear(gs.awaitingRun)
	if hasNews := gs.comparison.onCheckRun(prev, ev); hasNews {
		gs.shared.RenewSoon()
		gs.leader.Decide()
	}
	if changed {
		gs.updateRouters()
		gs.OnEligibilityChanged()
	}
}
