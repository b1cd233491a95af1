package groups

import "github.com/quorate/quorate/fsm"

// TouchAll makes the step look at every group before it ends.
func (h *Groups) TouchAll() {
	for _, g := range h.all() {
		g.Touch()
	}
}

// DocumentChanged takes over the groups of a new document.
func (h *Groups) DocumentChanged() {
	there := h.GroupNames()
	for name, g := range h.byName {
		g.gone = !there[name]
		g.Touch()
	}
	for _, def := range h.State.Document.Groups {
		g := h.byName[def.Name]
		switch {
		case g == nil:
			g = h.newGroup(def)
			h.roster.add(g)
			g.resolve()
		case !fsm.SameReach(*g.def, def):
			g.changeReach(def)
		default:
			g.redefine(def)
		}
	}
	h.roster.sharers = nil
	h.checks.replace(h.State.Document.Checks)
	h.adaptRouters()
}

// Owned starts to remove what an earlier process left, if that is due, and takes the owners and epochs from the applied state.
func (h *Groups) Owned() {
	h.Past.Begin()
	for _, g := range h.all() {
		g.owned()
	}
}
