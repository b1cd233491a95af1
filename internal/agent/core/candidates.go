package core

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// HasNoOtherCandidate reports whether every other node has declared that it cannot hold the group,
// because it is stopping or has recently reported itself ineligible. A node that is merely
// unreachable still counts as a candidate.
func (s *NodeState) HasNoOtherCandidate(group string) bool {
	return !s.AnyOtherNode(func(n fsm.Node) bool {
		p := s.Peer(n.ID)
		// The Stopping flag is trusted even if the node is now unreachable, because the node's
		// first renewal after a restart would clear it.
		return n.Role == fsm.Member && !p.Health.Stopping && (!s.ReceivesFrom(n.ID) || p.Groups[group].Unfit.MayServe())
	})
}

// IsAllowedToOwn reports whether the replicated state lets node n be given the group: n is a member that
// is neither drained nor has priority 0.
func (s *NodeState) IsAllowedToOwn(g *fsm.Group, n fsm.Node) bool {
	priority, configured := g.Priority[n.Name]
	return n.Role == fsm.Member && !s.State.Drained[n.ID] && (!configured || priority > 0)
}

// CanTakeOver reports whether node n is known to be able to take the group. It ignores reports that
// n made before it applied the group's current assignment, because n may have been the owner then.
// An owner's report can hide a problem: it mentions that the owner cannot send VRRP adverts only if
// a better node exists.
func (s *NodeState) CanTakeOver(g fsm.Group, n fsm.Node) bool {
	p := s.Peer(n.ID)
	if !s.IsAllowedToOwn(&g, n) || p.Applied < s.State.Assignments[g.Name].Epoch {
		return false
	}
	u := p.Groups[g.Name].Unfit
	return !p.Health.Stopping && s.ReceivesFrom(n.ID) && (u == 0 || u == election.UnfitCheckNotPassedYet)
}
