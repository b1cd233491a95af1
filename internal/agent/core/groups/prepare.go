package groups

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
	"github.com/quorate/quorate/internal/nodestatus"
)

// This file has the preparing phase of a group with a before_active hook. The node has the lease,
// but installs nothing. It waits until the service has stopped on the other nodes, and then for the
// hook. If the group is closed for any reason, the stop hook runs and the next attempt starts over.
//
// The fence has the lease deadline throughout, because it would otherwise drop the VRRP adverts that
// keep external routers from taking the VIPs.

// A preparation tracks a group from the start of the preparing phase until the group is closed.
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

func (g *group) hasBeforeActive() bool { return g.shared.State.Document.HasBeforeActive(g.def) }

// beginPreparing enters the preparing phase. The group's lease deadline must be set.
func (g *group) beginPreparing() {
	g.lifecycle.setPhase(preparing)
	g.preparation = preparation{since: g.shared.Now, recentOwners: g.shared.State.RecentOwners(g.name)}
	g.preparation.isRetry = g.isStartUnproven() && g.shared.State.IsDownSince(g.name, g.backoff.Last.Epoch)
	g.markInstalling(g.resolved.addrs)
	g.writeDeadline(g.installed.bound)
	g.holdOffExternalRouters()
	g.MarkDirty()
}

// advancePreparing installs the group once its before_active hook has succeeded.
func (g *group) advancePreparing() {
	g.holdOffExternalRouters()
	if !g.preparation.mayBegin && !g.shared.Stopping {
		g.awaitStopElsewhere()
	}
	if !g.isPrepared() {
		return
	}
	if failure := g.service.Failure(); failure.Hook != "" {
		g.onStartFailed(failure.Err)
		return
	}
	g.onStartSucceeded()
	g.preparation.succeededAt = g.shared.Now
	g.history.OnPrepared()
	g.lifecycle.setPhase(binding)
	g.install()
}

// holdOffExternalRouters sends the adverts that keep an external VRRP backup from taking the VIPs
// while this node prepares. It sends none if that would only prolong an outage: if an external router
// already serves the VIPs, or in a retry, because slow hooks that fail on one node after another
// would otherwise hold the router off forever.
func (g *group) holdOffExternalRouters() {
	externalUntil := g.vrrp.ExternalActiveUntil()
	g.wakeIfFuture(externalUntil)
	if g.shared.Now >= externalUntil && !g.preparation.isRetry {
		g.announce(announce.OnPreparing)
	}
}

// isPrepared reports whether the before_active hook has finished under the current lease.
//
//quorate:rule await-before-active
func (g *group) isPrepared() bool {
	return g.preparation.mayBegin && g.service.HasFinished(core.HookBeforeActive)
}

// awaitStopElsewhere allows the before_active hook to begin once no other node has to be waited for.
func (g *group) awaitStopElsewhere() {
	p := &g.preparation
	outcome := fsm.StopOutcome(0)
	for _, n := range g.shared.Nodes() {
		if n.ID == g.shared.Self.ID || n.Role != fsm.Member {
			continue
		}
		ended, ok := g.stopOutcomeOn(n.ID, slices.Contains(p.recentOwners, n.ID))
		if !ok {
			g.setAwaited(n.ID)
			return
		}
		outcome = max(outcome, ended)
	}
	if slices.ContainsFunc(p.recentOwners, g.shared.IsRemoved) {
		outcome = max(outcome, fsm.StopNodeLost)
	}
	if outcome > fsm.StopSucceeded {
		g.LogForGroup(core.Warn, "starting the service although it may still run on the previous owner",
			"reason", outcome.String())
	}
	g.setAwaited(fsm.InstanceID{})
	p.mayBegin = true
	g.history.OnStoppedElsewhere(outcome)
}

