package groups

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/history"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A serviceStart decides when the before_active hook may begin, and tells the other nodes and the
// operator how far the start has come.
type serviceStart struct {
	*groupEnv
	service       *service.Machine
	history       *history.Group
	returnRequest *returnRequest

	preparation
}

// A preparation is one attempt to start the service. It lasts from the beginning of the preparing
// phase until the group is closed.
type preparation struct {
	since        election.Instant
	succeededAt  election.Instant // when the hook succeeded; zero until then
	recentOwners []fsm.InstanceID // see fsm.State.RecentOwners, which is too slow to call repeatedly
	awaited      fsm.InstanceID   // the node on which the service has yet to stop; zero if there is none
	// mayBegin is true once the wait for the other nodes is over.
	mayBegin bool
	// isRetry is true if the hook has failed here before, and no node has served the group since.
	isRetry bool
}

// begin starts an attempt. See preparation for isRetry.
func (s *serviceStart) begin(isRetry bool) {
	s.preparation = preparation{since: s.shared.Now, recentOwners: s.shared.State.RecentOwners(s.name), isRetry: isRetry}
}

func (s *serviceStart) onHookSucceeded() { s.succeededAt = s.shared.Now }

// isPrepared reports whether the before_active hook has finished under the current lease.
//
//quorate:rule await-before-active
func (s *serviceStart) isPrepared() bool {
	return s.mayBegin && s.service.HasFinished(core.HookBeforeActive)
}

// awaitStopElsewhere allows the before_active hook to begin once no other node has to be waited for.
func (s *serviceStart) awaitStopElsewhere() {
	outcome := fsm.StopOutcome(0)
	for _, n := range s.shared.Nodes() {
		if n.ID == s.shared.Self.ID || n.Role != fsm.Member {
			continue
		}
		ended, ok := s.stopOutcomeOn(n.ID, slices.Contains(s.recentOwners, n.ID))
		if !ok {
			s.setAwaited(n.ID)
			return
		}
		outcome = max(outcome, ended)
	}
	if slices.ContainsFunc(s.recentOwners, s.shared.IsRemoved) {
		outcome = max(outcome, fsm.StopNodeLost)
	}
	if outcome > fsm.StopSucceeded {
		s.LogForGroup(core.Warn, "starting the service although it may still run on the previous owner",
			"reason", outcome.String())
	}
	s.setAwaited(fsm.InstanceID{})
	s.mayBegin = true
	s.history.OnStoppedElsewhere(outcome)
}

// stopOutcomeOn reports whether the wait for another member is over. If the member owned the group
// recently, the outcome is the reason the wait ended. Otherwise the outcome is zero, and this node
// waits only while the member reports that its service has yet to stop, as it does after a restart.
//
//quorate:rule await-stop-elsewhere
func (s *serviceStart) stopOutcomeOn(id fsm.InstanceID, ownedRecently bool) (_ fsm.StopOutcome, ok bool) {
	peer := s.shared.Peer(id)
	report := peer.Groups[s.name]
	waited := s.shared.Since(s.since)
	longSilence := s.shared.LongSilence(id)
	// A report that the service has stopped is final if the peer can no longer start it. That is so
	// if the peer knew of this assignment, or sent the report while this node had the lease.
	isFinal := peer.Applied >= s.lifecycle.epoch || peer.ReportedAt >= s.since.Add(longSilence)
	stopped := isFinal && !report.Service.HasYetToStop()
	_, lost := s.shared.Detector.Lost(s.shared.Now, id, s.shared.VoterLog.Last)
	lost = lost && s.shared.CanDetectFailures(s.shared.Now)
	switch {
	case !lost && report.Service.HasYetToStop() && s.shared.Since(report.ReceivedAt) < longSilence:
		return 0, false // the peer's own timeouts limit this wait
	case !ownedRecently:
		return 0, true
	case stopped && report.Service == election.ServiceStopFailed:
		return fsm.StopHookFailed, true
	case stopped && report.Service == election.ServiceStopTimedOut:
		return fsm.StopHookTimedOut, true
	case stopped && report.Service == election.ServiceUnknown:
		return fsm.StopUnconfirmed, true
	case stopped:
		return fsm.StopSucceeded, true
	case lost:
		return fsm.StopNodeLost, true
	}
	return fsm.StopUnconfirmed, waited >= s.maxStopTime()+longSilence
}

