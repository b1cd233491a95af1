package groups

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// MarkAllGroupsDirty schedules every group's state machine to run before the processing of the
// current event ends.
func (gs *Groups) MarkAllGroupsDirty() {
	for _, g := range gs.table.all() {
		g.MarkDirty()
	}
}

// OnConfigChanged applies a new cluster configuration: it creates new groups, updates existing ones
// and marks removed ones as deleted.
func (gs *Groups) OnConfigChanged() {
	configured := gs.shared.GroupNames()
	for name, g := range gs.table.byName {
		g.lifecycle.deleted = !configured[name]
		g.MarkDirty()
	}
	for _, def := range gs.shared.State.Document.Groups {
		g := gs.table.byName[def.Name]
		switch {
		case g == nil:
			g = gs.newGroup(def)
			gs.table.add(g)
			gs.setRemovedGroupStopError(def.Name, nil)
			g.resolved.request()
		case !fsm.SameVIPConfig(*g.def, def):
			g.changeAddresses(def)
		default:
			g.updateDefinition(def)
		}
	}
	for _, g := range gs.table.all() { // a deleted group keeps its own hooks until they have run
		g.configureService()
	}
	gs.updateCompanions()
	gs.updateTogether()
	gs.table.byAddr = nil
	gs.healthChecks.setDefinitions(gs.shared.State.Document.Checks)
	gs.healthChecks.indexUsers(gs.table.all())
	gs.comparison.onConfigChanged()
	gs.updateRouters()
}

// OnAssignmentsApplied starts removing what the daemon's previous run left on the host, if that is
// due. It also updates each group's owner and epoch from the replicated state.
func (gs *Groups) OnAssignmentsApplied() {
	gs.PreviousRun.Start()
	for _, g := range gs.table.all() {
		g.applyAssignment()
	}
	gs.comparison.updateVerifications()
}

// changeAddresses applies a group definition with different addresses or interfaces. If possible,
// the remaining addresses are served throughout. Otherwise this node stops serving the whole group,
// and probes the new addresses for conflicts before it resumes.
func (g *group) changeAddresses(def fsm.Group) {
	stay, removed := core.PartitionAddrs(g.installed.bound, def)
	settingsChanged := len(slicesx.Difference(stay, g.installed.bound)) > 0
	if g.change.isPossible(def, removed) {
		g.change.begin(def, stay, removed)
	} else {
		g.closeGroup(fsm.ReasonConfigChanged.String())
		g.conflict.requireProbe()
		g.vacancy.reset()
		g.vrrp.discardRouters()
		// The running conflict probe checks the group's old addresses, not the new ones.
		if g.lifecycle.phase == probing {
			g.lifecycle.setPhase(waiting)
		}
	}
	g.resolved.invalidate()
	g.resolved.beforeRedefinition(&def)
	*g.def = def
	if g.lifecycle.isOpen() {
		routesChanged := g.installed.syncRoutesAndRules(g.installed.bound)
		if routesChanged || settingsChanged {
			g.installed.refresh()
		}
	}
	g.resolved.request()
}

// updateDefinition applies a definition that leaves the addresses and interfaces unchanged. It
// updates the routes and rules, and the virtual routers if their settings differ.
func (g *group) updateDefinition(def fsm.Group) {
	same := core.SameVRRP(g.def.VRRP, def.VRRP) && g.def.Preempt == def.Preempt &&
		slices.Equal(g.def.VRRPAddrs(), def.VRRPAddrs())
	g.resolved.beforeRedefinition(&def)
	*g.def = def
	if g.lifecycle.isOpen() {
		if changed := g.installed.syncRoutesAndRules(g.change.servedAddrs()); changed {
			g.installed.refresh()
		}
	}
	if same {
		return
	}
	if g.resolved.known {
		g.routerView().Configure(g.resolved.vrrpSettings(), g.resolved.addrs)
	}
	g.resolved.request()
}

// advanceAddressChange completes the removal of addresses that have left an active group. It probes
// and then installs those that were added, with the same deadline as the others.
func (g *group) advanceAddressChange() {
	g.change.advanceLeaving()
	at, ok := g.change.joinAt()
	if !ok {
		return
	}
	if g.shared.Now < at {
		g.WakeAt(at)
		return
	}
	if !g.change.isJoinLeased() || g.isAddressInUse() {
		return
	}
	if g.change.needsProbe() {
		g.change.startProbe()
		return
	}
	addrs, gen := g.change.beginJoin()
	g.writeFenceThenInstall(addrs, gen)
}

// onJoinResult handles the result of installing addresses that were added to a group while this
// node serves it. If the kernel rejected one of them, the node stops serving the whole group, as
// after a failed initial installation.
func (g *group) onJoinResult(ev core.EnsureResult) {
	g.MarkDirty()
	if ev.Err != nil {
		g.onInstallError(ev.Err)
		return
	}
	g.change.onJoined()
}

// remove forgets a deleted group that has nothing left to do on this host.
func (gs *Groups) remove(g *group) {
	gs.table.remove(g)
	gs.history.RemoveGroup(g.name)
	gs.record.due = true
	gs.shared.Emit(core.UnwatchAdverts{Group: *g.def})
}

// applyAssignment reads from the replicated state the group's epoch, its previous owner, and the
// addresses that another node might still serve.
func (g *group) applyAssignment() {
	if changed := g.lease.updateHeldElsewhere(); changed {
		g.MarkDirty()
	}
	a := g.assignment()
	if changed := g.lease.updateEpoch(a.Epoch); !changed {
		return
	}
	g.MarkDirty()
	if g.def.KeepFor > 0 {
		g.relay.updatePreviousOwners()
	}
	g.resetLingeringConnections()
	isReplayed := a.Epoch <= g.shared.LogAtStart.LastCommand
	g.returnRequest.onAssigned(isReplayed)
	if a.Owner == g.shared.Self.ID && a.Reason == fsm.ReasonMove && !isReplayed {
		g.forgetAddressLosses()
	}
	// Before it runs a before_active hook, the new owner waits for a report that reflects the move.
	if g.needsLease() && a.Owner == g.shared.Self.ID || g.hasBeforeActive() {
		g.shared.RenewSoon()
	}
}
