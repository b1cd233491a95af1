package groups

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// EmitTransitions emits a core.Transition for each group whose state differs from the one last
// reported to the hooks, or whose hooks must run again. It is called last in a step, so that no
// other effect waits for a hook.
func (gs *Groups) EmitTransitions() {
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
		stillActive := g.lifecycle.phase == active && g.notified.state == nodestatus.GroupActive
		if stillActive && !g.notified.rerun { // the common case
			return
		}
		to, reason := g.hookState()
		if to == "" || to == g.notified.state && !g.notified.rerun {
			return
		}
		epoch := g.assignment().Epoch
		gs.shared.Emit(core.Transition{
			Group:     g.name,
			To:        to,
			From:      g.notified.state,
			Epoch:     epoch,
			Reason:    reason,
			Addresses: g.def.Addresses,
		})
		g.notified.state = to
		g.notified.rerun = false
		g.setOwnerChecksRunning(to == nodestatus.GroupActive)
	})
}

// hookState returns the group's state as reported to hooks, and the reason for it. The state is
// empty while it is not yet known.
func (g *group) hookState() (state nodestatus.GroupState, reason string) {
	u := g.ineligibleReason()
	health := g.healthStatus()
	resolving := !g.resolved.known && g.resolved.err == ""
	starting := !g.groups.PreviousRun.Done || resolving || len(health.pending) > 0
	switch {
	case g.lifecycle.phase == active:
		return nodestatus.GroupActive, g.assignmentReason()
	case g.notified.state == "" && starting:
		return "", "" // the process has only just started
	case g.lifecycle.deleted:
		return nodestatus.GroupBackup, nodestatus.ReasonDeleted
	case g.conflict.ongoing:
		return nodestatus.GroupFault, election.UnfitConflict.String()
	case u != 0 && u != election.UnfitReleasedByOperator:
		return nodestatus.GroupFault, u.String()
	case g.vrrp.Err != "":
		return nodestatus.GroupFault, nodestatus.ReasonNoRouter
	case len(health.failing) > len(health.otherRole): // a node in another role is an ordinary backup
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

// A quorumTracker records whether this node has ever reached a majority of the voters, and whether
// it has currently lost that majority.
type quorumTracker struct{ everReached, lost bool }

// WatchQuorum reruns the hooks of all groups when this node regains a quorum. Actions that the
// hooks took during the partition may have had no effect, or taken effect too late.
func (gs *Groups) WatchQuorum() {
	reachable := gs.shared.HasQuorum()
	if reachable && gs.quorum.lost {
		gs.rerunHooks(func(*group) bool { return true })
	}
	gs.quorum = quorumTracker{
		everReached: gs.quorum.everReached || reachable,
		lost:        gs.quorum.everReached && !reachable,
	}
}

// OnPeerReturned is called on a message from a peer. If the peer was unreachable for a lease and
// had not announced a shutdown, the hooks of the active groups run again, because the peer may
// meanwhile have changed external state such as cloud routes.
func (gs *Groups) OnPeerReturned(from fsm.InstanceID) {
	if p := gs.shared.Peers[from]; p != nil && !p.Health.Stopping && gs.shared.IsUnreachable(gs.shared.Now, from) {
		gs.rerunHooks(func(g *group) bool { return g.lifecycle.phase == active })
	}
}

// rerunHooks schedules the hooks of the matching groups to run again, and reannounces all VIPs held
// on this host.
func (gs *Groups) rerunHooks(match func(*group) bool) {
	for _, g := range gs.table.byName {
		if match(g) {
			g.notified.requestRerun()
			g.MarkDirty()
		}
	}
	gs.reannounce("")
}
