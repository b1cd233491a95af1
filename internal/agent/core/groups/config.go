package groups

import "github.com/quorate/quorate/fsm"

// MarkAllGroupsDirty schedules every group's state machine to run before the processing of the
// current event ends.
func (h *Groups) MarkAllGroupsDirty() {
	for _, g := range h.table.all() {
		g.MarkDirty()
	}
}

// OnConfigChanged applies a new cluster configuration: it creates new groups, updates existing ones
// and marks removed ones as deleted.
func (h *Groups) OnConfigChanged() {
	configured := h.shared.GroupNames()
	for name, g := range h.table.byName {
		g.lifecycle.deleted = !configured[name]
		g.MarkDirty()
	}
	for _, def := range h.shared.State.Document.Groups {
		g := h.table.byName[def.Name]
		switch {
		case g == nil:
			g = h.newGroup(def)
			h.table.add(g)
			g.resolveLinks()
		case !fsm.SameVIPConfig(*g.def, def):
			g.changeAddresses(def)
		default:
			g.updateDefinition(def)
		}
	}
	h.table.byAddr = nil
	h.healthChecks.setDefinitions(h.shared.State.Document.Checks)
	h.updateRouters()
}

// OnAssignmentsApplied starts removing what the daemon's previous run left on the host, if that is
// due. It also updates each group's owner and epoch (assignment version) from the replicated state.
func (h *Groups) OnAssignmentsApplied() {
	h.PreviousRun.Start()
	for _, g := range h.table.all() {
		g.applyAssignment()
	}
}
