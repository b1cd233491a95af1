package fsm

import "slices"

// Former returns the previous owner of a group that might still serve established connections,
// whose packets the new owner relays to it (Group.KeepFor). It also returns the epoch (log index)
// of the assignment that moved the group away. That node is the source of the most recent planned
// move; an owner that was lost or failed a health check since then keeps no connections. The
// results are zero if the history has no planned move, or if that node owns the group again.
func (s *State) Former(group string) (node InstanceID, epoch uint64) {
	for _, e := range slices.Backward(s.Events) {
		if e.Kind == EventOwner && e.Group == group && e.From != e.To && slices.Contains(plannedMoveReasons, e.Reason) {
			if e.From == s.Assignments[group].Owner {
				break
			}
			return e.From, e.Index
		}
	}
	return InstanceID{}, 0
}

var plannedMoveReasons = []Reason{ReasonMove, ReasonDrain, ReasonShutdown, ReasonDocument, ReasonPreempt, ReasonApart, ReasonTogether}
