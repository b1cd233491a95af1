package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Transitions tells the hooks where each group stands now, if they were told something else before. It comes after everything
// else in a step, because nothing waits for a hook.
func (h *Groups) EmitTransitions() {
	if !h.AnyGroupAdvanced {
		return
	}
	h.AnyGroupAdvanced = false
	if h.Self.Role == fsm.Witness { // a witness never has a group
		return
	}
	h.forEachMatching(wasAdvanced, func(g *group) {
		g.advanced = false
		g.invalidateChunk()
		if g.phase == active && g.notified.state == core.GroupActive && !g.notified.rerun { // nearly always
			return
		}
		to, reason := g.hookState()
		if to == "" || to == g.notified.state && !g.notified.rerun {
			return
		}
		epoch := g.assignment().Epoch
		h.Emit(core.Transition{Group: g.name, To: to, From: g.notified.state, Epoch: epoch, Reason: reason, Addresses: g.def.Addresses})
		g.notified.state, g.notified.rerun = to, false
	})
}

// stands returns the state of the group and the reason for it. The state is empty if it is not known yet.
func (g *groupView) hookState() (state core.GroupState, reason string) {
	u, health := g.ineligibleReason(), g.healthStatus()
	switch {
	case g.phase == active:
		return core.GroupActive, g.assignmentReason()
	case g.notified.state == "" && (!g.groups.PreviousRun.Done || !g.resolved.known && g.resolved.err == "" || len(health.pending) > 0):
		return "", "" // the process has just begun
	case g.deleted:
		return core.GroupBackup, core.ReasonDeleted
	case g.conflict.ongoing:
		return core.GroupFault, election.UnfitConflict.String()
	case u != 0 && u != election.UnfitReleased:
		return core.GroupFault, u.String()
	case g.vrrp.Err != "":
		return core.GroupFault, core.ReasonNoRouter
	case len(health.failing) > 0:
		return core.GroupFault, election.UnfitCheck.String()
	case g.notified.closeReason != "":
		return core.GroupBackup, g.notified.closeReason
	}
	return core.GroupBackup, g.assignmentReason()
}

// why returns the reason for which the group is where it is. It is empty if the group never had an owner.
func (g *groupView) assignmentReason() string {
	a := g.assignment()
	switch {
	case g.vrrp.Cause != 0:
		return g.vrrp.Cause.String()
	case a.Epoch == 0:
		return ""
	}
	return a.Reason.String()
}

// A quorum notes whether this node has heard a majority of the voters, and whether it has lost that since.
type quorumTracker struct{ everReached, lost bool }

// WatchQuorum runs the hooks of all groups again when this node hears a majority again. What the hooks did during the cut may
// have reached nobody, or somebody too late.
func (h *Groups) WatchQuorum() {
	reachable := h.HasQuorum()
	if reachable && h.quorum.lost {
		h.rerunHooks(func(*group) bool { return true })
	}
	h.quorum = quorumTracker{everReached: h.quorum.everReached || reachable, lost: h.quorum.everReached && !reachable}
}

// CameBack is called when a node is heard again that was silent for a lease and had not said that it would stop. Meanwhile that
// node may have changed things outside, such as the routes of a cloud. So the hooks of the present owner run again.
func (h *Groups) OnPeerReturned(from fsm.InstanceID) {
	if p := h.Peers[from]; p != nil && !p.Health.Stopping && h.IsUnreachable(h.Now, from) {
		h.rerunHooks(func(g *group) bool { return g.phase == active })
	}
}

// repeat runs the hooks of some groups again, and announces everything again that is held here.
func (h *Groups) rerunHooks(match func(*group) bool) {
	for _, g := range h.byName {
		if match(g) {
			g.notified.requestRerun()
			g.MarkDirty()
		}
	}
	h.reannounce("")
}
