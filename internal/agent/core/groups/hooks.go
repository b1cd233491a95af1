package groups

import (
	"fmt"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/service"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A hookDriver connects a group to the state machine of its service, which runs the hooks. It
// records what was last reported about the group, to avoid duplicate notifications.
type hookDriver struct {
	*groupEnv
	service      *service.Machine
	serviceStart *serviceStart
	unowned      *unownedService
	ownerChecks  *ownerCheckSet

	state nodestatus.GroupState // the state in the last core.Transition; empty if there was none
	phase election.ServicePhase // the phase for which a renewal was last requested
	// The value of service.Machine.Finished for which a report to the leader was last scheduled.
	finished uint64
	residue  service.Residue // the value for which an update of the service record was last scheduled
	// Why the hooks must run again for the same state; zero if they need not.
	rerun service.Trigger
	// Why this host stopped serving the group; empty if it has resumed since.
	closeReason string

	// When a hook of the group last finished, when a before_active or active hook did, and when one did for
	// which mayCleanUp was true; zero if none has.
	endedAt, startEndedAt, cleanupEndedAt election.Instant
	awaitsBackup                          bool // the service may have run, and the backup hook has not finished since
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
		g.advanceService()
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

// advanceService runs the hook that the group's state calls for, and passes the state of the service
// on to everything that depends on it.
func (g *group) advanceService() {
	g.unowned.update()
	if !g.hooks.isSteadilyActive() {
		state, reason := g.hookState()
		g.hooks.notify(state, reason, g.assignmentReason())
	}
	g.WakeAt(g.service.Advance(g.mayStartService()))
	g.ownerChecks.sync()
	g.hooks.onServiceAdvanced()
}

// isSteadilyActive reports whether the group is served, and its service knows that and has nothing to
// rerun. This is the common case, in which notify would do nothing.
func (h *hookDriver) isSteadilyActive() bool {
	return h.lifecycle.phase == active && h.service.Target() == core.HookActive && h.rerun == 0
}

// setCloseReason records why this host has stopped serving the group, or with "" that it has resumed.
func (h *hookDriver) setCloseReason(reason string) { h.closeReason = reason }

// notify reports a change of the group's state, and queues the hook for a change or a rerun.
// startReason is the reason to give to a before_active hook.
func (h *hookDriver) notify(state nodestatus.GroupState, reason, startReason string) {
	rerun := h.rerun
	h.rerun = 0
	in := core.HookInput{Hook: core.Hook(state), Epoch: h.assignment().Epoch, Reason: reason, Addresses: h.def.Addresses}
	if state != h.state && state != "" {
		h.shared.Emit(core.Transition{
			Group:     h.name,
			To:        state,
			From:      h.state,
			Epoch:     in.Epoch,
			Reason:    reason,
			Addresses: in.Addresses,
		})
		h.state = state
	}
	if h.lifecycle.isOpen() && h.lifecycle.phase != active && h.serviceStart.mayBegin {
		in.Hook = core.HookBeforeActive
		in.Reason = startReason
	}
	switch target := h.service.Target(); {
	case in.Hook == "", h.unowned.isRunning():
	case h.shared.Stopping && in.Hook.IsStop() && target.IsStop(): // the daemon exits when its hooks are done
	case in.Hook != target:
		h.service.Enter(in)
	case rerun != 0 && !h.shared.Stopping:
		h.service.Rerun(in, rerun)
		if rerun == service.Requested {
			h.ownerChecks.stop()
		}
	}
}

// mayStartService reports whether a start hook may begin at this instant.
func (g *group) mayStartService() bool {
	return g.lifecycle.isOpen() && g.shared.Now < g.lifecycle.deadline && g.isOwner()
}

// onServiceAdvanced schedules the renewal, the service record and the report that a change of the
// service calls for.
func (h *hookDriver) onServiceAdvanced() {
	if phase := h.serviceStart.servicePhase(); phase != h.phase {
		h.phase = phase
		h.shared.RenewSoon()
	}
	if residue := h.service.Residue(); residue != h.residue {
		h.residue = residue
		h.groups.record.due = true
	}
	if finished := h.service.Finished(); finished != h.finished {
		h.finished = finished
		h.awaitsBackup = h.awaitsBackup && !h.service.HasFinished(core.HookBackup)
		h.groups.history.OnHookFinished()
		if h.lifecycle.phase == preparing { // the before_active hook may have been removed
			h.MarkDirty()
		}
	}
}

// onHookFinished handles the result of a hook program.
func (gs *Groups) onHookFinished(ev core.HookFinished) {
	g := gs.table.byName[ev.Group]
	if g != nil {
		g.hooks.recordEnd()
	}
	if m := gs.leftovers.services[ev.Group]; m != nil {
		m.OnFinished(ev)
		gs.record.due = true
		gs.AnyGroupAdvanced = true
	}
	if g != nil {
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
	u := g.eligibility.ineligibleReason()
	health := g.health.status()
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
	case g.hooks.state == "" && starting && (g.service.Target() == "" || g.lifecycle.isOpen()):
		return "", "" // the process has only just started
	case g.lifecycle.deleted:
		return nodestatus.GroupBackup, nodestatus.ReasonDeleted
	case g.conflict.ongoing:
		return nodestatus.GroupFault, election.UnfitConflict.String()
	case u != 0 && u != election.UnfitReleasedByOperator:
		return nodestatus.GroupFault, u.String()
	case g.vrrp.Err != "":
		return nodestatus.GroupFault, nodestatus.ReasonNoRouter
	case g.backoff.blocksStart():
		return nodestatus.GroupFault, fsm.ReasonStartFailed.String()
	case len(health.faults) > 0: // a node in another role is an ordinary backup
		return nodestatus.GroupFault, election.UnfitCheckFailed.String()
	case g.hooks.closeReason != "":
		return nodestatus.GroupBackup, g.hooks.closeReason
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
		if !g.hooks.isQuiet() {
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

// isQuiet reports whether no hook or notification of the group is running, queued or postponed.
func (h *hookDriver) isQuiet() bool { return h.service.IsQuiet() && !h.unowned.isRunning() }

// recordEnd notes that a hook has finished. It must be called before the service learns the result.
func (h *hookDriver) recordEnd() {
	h.endedAt = h.shared.Now
	if h.isStarting() {
		h.startEndedAt = h.shared.Now
	}
	if h.mayCleanUp() {
		h.cleanupEndedAt = h.shared.Now
		h.awaitsBackup = true
	}
}

// mayCleanUp reports whether the group's hooks may have anything to undo on this host. A fault hook often only
// notifies, and leaves that to the next backup hook.
func (h *hookDriver) mayCleanUp() bool { return h.awaitsBackup || h.service.Residue().NeedsStop() }

// isStarting reports whether a before_active or active hook is running or queued, be it a notification.
func (h *hookDriver) isStarting() bool {
	return h.service.Pending().IsStart() || h.service.Target().IsStart() && !h.service.IsQuiet()
}

// RerunHooks handles an operator's request to run a group's hook again. If the service has failed, it
// starts the service without waiting for the backoff, and returns the start hook that will run.
// Otherwise it repeats the hook of the group's current state and restarts the owner-only health checks.
// It takes effect in the next step.
func (gs *Groups) RerunHooks(name string) (core.Hook, error) {
	g := gs.table.byName[name]
	if g == nil || g.lifecycle.deleted {
		return "", fsm.UnknownGroup(gs.shared.State.Document, name)
	}
	if err := g.hooks.checkIdle(); err != nil {
		return "", err
	}
	if _, hasFailed := g.nextAttemptAt(); hasFailed {
		g.retryNow()
		return startHook(g.service), nil
	}
	node := gs.shared.Self.Name
	switch {
	case g.lifecycle.isOpen() && g.lifecycle.phase != active:
		return "", fmt.Errorf("group %s is still starting on %s; run `quorate status` to see what it waits for", name, node)
	case !g.hooks.hasAnythingToRerun():
		return "", fmt.Errorf("group %s has no %s hook, so there is nothing to run on %s", name, g.service.Target(), node)
	}
	g.hooks.requestRerun(service.Requested)
	return "", nil
}

// checkIdle returns an error if this node cannot begin a hook of the group now.
func (h *hookDriver) checkIdle() error {
	node := h.shared.Self.Name
	switch {
	case h.shared.Self.Role == fsm.Witness:
		return fmt.Errorf("node %s is a witness and runs no hooks", node)
	case h.shared.Stopping:
		return fmt.Errorf("node %s is stopping", node)
	case h.service.Target() == "":
		return fmt.Errorf("node %s has just started, and is about to run the hooks of group %s", node, h.name)
	case !h.service.IsIdle():
		return fmt.Errorf("the %s hook of group %s has not finished on %s; retry when it has",
			h.service.Pending(), h.name, node)
	}
	return nil
}

// hasAnythingToRerun reports whether a rerun would run a program, restart a health check or clear a
// failure.
func (h *hookDriver) hasAnythingToRerun() bool {
	hasOwnerChecks := h.ownerChecks.running && len(h.ownerOnlyChecks()) > 0
	hasProgram := h.service.Has(h.service.Target()) || h.service.HasNotification(h.service.Target())
	return hasOwnerChecks || hasProgram || h.service.Failure().Hook != ""
}

// requestRerun makes the hook of the group's current state run again, if its settings allow that.
// Of several triggers in one step the greatest counts, because it is allowed if any of them is.
func (h *hookDriver) requestRerun(trigger service.Trigger) {
	h.rerun = max(h.rerun, trigger)
	h.MarkDirty()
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
			g.hooks.requestRerun(service.QuorumRegained)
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
	p := gs.shared.Peers[from]
	if p == nil || p.Health.Stopping || gs.shared.IsReachableFromHere(gs.shared.Now, from) {
		return
	}
	gs.reannounce("")
	if gs.shared.IsWitness(from) {
		return
	}
	for _, g := range gs.table.all() {
		if g.lifecycle.phase == active {
			g.hooks.requestRerun(service.PeerReturned)
		}
	}
}

// startHook returns the first hook that a start of the service runs, or "" if there is none.
func startHook(m *service.Machine) core.Hook {
	hook, _ := slicesx.Find([]core.Hook{core.HookBeforeActive, core.HookActive}, m.Has)
	return hook
}
