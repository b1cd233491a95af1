package groups

import (
	"fmt"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/nodestatus"
)

// This file connects each group to the state machine of its service, which runs the hooks.

// A notifiedState records what was last reported about a group, to avoid duplicate notifications.
type notifiedState struct {
	state nodestatus.GroupState // the state in the last core.Transition; empty if there was none
	phase election.ServicePhase // the phase for which a renewal was last requested
	// The value of service.Machine.Finished for which a report to the leader was last scheduled.
	finished uint64
	residue  service.Residue // the value for which an update of the service record was last scheduled
	// Why the hooks must run again for the same state; zero if they need not.
	rerun service.Trigger
	// Why this host stopped serving the group; empty if it has resumed since.
	closeReason string
}

// AdvanceServices passes the state of each group that has advanced to its service, and runs the
// hooks that are due. It is called last in a step, so that no other effect waits for a hook, and so
// that no hook begins for a state that the same step has ended.
func (gs *Groups) AdvanceServices() {
	if !gs.AnyGroupAdvanced {
		return
	}
	gs.AnyGroupAdvanced = false
	if gs.shared.Self.Role == fsm.Witness { // a witness never holds a group
		return
	}
	gs.table.forEachMatching(wasAdvanced, func(g *group) {
		g.lifecycle.advanced = false
		g.lifecycle.invalidateChunk()
		g.notifyState()
		g.WakeAt(g.service.Advance(g.mayStartService()))
		g.onServiceAdvanced()
		g.lifecycle.routine = g.isRoutine()
	})
	gs.advanceLeftovers()
	for _, name := range gs.hookSlots.TakeWaiting() {
		if g := gs.table.byName[name]; g != nil {
			g.MarkDirty()
		}
	}
	gs.saveServiceRecord()
}

// notifyState reports a change of the group's state, and queues the hook for a change or a rerun.
func (g *group) notifyState() {
	rerun := g.notified.rerun
	g.notified.rerun = 0
	g.updateUnownedService()
	if g.lifecycle.phase == active && g.service.Target() == core.HookActive && rerun == 0 { // the common case
		return
	}
	state, reason := g.hookState()
	in := core.HookInput{Hook: core.Hook(state), Epoch: g.assignment().Epoch, Reason: reason, Addresses: g.def.Addresses}
	if state != g.notified.state && state != "" {
		g.shared.Emit(core.Transition{
			Group:     g.name,
			To:        state,
			From:      g.notified.state,
			Epoch:     in.Epoch,
			Reason:    reason,
			Addresses: in.Addresses,
		})
		g.notified.state = state
	}
	if g.lifecycle.isOpen() && g.lifecycle.phase != active && g.preparation.mayBegin {
		in.Hook = core.HookBeforeActive
		in.Reason = g.assignmentReason()
	}
	switch target := g.service.Target(); {
	case in.Hook == "", g.unowned.isRunning():
	case g.shared.Stopping && in.Hook.IsStop() && target.IsStop(): // the daemon exits when its hooks are done
	case in.Hook != target:
		g.service.Enter(in)
	case rerun != 0 && !g.shared.Stopping:
		g.service.Rerun(in, rerun)
		if rerun == service.Requested {
			g.stopOwnerChecks()
		}
	}
}

// mayStartService reports whether a start hook may begin at this instant.
func (g *group) mayStartService() bool {
	return g.lifecycle.isOpen() && g.shared.Now < g.lifecycle.deadline && g.isOwner()
}

// onServiceAdvanced passes the state of the service on to everything that depends on it.
func (g *group) onServiceAdvanced() {
	g.syncOwnerChecks()
	if phase := g.servicePhase(); phase != g.notified.phase {
		g.notified.phase = phase
		g.shared.RenewSoon()
	}
	if residue := g.service.Residue(); residue != g.notified.residue {
		g.notified.residue = residue
		g.groups.record.due = true
	}
	if finished := g.service.Finished(); finished != g.notified.finished {
		g.notified.finished = finished
		g.groups.history.OnHookFinished()
		if g.lifecycle.phase == preparing { // the before_active hook may have been removed
			g.MarkDirty()
		}
	}
}

// onHookFinished handles the result of a hook program.
func (gs *Groups) onHookFinished(ev core.HookFinished) {
	if m := gs.leftovers.services[ev.Group]; m != nil {
		m.OnFinished(ev)
		gs.record.due = true
		gs.AnyGroupAdvanced = true
	}
	if g := gs.table.byName[ev.Group]; g != nil {
		before := g.service.Failure()
		g.service.OnFinished(ev) // ignores a result that the shared leftover service has handled
		if failure := g.service.Failure(); failure != before && failure.Hook.IsStop() {
			gs.reportStopFailure(g)
		}
		g.MarkDirty()
	}
}

// hookState returns the group's state as reported to hooks, and the reason for it. The state is
// empty while it is not yet known.
func (g *group) hookState() (state nodestatus.GroupState, reason string) {
	u := g.ineligibleReason()
	health := g.healthStatus()
	resolving := !g.resolved.known && g.resolved.err == ""
	adopting := g.installed.inherited && g.lifecycle.isOpen()
	// The first results of the health checks decide between backup and fault. With a before_active
	// hook the stop hook cannot wait for them, because the next start on any node waits for it.
	awaitsChecks := len(health.pending) > 0 && !g.hasBeforeActive()
	starting := resolving || adopting || awaitsChecks
	switch {
	case g.lifecycle.phase == active:
		return nodestatus.GroupActive, g.assignmentReason()
	case !g.groups.PreviousRun.Done: // only a leftover service runs a hook this early
		return "", ""
	case g.notified.state == "" && starting && (g.service.Target() == "" || g.lifecycle.isOpen()):
		return "", "" // the process has only just started
	case g.lifecycle.deleted:
		return nodestatus.GroupBackup, nodestatus.ReasonDeleted
	case g.conflict.ongoing:
		return nodestatus.GroupFault, election.UnfitConflict.String()
	case u != 0 && u != election.UnfitReleasedByOperator:
		return nodestatus.GroupFault, u.String()
	case g.vrrp.Err != "":
		return nodestatus.GroupFault, nodestatus.ReasonNoRouter
	case g.isBackingOffFromStart():
		return nodestatus.GroupFault, fsm.ReasonStartFailed.String()
	case len(health.faults) > 0: // a node in another role is an ordinary backup
		return nodestatus.GroupFault, election.UnfitCheckFailed.String()
	case g.notified.closeReason != "":
		return nodestatus.GroupBackup, g.notified.closeReason
	}
	return nodestatus.GroupBackup, g.assignmentReason()
}

