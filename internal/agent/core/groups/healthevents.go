package groups

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/protocol/feature"
	"github.com/quorate/quorate/internal/util/pace"
)

// This file records in the event history when health checks fail and recover on this node.
//
// A report describes the current state of every health check that has changed since the previous
// report. Delaying a report therefore loses only the intermediate changes, which are counted.

const (
	// healthReportDelay lets simultaneous changes share a report, and keeps the report from delaying
	// the move that a failure causes.
	healthReportDelay = time.Second
	// A node may propose healthReportBurst reports in quick succession, and then one in each
	// interval. The interval grows with the cluster, so that all nodes together sustain at most one
	// report per healthIntervalPerNode.
	healthReportBurst     = 10
	minHealthInterval     = time.Minute
	healthIntervalPerNode = 10 * time.Second
)

// A healthRecorder tracks the changes of this node's health checks that the history lacks.
type healthRecorder struct {
	checks map[string]*observedCheck
	dueAt  election.Instant // when the next report is due; zero if nothing has changed

	// recorded holds, by health check, whether the history shows it as failing, once report has been
	// committed. It is nil until it has been read from the history.
	recorded map[string]bool
	// If incomplete is true, the history may show a failure of a health check that recorded lacks.
	incomplete bool

	report   *fsm.Report // proposed or waiting for a retry; nil once it is committed
	inFlight bool
	limiter  pace.Limiter[election.Instant]
}

// An observedCheck is the latest state of a health check.
type observedCheck struct {
	failing bool
	changed bool // the state is new, or has changed, since the last report
	flips   int  // number of changes since the last report
}

// RecordHealth notes the state of the health checks of every group whose state machine ran for the
// current event, and proposes a report for the event history if one is due.
func (gs *Groups) RecordHealth() {
	if !feature.HealthEvents.In(gs.shared.State.Level) { // older nodes cannot decode the report
		return
	}
	r := &gs.healthRecorder
	gs.table.forEachMatching(wasAdvanced, func(g *group) {
		for _, name := range g.def.Checks {
			if failing, known := g.checkOutcome(name); known {
				r.observe(gs.shared.Now, name, failing)
			}
		}
	})
	interval := max(minHealthInterval, time.Duration(len(gs.shared.State.Nodes))*healthIntervalPerNode)
	limited := gs.shared.Now < r.limiter.AllowedAt(healthReportBurst, interval)
	if !gs.shared.IsDue(r.dueAt) || r.inFlight || limited || !gs.canRecordHealth() {
		return
	}
	if r.report == nil {
		r.report = gs.newHealthReport()
		r.dueAt = 0
	}
	if r.report != nil {
		r.inFlight = true
		r.limiter.Charge(gs.shared.Now, interval)
		gs.shared.Emit(core.Propose{Command: fsm.Command{Report: r.report}})
	}
}

// OnHealthProposed handles the result of a proposal by RecordHealth.
func (gs *Groups) OnHealthProposed(err error) {
	r := &gs.healthRecorder
	r.inFlight = false
	if err == nil {
		r.report = nil
	} else {
		r.dueAt = gs.shared.Now.Add(healthReportDelay)
	}
}

// checkOutcome returns whether one of the group's health checks is failing. known is false if the
// health check has no result, or if its failure is normal: a role check on a standby, or an
// owner-only health check in its start period.
func (g *group) checkOutcome(name string) (failing, known bool) {
	def := g.groups.healthChecks.defs[name]
	result, known := g.groups.healthChecks.results[name]
	switch {
	case def == nil || !known:
		return false, false
	case result.Pass:
		return false, true
	case def.SelectsRole:
		return true, g.isOwner()
	case def.OwnerOnly:
		var status healthSummary
		g.addOwnerCheckStatus(&status, def)
		return true, len(status.failing) > 0
	}
	return true, true
}

// canRecordHealth reports whether the cluster can commit a report now, and this node has caught up
// with the history, which it must compare with its own state after a restart.
func (gs *Groups) canRecordHealth() bool {
	s := gs.shared
	if s.Stopping || s.Leader.ID.IsZero() || !s.HasQuorum() || s.ShouldDeferHistory() {
		return false
	}
	return s.State.Term >= s.Leader.Term && s.IsAlive(s.Leader.ID) && s.State.Index >= s.Peer(s.Leader.ID).Applied
}

func (r *healthRecorder) observe(now election.Instant, name string, failing bool) {
	c := r.checks[name]
	switch {
	case c == nil:
		c = &observedCheck{}
		r.checks[name] = c
	case c.failing == failing:
		return
	default:
		c.flips++
	}
	c.failing = failing
	c.changed = true
	if r.dueAt == 0 {
		r.dueAt = now.Add(healthReportDelay)
	}
}

// newHealthReport returns the report that brings the history up to date, or nil if it is current.
func (gs *Groups) newHealthReport() *fsm.Report {
	r := &gs.healthRecorder
	if r.recorded == nil {
		failing, complete := gs.shared.State.RecordedFailures(gs.shared.Self.ID)
		r.recorded = failing
		r.incomplete = !complete
	}
	maps.DeleteFunc(r.checks, func(name string, _ *observedCheck) bool { return gs.healthChecks.defs[name] == nil })
	maps.DeleteFunc(r.recorded, func(name string, _ bool) bool { return gs.healthChecks.defs[name] == nil })

	failure := fsm.HealthChange{Node: gs.shared.Self.ID, ID: uint64(gs.shared.Now), Failing: gs.countFailingChecks()}
	recovery := failure
	recovery.Pass = true
	for _, name := range slices.Sorted(maps.Keys(r.checks)) {
		n := r.takeChanges(name)
		if n == 0 {
			continue
		}
		change := &recovery
		if r.checks[name].failing {
			change = &failure
		}
		change.Suppressed += n - 1
		if len(change.Checks) < fsm.MaxNamedChecks {
			change.Checks = append(change.Checks, name)
		} else {
			change.More++
		}
	}
	changes := slices.DeleteFunc([]fsm.HealthChange{recovery, failure},
		func(c fsm.HealthChange) bool { return len(c.Checks) == 0 })
	if len(changes) == 0 {
		return nil
	}
	return &fsm.Report{HealthChanges: changes}
}

// takeChanges returns the number of changes that led from the recorded state of a health check to
// its current state, and marks the current state as recorded.
func (r *healthRecorder) takeChanges(name string) int {
	c := r.checks[name]
	if !c.changed {
		return 0
	}
	wasFailing, known := r.recorded[name]
	n := c.flips
	firstFailing := c.failing != (c.flips%2 == 1)
	if firstFailing != wasFailing || !known && r.incomplete { // the first result was a change too
		n++
	}
	r.recorded[name] = c.failing
	*c = observedCheck{failing: c.failing}
	return n
}

// countFailingChecks returns the number of health checks that are failing on this node now.
func (gs *Groups) countFailingChecks() int {
	names := map[string]bool{}
	for _, g := range gs.table.all() {
		for _, name := range g.def.Checks {
			if failing, known := g.checkOutcome(name); failing && known {
				names[name] = true
			}
		}
	}
	return len(names)
}
