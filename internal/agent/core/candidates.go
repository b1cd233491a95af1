package core

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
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

// CanTakeOver reports whether node n is known to be a healthy candidate for the group. That is stricter
// than placement, which also accepts a failing node as the last resort. It ignores reports that
// n made before it applied the group's current assignment, because n may have been the owner then.
func (s *NodeState) CanTakeOver(g fsm.Group, n fsm.Node) bool {
	p := s.Peer(n.ID)
	if !eligibility.IsAllowed(s.State, n, &g) || p.Applied < s.State.Assignments[g.Name].Epoch {
		return false
	}
	report := p.Groups[g.Name]
	hasFault := eligibility.Of(report.Unfit).Disqualifies() || report.LacksAddress()
	return !p.Health.Stopping && s.ReceivesFrom(n.ID) && !hasFault
}
