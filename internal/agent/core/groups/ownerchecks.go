package groups

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file evaluates health checks with owner_only, which test a service that a start hook starts.
// They run from the end of the active hook until the group leaves this node. retry.go handles their
// failures.

// ownerCheckBlameWindow is how long after a failure the loss of the group is attributed to it. The
// health check may recover while the leader is already moving the group.
const ownerCheckBlameWindow = 10 * time.Second

// An ownerCheckState tracks the owner-only health checks of one group during one run of the service.
type ownerCheckState struct {
	running      bool                   // see syncOwnerChecks
	startPeriods map[string]startPeriod // by health check; nil unless running
	healthySince election.Instant       // since when all health checks have passed; zero if they do not

	isFailing bool // a health check is failing after its start period
	// failure is the latest failure in this run. It counts for the backoff only if it ends the run.
	failure      service.FailedAttempt
	lastFailedAt election.Instant // when isFailing was last true; zero if never
	isRestarting bool             // this node is ending the run in order to start another
}

// A startPeriod is the time in which the failures of a health check are ignored.
type startPeriod struct {
	end    election.Instant
	passed bool // the health check has passed, which ends the period
}

// ownerOnlyChecks returns the group's owner-only health checks.
func (g *group) ownerOnlyChecks() (defs []*fsm.Check) {
	for _, name := range g.def.Checks {
		if def := g.groups.healthChecks.defs[name]; def != nil && def.OwnerOnly {
			defs = append(defs, def)
		}
	}
	return defs
}

// syncOwnerChecks runs the owner-only health checks from the end of the active hook until the group
// leaves. Before that, a result would describe a service that is still stopping or starting.
func (g *group) syncOwnerChecks() {
	s := &g.ownerChecks
	isActive := g.service.Target() == core.HookActive
	switch {
	case s.running && !isActive:
		g.backOffIfBlamed()
		g.stopOwnerChecks()
	case !s.running && g.service.HasFinished(core.HookActive) && g.service.IsIdle():
		g.setOwnerChecksRunning(true)
		g.updateOwnerChecks()
	}
}

// stopOwnerChecks stops the owner-only health checks, if they are running.
func (g *group) stopOwnerChecks() {
	if g.ownerChecks.running {
		g.setOwnerChecksRunning(false)
	}
}

// setOwnerChecksRunning starts or stops the owner-only health checks, and discards their results.
func (g *group) setOwnerChecksRunning(running bool) {
	for _, def := range g.ownerOnlyChecks() {
		delete(g.groups.healthChecks.results, def.Name)
	}
	g.ownerChecks = ownerCheckState{running: running}
	g.shared.Emit(core.SetOwnerChecks{Group: g.name, Run: running})
}

// backOffIfBlamed starts the backoff if the group has left because of an owner-only health check.
func (g *group) backOffIfBlamed() {
	s := &g.ownerChecks
	if s.lastFailedAt == 0 || g.shared.Since(s.lastFailedAt) >= ownerCheckBlameWindow {
		return
	}
	if s.isRestarting { // the backoff has passed while the service was failing, or an operator ended it
		g.backoff = g.backoff.After(s.failure)
		g.backoff.Skip()
		return
	}
	g.recordFailure(s.failure)
}

// ownerCheckTime returns how long after the active hook a health check that never passes has failed.
func (g *group) ownerCheckTime() (longest time.Duration) {
	for _, def := range g.ownerOnlyChecks() {
		longest = max(longest, def.StartPeriod+def.DetectionTime())
	}
	return longest
}

// updateOwnerChecks records start periods, failures and recoveries. It runs whenever the group's
// state machine does, which is on every tick and after every change of a result.
func (g *group) updateOwnerChecks() {
	s := &g.ownerChecks
	defs := g.ownerOnlyChecks()
	if len(defs) == 0 || !s.running {
		*s = ownerCheckState{running: s.running}
		return
	}
	g.updateStartPeriods(defs)
	failing, isFailing := slicesx.Find(defs, g.hasOwnerCheckFailed)
	if isFailing {
		g.onOwnerCheckFailing(failing)
	}
	s.isFailing = isFailing
	if slices.ContainsFunc(defs, func(def *fsm.Check) bool { return !g.groups.healthChecks.results[def.Name].Pass }) {
		s.healthySince = 0
		return
	}
	s.healthySince = cmp.Or(s.healthySince, g.shared.Now)
	g.backoff.OnWorking(g.shared.Since(s.healthySince))
}

// updateStartPeriods begins the start period of each new health check, and ends that of each one that
// passes.
func (g *group) updateStartPeriods(defs []*fsm.Check) {
	now := g.shared.Now
	periods := make(map[string]startPeriod, len(defs))
	for _, def := range defs {
		p, started := g.ownerChecks.startPeriods[def.Name]
		if !started {
			p.end = now.Add(def.StartPeriod)
		}
		if g.groups.healthChecks.results[def.Name].Pass {
			p = startPeriod{end: min(p.end, now), passed: true}
		}
		g.wakeIfFuture(p.end)
		periods[def.Name] = p
	}
	g.ownerChecks.startPeriods = periods
}

// hasOwnerCheckFailed reports whether an owner-only health check is failing after its start period. The
// failure of an unowned service is already on record in the backoff.
func (g *group) hasOwnerCheckFailed(def *fsm.Check) bool {
	r, known := g.groups.healthChecks.results[def.Name]
	p, started := g.ownerChecks.startPeriods[def.Name]
	return started && known && !r.Pass && g.shared.Now >= p.end && !g.unowned.isRunning()
}

// onOwnerCheckFailing describes a failure of the service, of which def is the evidence. A failure that
// continues keeps its time and its cause.
func (g *group) onOwnerCheckFailing(def *fsm.Check) {
	s := &g.ownerChecks
	if !s.isFailing {
		s.failure = service.FailedAttempt{Cause: service.Crashed, At: g.shared.Now}
		if !s.startPeriods[def.Name].passed {
			s.failure.Cause = service.NeverPassed
			s.failure.Round = time.Duration(g.countAllowedNodes()) * g.ownerCheckTime()
		}
	}
	r := g.groups.healthChecks.results[def.Name]
	s.failure.Subject = "check " + def.Name
	s.failure.Detail = nodestatus.Failure{Text: r.Reason, Output: r.Output}
	s.failure.Epoch = g.lifecycle.confirmedEpoch
	s.lastFailedAt = g.shared.Now
}

// countAllowedNodes returns the number of nodes that may be given the group.
func (g *group) countAllowedNodes() (count int) {
	for _, n := range g.shared.State.Nodes {
		if eligibility.IsAllowed(g.shared.State, n, g.def) {
			count++
		}
	}
	return count
}

// addOwnerCheckStatus adds the state of one owner-only health check to out.
func (g *group) addOwnerCheckStatus(out *healthSummary, def *fsm.Check) {
	r := g.groups.healthChecks.results[def.Name]
	p, started := g.ownerChecks.startPeriods[def.Name]
	switch {
	case !started && g.lifecycle.phase == active:
		out.starting = append(out.starting,
			fmt.Sprintf("the service is starting: check %s runs when the active hook has finished", def.Name))
	case g.hasOwnerCheckFailed(def):
		out.addFault("check "+def.Name, checkFailure(r))
	case started && !r.Pass && g.shared.Now < p.end:
		out.starting = append(out.starting,
			fmt.Sprintf("the service is starting: check %s has not passed yet (start_period %s)",
				def.Name, def.StartPeriod))
	}
}