// stopOutcomeOn reports whether the wait for another member is over. If the member owned the group
// recently, the outcome is the reason the wait ended. Otherwise the outcome is zero, and this node
// waits only while the member reports that its service has yet to stop, as it does after a restart.
//
//quorate:rule await-stop-elsewhere
func (g *group) stopOutcomeOn(id fsm.InstanceID, ownedRecently bool) (_ fsm.StopOutcome, ok bool) {
	peer := g.shared.Peer(id)
	report := peer.Groups[g.name]
	waited := g.shared.Since(g.preparation.since)
	silence := g.shared.Detector.SilenceTimeout(id)
	// A report that the service has stopped is final if the peer can no longer start it. That is so
	// if the peer knew of this assignment, or sent the report while this node had the lease.
	isFinal := peer.Applied >= g.lifecycle.epoch || peer.ReportedAt >= g.preparation.since.Add(2*silence)
	stopped := isFinal && !report.Service.HasYetToStop()
	_, lost := g.shared.Detector.Lost(g.shared.Now, id, g.shared.VoterLog.Last)
	lost = lost && g.shared.CanDetectFailures(g.shared.Now)
	switch {
	case !lost && report.Service.HasYetToStop() && g.shared.Since(report.ReceivedAt) < 2*silence:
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
	return fsm.StopUnconfirmed, waited >= g.maxStopTime()+2*silence
}

// maxStopTime returns how long a node can need to stop the service. A start hook that is running
// must finish first.
func (g *group) maxStopTime() time.Duration {
	start := max(g.service.Timeout(core.HookBeforeActive), g.service.Timeout(core.HookActive))
	return start + max(g.service.Timeout(core.HookBackup), g.service.Timeout(core.HookFault))
}

// setAwaited records the node that the group waits for. The zero ID clears the record.
func (g *group) setAwaited(id fsm.InstanceID) {
	g.preparation.awaited = id
	if id.IsZero() {
		delete(g.groups.awaitingStop, g.name)
	} else {
		g.groups.awaitingStop[g.name] = g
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

// endPreparation forgets the preparation of a group that is being closed.
func (g *group) endPreparation() {
	g.setAwaited(fsm.InstanceID{})
	g.preparation = preparation{}
}

// servicePhase returns the state of the service for lease renewals. It is zero unless the group has
// a before_active hook, for which other nodes wait.
func (g *group) servicePhase() election.ServicePhase {
	if !g.hasBeforeActive() || g.shared.Self.Role == fsm.Witness {
		return election.ServiceStopped
	}
	phase := g.service.Phase()
	switch {
	case g.service.Target() == "" && !g.lifecycle.isOpen() && g.shared.Since(g.createdAt) > g.maxStopTime():
		// The daemon has not run its first hook, and there is no limit on when it will.
		return election.ServiceUnknown
	case g.lifecycle.phase != preparing || phase.HasYetToStop():
		return phase
	case g.preparation.mayBegin: // the hook waits for a free slot
		return election.ServiceStarting
	}
	return election.ServiceAwaitingStop
}

// mayFailFromStart reports whether a health check may be failing only because the before_active hook
// has restarted the service, and the health check has not had the time to notice the recovery.
func (g *group) mayFailFromStart(def *fsm.Check) bool {
	succeededAt := g.preparation.succeededAt
	return g.lifecycle.phase == preparing || succeededAt != 0 && g.shared.Since(succeededAt) < def.DetectionTime()
}

// describeStartWait returns what the owner waits for before it brings up the VIPs of a group with a
// before_active hook, or "" if it does not wait for a hook.
func (g *group) describeStartWait(now election.Instant) (nodestatus.Code, string) {
	owner := g.assignment().Owner
	phase := g.servicePhase()
	if !g.isOwner() {
		report := g.shared.Peer(owner).Groups[g.name]
		if report.Phase != election.PhaseWaiting || g.shared.Detector.Unreachable(now, owner) {
			return "", ""
		}
		phase = report.Service
	} else if g.lifecycle.phase != preparing {
		return "", ""
	}
	switch phase {
	case election.ServiceStarting:
		return nodestatus.CodeOwnerStarting, fmt.Sprintf("the before_active hook on %s", g.shared.NodeName(owner))
	case election.ServiceStopping:
		return nodestatus.CodeOwnerStopping, fmt.Sprintf("the service to stop on %s", g.shared.NodeName(owner))
	case election.ServiceAwaitingStop:
		return nodestatus.CodeOtherStopping, "the service to stop on " + g.awaitedName()
	}
	return "", ""
}

// awaitedName returns the name of the node for which the owner waits, as far as this node knows.
func (g *group) awaitedName() string {
	if id := g.preparation.awaited; !id.IsZero() {
		return g.shared.NodeName(id)
	}
	if g.servicePhase().HasYetToStop() {
		return g.shared.Self.Name
	}
	for _, n := range g.shared.Nodes() {
		if g.shared.Peer(n.ID).Groups[g.name].Service.HasYetToStop() && g.shared.ReceivesFrom(n.ID) {
			return n.Name
		}
	}
	return "the previous owner"
}