// maxStopTime returns how long a node can need to stop the service. A start hook that is running
// must finish first.
func (s *serviceStart) maxStopTime() time.Duration {
	start := max(s.service.Timeout(core.HookBeforeActive), s.service.Timeout(core.HookActive))
	return start + max(s.service.Timeout(core.HookBackup), s.service.Timeout(core.HookFault))
}

// setAwaited records the node that the group waits for. The zero ID clears the record.
func (s *serviceStart) setAwaited(id fsm.InstanceID) {
	s.awaited = id
	if id.IsZero() {
		delete(s.groups.awaitingStop, s.name)
	} else {
		s.groups.awaitingStop[s.name] = s.groupEnv
	}
}

// IsAwaitingStop reports whether any group waits for its service to stop on another node.
func (gs *Groups) IsAwaitingStop() bool { return len(gs.awaitingStop) > 0 }

// RecheckAwaitedStops reevaluates the groups that wait for their service to stop on another node.
// It is called when a report has changed, or a peer may have timed out.
func (gs *Groups) RecheckAwaitedStops() {
	for _, g := range gs.awaitingStop {
		g.MarkDirty()
	}
}

// end forgets the preparation of a group that is being closed.
func (s *serviceStart) end() {
	s.setAwaited(fsm.InstanceID{})
	s.preparation = preparation{}
}

// servicePhase returns the state of the service for lease renewals. It is zero unless the group has
// a before_active hook, for which other nodes wait.
func (s *serviceStart) servicePhase() election.ServicePhase {
	if !s.hasBeforeActive() || s.shared.Self.Role == fsm.Witness {
		return election.ServiceStopped
	}
	phase := s.service.Phase()
	switch {
	case s.service.Target() == "" && !s.lifecycle.isOpen() && s.shared.Since(s.createdAt) > s.maxStopTime():
		// The daemon has not run its first hook, and there is no limit on when it will.
		return election.ServiceUnknown
	case s.lifecycle.phase != preparing && s.returnRequest.blocksStartElsewhere():
		return election.ServiceStopping
	case s.lifecycle.phase != preparing || phase.HasYetToStop():
		return phase
	case s.mayBegin: // the hook waits for a free slot
		return election.ServiceStarting
	}
	return election.ServiceAwaitingStop
}

// mayFailFromStart reports whether a health check may be failing only because the before_active hook
// has restarted the service, and the health check has not had the time to notice the recovery.
func (s *serviceStart) mayFailFromStart(def *fsm.Check) bool {
	succeededAt := s.succeededAt
	return s.lifecycle.phase == preparing || succeededAt != 0 && s.shared.Since(succeededAt) < def.DetectionTime()
}

// describeWait returns what the owner waits for before it brings up the VIPs of a group with a
// before_active hook, or "" if it does not wait for a hook.
func (s *serviceStart) describeWait(now election.Instant) (nodestatus.Code, string) {
	owner := s.assignment().Owner
	phase := s.servicePhase()
	if !s.isOwner() {
		report := s.shared.Peer(owner).Groups[s.name]
		if report.Phase != election.PhaseWaiting || !s.shared.ReceivesFromAt(now, owner) {
			return "", ""
		}
		phase = report.Service
	} else if s.lifecycle.phase != preparing {
		return "", ""
	}
	switch phase {
	case election.ServiceStarting:
		return nodestatus.CodeOwnerStarting, fmt.Sprintf("the before_active hook on %s", s.shared.NodeName(owner))
	case election.ServiceStopping:
		return nodestatus.CodeOwnerStopping, fmt.Sprintf("the service to stop on %s", s.shared.NodeName(owner))
	case election.ServiceAwaitingStop:
		return nodestatus.CodeOtherStopping, "the service to stop on " + s.awaitedName()
	}
	return "", ""
}

// awaitedName returns the name of the node for which the owner waits, as far as this node knows.
func (s *serviceStart) awaitedName() string {
	if id := s.awaited; !id.IsZero() {
		return s.shared.NodeName(id)
	}
	if s.servicePhase().HasYetToStop() {
		return s.shared.Self.Name
	}
	for _, n := range s.shared.Nodes() {
		if s.shared.Peer(n.ID).Groups[s.name].Service.HasYetToStop() && s.shared.ReceivesFrom(n.ID) {
			return n.Name
		}
	}
	return "the previous owner"
}
