package groups

import "github.com/quorate/quorate/fsm"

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
	gs.forgetRemovedChecks()
	gs.updateRouters()
}

// OnAssignmentsApplied starts removing what the daemon's previous run left on the host, if that is
// due. It also updates each group's owner and epoch from the replicated state.
func (gs *Groups) OnAssignmentsApplied() {
	gs.PreviousRun.Start()
	for _, g := range gs.table.all() {
		g.applyAssignment()
	}
	gs.updateVerifications()
}
