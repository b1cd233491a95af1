package core

import "github.com/quorate/quorate/fsm"

// NobodyElse reports whether every other node has said that it cannot hold the group, because its process is ending or
// because it lately was unfit. If a node is only silent, nothing is certain.
func (s *NodeState) HasNoOtherCandidate(group string) bool {
	return !s.AnyOtherNode(func(n fsm.Node) bool {
		p := s.Peer(n.ID)
		// After a restart the next renewal of a node says that it is not stopping.
		return n.Role == fsm.Member && !p.Health.Stopping && (!s.ReceivesFrom(n.ID) || p.Groups[group].Unfit.MayServe())
	})
}

// CouldServe reports whether another node is known to be able to take the group. What that node said before the present
// owner was named does not count. It may have been the owner then, and an owner that cannot send adverts says so only
// if there is a better node.
func (s *NodeState) CanTakeOver(g fsm.Group, n fsm.Node) bool {
	priority, configured := g.Priority[n.Name]
	p := s.Peer(n.ID)
	return n.Role == fsm.Member && !s.State.Drained[n.ID] && (!configured || priority > 0) &&
		p.Applied >= s.State.Assignments[g.Name].Epoch &&
		!p.Health.Stopping && s.ReceivesFrom(n.ID) && p.Groups[g.Name].Unfit == 0
}
