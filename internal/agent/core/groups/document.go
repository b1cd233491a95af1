package groups

import "github.com/quorate/quorate/fsm"

// TouchAll makes the step look at every group before it ends.
func (h *Groups) MarkAllGroupsDirty() {
	for _, g := range h.all() {
		g.MarkDirty()
	}
}

// DocumentChanged takes over the groups of a new document.
func (h *Groups) OnConfigChanged() {
	configured := h.GroupNames()
	for name, g := range h.byName {
		g.deleted = !configured[name]
		g.MarkDirty()
	}
	for _, def := range h.State.Document.Groups {
		g := h.byName[def.Name]
		switch {
		case g == nil:
			g = h.newGroup(def)
			h.groupTable.add(g)
			g.resolveLinks()
		case !fsm.SameReach(*g.def, def):
			g.changeAddresses(def)
		default:
			g.updateDefinition(def)
		}
	}
	h.groupTable.byAddr = nil
	h.healthChecks.setDefinitions(h.State.Document.Checks)
	h.updateRouters()
}

// Owned starts to remove what an earlier process left, if that is due, and takes the owners and epochs from the applied state.
func (h *Groups) OnAssignmentsApplied() {
	h.PreviousRun.Start()
	for _, g := range h.all() {
		g.applyAssignment()
	}
}