// assignmentReason returns why the group is on its current owner, or "" if it has never had one.
func (g *group) assignmentReason() string {
	a := g.assignment()
	switch {
	case g.vrrp.Cause != 0:
		return g.vrrp.Cause.String()
	case a.Epoch == 0:
		return ""
	}
	return a.Reason.String()
}

// AllHooksFinished reports whether no hook is running or queued on this node.
func (gs *Groups) AllHooksFinished() bool {
	for _, g := range gs.table.all() {
		if !g.isServiceIdle() {
			return false
		}
	}
	for _, m := range gs.leftovers.services {
		if !m.IsQuiet() {
			return false
		}
	}
	return true
}

// isServiceIdle reports whether no hook or notification of the group is running, queued or postponed.
func (g *group) isServiceIdle() bool { return g.service.IsQuiet() && !g.unowned.isRunning() }

// RerunHooks handles an operator's request to run a group's hook again. If the service has failed, it
// starts the service without waiting for the backoff, and returns the start hook that will run.
// Otherwise it repeats the hook of the group's current state and restarts the owner-only health checks.
// It takes effect in the next step.
func (gs *Groups) RerunHooks(name string) (startHook core.Hook, _ error) {
	g := gs.table.byName[name]
	if g == nil || g.lifecycle.deleted {
		return "", fsm.UnknownGroup(gs.shared.State.Document, name)
	}
	if err := g.checkHooksAreIdle(); err != nil {
		return "", err
	}
	if _, hasFailed := g.nextAttemptAt(); hasFailed {
		g.retryNow()
		return g.startHook(), nil
	}
	node := gs.shared.Self.Name
	switch {
	case g.lifecycle.isOpen() && g.lifecycle.phase != active:
		return "", fmt.Errorf("group %s is still starting on %s; run `quorate status` to see what it waits for", name, node)
	case !g.hasAnythingToRerun():
		return "", fmt.Errorf("group %s has no %s hook, so there is nothing to run on %s", name, g.service.Target(), node)
	}
	g.requestRerun(service.Requested)
	return "", nil
}

// checkHooksAreIdle returns an error if this node cannot begin a hook of the group now.
func (g *group) checkHooksAreIdle() error {
	node := g.shared.Self.Name
	switch {
	case g.shared.Self.Role == fsm.Witness:
		return fmt.Errorf("node %s is a witness and runs no hooks", node)
	case g.shared.Stopping:
		return fmt.Errorf("node %s is stopping", node)
	case g.service.Target() == "":
		return fmt.Errorf("node %s has just started, and is about to run the hooks of group %s", node, g.name)
	case !g.service.IsIdle():
		return fmt.Errorf("the %s hook of group %s has not finished on %s; retry when it has",
			g.service.Pending(), g.name, node)
	}
	return nil
}

// hasAnythingToRerun reports whether a rerun would run a program, restart a health check or clear a
// failure.
func (g *group) hasAnythingToRerun() bool {
	hasOwnerChecks := g.ownerChecks.running && len(g.ownerOnlyChecks()) > 0
	hasProgram := g.service.Has(g.service.Target()) || g.service.HasNotification(g.service.Target())
	return hasOwnerChecks || hasProgram || g.service.Failure().Hook != ""
}

// requestRerun makes the hook of the group's current state run again, if its settings allow that.
// Of several triggers in one step the greatest counts, because it is allowed if any of them is.
func (g *group) requestRerun(trigger service.Trigger) {
	g.notified.rerun = max(g.notified.rerun, trigger)
	g.MarkDirty()
}

// A quorumTracker records whether this node has ever reached a majority of the voters, and whether
// it has currently lost that majority.
type quorumTracker struct{ everReached, lost bool }

// WatchQuorum reruns the hooks of all groups and repeats the announcements when this node regains
// a quorum.
func (gs *Groups) WatchQuorum() {
	reachable := gs.shared.HasQuorum()
	if reachable && gs.quorum.lost {
		for _, g := range gs.table.all() {
			g.requestRerun(service.QuorumRegained)
		}
		gs.reannounce("")
	}
	gs.quorum = quorumTracker{
		everReached: gs.quorum.everReached || reachable,
		lost:        gs.quorum.everReached && !reachable,
	}
}

// OnPeerReturned is called on a message from a peer. If the peer was unreachable for a lease and
// had not announced a shutdown, it may have held this node's groups in the meantime. The
// announcements are then repeated, and so are the active hooks that ask for it.
func (gs *Groups) OnPeerReturned(from fsm.InstanceID) {
	if p := gs.shared.Peers[from]; p == nil || p.Health.Stopping || !gs.shared.IsUnreachable(gs.shared.Now, from) {
		return
	}
	gs.reannounce("")
	if gs.shared.IsWitness(from) {
		return
	}
	for _, g := range gs.table.all() {
		if g.lifecycle.phase == active {
			g.requestRerun(service.PeerReturned)
		}
	}
}
