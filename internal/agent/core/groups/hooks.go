package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Transitions tells the hooks where each group stands now, if they were told something else before. It comes after everything
// else in a step, because nothing waits for a hook.
func (h *Groups) Transitions() {
	if !h.Advanced {
		return
	}
	h.Advanced = false
	if h.Self.Role == fsm.Witness { // a witness never has a group
		return
	}
	h.each(news, func(g *group) {
		g.news = false
		g.changed()
		if g.phase == active && g.people.stood == core.GroupActive && !g.people.again { // nearly always
			return
		}
		to, why := g.stands()
		if to == "" || to == g.people.stood && !g.people.again {
			return
		}
		epoch := g.assigned().Epoch
		h.Do(core.Transition{Group: g.name, To: to, From: g.people.stood, Epoch: epoch, Reason: why, Addresses: g.def.Addresses})
		g.people.stood, g.people.again = to, false
	})
}

// stands returns the state of the group and the reason for it. The state is empty if it is not known yet.
func (g *situation) stands() (stood core.GroupState, why string) {
	u, k := g.unfit(), g.condition()
	switch {
	case g.phase == active:
		return core.GroupActive, g.why()
	case g.people.stood == "" && (!g.groups.Past.Swept || !g.resolved.known && g.resolved.err == "" || len(k.pending) > 0):
		return "", "" // the process has just begun
	case g.gone:
		return core.GroupBackup, core.ReasonDeleted
	case g.conflict.yes:
		return core.GroupFault, election.UnfitConflict.String()
	case u != 0 && u != election.UnfitReleased:
		return core.GroupFault, u.String()
	case g.vrrp.Err != "":
		return core.GroupFault, core.ReasonNoRouter
	case len(k.failing) > 0:
		return core.GroupFault, election.UnfitCheck.String()
	case g.people.left != "":
		return core.GroupBackup, g.people.left
	}
	return core.GroupBackup, g.why()
}

// why returns the reason for which the group is where it is. It is empty if the group never had an owner.
func (g *situation) why() string {
	a := g.assigned()
	switch {
	case g.vrrp.Cause != 0:
		return g.vrrp.Cause.String()
	case a.Epoch == 0:
		return ""
	}
	return a.Reason.String()
}

// A quorum notes whether this node has heard a majority of the voters, and whether it has lost that since.
type quorum struct{ had, lost bool }

// WatchQuorum runs the hooks of all groups again when this node hears a majority again. What the hooks did during the cut may
// have reached nobody, or somebody too late.
func (h *Groups) WatchQuorum() {
	has := h.HearsMost()
	if has && h.quorum.lost {
		h.repeat(func(*group) bool { return true })
	}
	h.quorum = quorum{had: h.quorum.had || has, lost: h.quorum.had && !has}
}

// CameBack is called when a node is heard again that was silent for a lease and had not said that it would stop. Meanwhile that
// node may have changed things outside, such as the routes of a cloud. So the hooks of the present owner run again.
func (h *Groups) CameBack(from fsm.InstanceID) {
	if p := h.Peers[from]; p != nil && !p.Health.Stopping && h.Silent(h.Now, from) {
		h.repeat(func(g *group) bool { return g.phase == active })
	}
}

// repeat runs the hooks of some groups again, and announces everything again that is held here.
func (h *Groups) repeat(which func(*group) bool) {
	for _, g := range h.byName {
		if which(g) {
			g.people.repeat()
			g.Touch()
		}
	}
	h.reannounce("")
}
