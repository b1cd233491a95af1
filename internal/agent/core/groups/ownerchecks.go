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

// An ownerCheckSet evaluates a group's health checks with owner_only, which test a service that a
// start hook starts. They run from the end of the active hook until the group leaves this node.
// A failure starts the serviceBackoff, after which retry.go restarts the service.
type ownerCheckSet struct {
	*groupEnv
	service *service.Machine
	backoff *serviceBackoff
	unowned *unownedService

	ownerCheckState
}

// ownerCheckBlameWindow is how long after a failure the loss of the group is attributed to it. The
// health check may recover while the leader is already moving the group.
const ownerCheckBlameWindow = 10 * time.Second

// An ownerCheckState tracks the owner-only health checks of one group during one run of the service.
type ownerCheckState struct {
	running      bool                   // see ownerCheckSet.sync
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

// sync runs the owner-only health checks from the end of the active hook until the group
// leaves. Before that, a result would describe a service that is still stopping or starting.
func (s *ownerCheckSet) sync() {
	isActive := s.service.Target() == core.HookActive
	switch {
	case s.running && !isActive:
		s.backOffIfBlamed()
		s.stop()
	case !s.running && s.service.HasFinished(core.HookActive) && s.service.IsIdle():
		s.setRunning(true)
		s.update()
	}
}

// stop stops the owner-only health checks, if they are running.
func (s *ownerCheckSet) stop() {
	if s.running {
		s.setRunning(false)
	}
}

// setRunning starts or stops the owner-only health checks, and discards their results.
func (s *ownerCheckSet) setRunning(running bool) {
	for _, def := range s.ownerOnlyChecks() {
		delete(s.groups.healthChecks.results, def.Name)
	}
	s.ownerCheckState = ownerCheckState{running: running}
	s.shared.Emit(core.SetOwnerChecks{Group: s.name, Run: running})
}

// setRestarting records whether this node is ending the run of the service in order to start another.
func (s *ownerCheckSet) setRestarting(restarting bool) { s.isRestarting = restarting }

// mayStillBeStarting reports whether a health check has failed without ever passing, although a hook
// has started the service.
func (s *ownerCheckSet) mayStillBeStarting() bool {
	return s.isFailing && s.failure.Cause == service.NeverPassed && startHook(s.service) != ""
}

// allPass reports whether all health checks are running and pass.
func (s *ownerCheckSet) allPass() bool { return s.healthySince != 0 }

// backOffNow starts the backoff for the current failure, while the service keeps running.
func (s *ownerCheckSet) backOffNow() {
	s.backoff.recordFailure(s.failure)
	s.isFailing = false
	s.lastFailedAt = 0
}

// backOffIfBlamed starts the backoff if the group has left because of an owner-only health check.
func (s *ownerCheckSet) backOffIfBlamed() {
	if s.lastFailedAt == 0 || s.shared.Since(s.lastFailedAt) >= ownerCheckBlameWindow {
		return
	}
	if s.isRestarting {
		s.backoff.recordFailureAndSkip(s.failure)
		return
	}
	s.backoff.recordFailure(s.failure)
}

// update records start periods, failures and recoveries. It runs whenever the group's
// state machine does, which is at least once per second and after every change of a result.
func (s *ownerCheckSet) update() {
	defs := s.ownerOnlyChecks()
	if len(defs) == 0 || !s.running {
		s.ownerCheckState = ownerCheckState{running: s.running}
		return
	}
	s.updateStartPeriods(defs)
	failing, isFailing := slicesx.Find(defs, s.hasFailed)
	if isFailing {
		s.onFailing(failing)
	}
	s.isFailing = isFailing
	if slices.ContainsFunc(defs, func(def *fsm.Check) bool { return !s.groups.healthChecks.results[def.Name].Pass }) {
		s.healthySince = 0
		return
	}
	s.healthySince = cmp.Or(s.healthySince, s.shared.Now)
	s.backoff.onWorking(s.shared.Since(s.healthySince))
}

// updateStartPeriods begins the start period of each new health check, and ends that of each one that
// passes.
func (s *ownerCheckSet) updateStartPeriods(defs []*fsm.Check) {
	now := s.shared.Now
	periods := make(map[string]startPeriod, len(defs))
	for _, def := range defs {
		p, started := s.startPeriods[def.Name]
		if !started {
			p.end = now.Add(def.StartPeriod)
		}
		if s.groups.healthChecks.results[def.Name].Pass {
			p = startPeriod{end: min(p.end, now), passed: true}
		}
		s.wakeIfFuture(p.end)
		periods[def.Name] = p
	}
	s.startPeriods = periods
}

// hasFailed reports whether an owner-only health check is failing after its start period. The
// failure of an unowned service is already on record in the backoff.
func (s *ownerCheckSet) hasFailed(def *fsm.Check) bool {
	r, known := s.groups.healthChecks.results[def.Name]
	p, started := s.startPeriods[def.Name]
	return started && known && !r.Pass && s.shared.Now >= p.end && !s.unowned.isRunning()
}

// onFailing describes a failure of the service, of which def is the evidence. A failure that
// continues keeps its time and its cause.
func (s *ownerCheckSet) onFailing(def *fsm.Check) {
	if !s.isFailing {
		s.failure = service.FailedAttempt{Cause: service.Crashed, At: s.shared.Now}
		if !s.startPeriods[def.Name].passed {
			s.failure.Cause = service.NeverPassed
			s.failure.Round = time.Duration(s.countAllowedNodes()) * s.ownerCheckTime()
		}
	}
	r := s.groups.healthChecks.results[def.Name]
	s.failure.Subject = "check " + def.Name
	s.failure.Detail = nodestatus.Failure{Text: r.Reason, Output: r.Output}
	s.failure.Epoch = s.lifecycle.confirmedEpoch
	s.lastFailedAt = s.shared.Now
}

// countAllowedNodes returns the number of nodes that may be given the group.
func (s *ownerCheckSet) countAllowedNodes() (count int) {
	for _, n := range s.shared.State.Nodes {
		if eligibility.IsAllowed(s.shared.State, n, s.def) {
			count++
		}
	}
	return count
}

// addStatus adds the state of one owner-only health check to out.
func (s *ownerCheckSet) addStatus(out *healthSummary, def *fsm.Check) {
	r := s.groups.healthChecks.results[def.Name]
	p, started := s.startPeriods[def.Name]
	switch {
	case !started && s.lifecycle.phase == active:
		out.starting = append(out.starting,
			fmt.Sprintf("the service is starting: check %s runs when the active hook has finished", def.Name))
	case s.hasFailed(def):
		out.addFault("check "+def.Name, checkFailure(r))
	case started && !r.Pass && s.shared.Now < p.end:
		out.starting = append(out.starting,
			fmt.Sprintf("the service is starting: check %s has not passed yet (start_period %s)",
				def.Name, def.StartPeriod))
	}
}
