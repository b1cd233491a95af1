package fsm

import "slices"

// A PreviousOwner is a node that might still have established connections to a group's VIPs, whose
// packets the current owner relays to it.
type PreviousOwner struct {
	Node  InstanceID
	Epoch uint64 // log index of the assignment that took the group from the node
	// Lost is true if the node was lost (Group.KeepOnFailover), and false if the move was planned
	// (Group.KeepFor).
	Lost bool
}

// PreviousOwners returns the source of the group's most recent planned move, preceded by the owners
// that were lost since then, newest first. A node is left out if it has owned the group again,
// because only the way in which it last lost the group counts. An owner that failed a health check
// is never included.
func (s *State) PreviousOwners(group string) (owners []PreviousOwner) {
	later := map[InstanceID]bool{{}: true, s.Assignments[group].Owner: true}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind != EventOwnerChanged || e.Group != group || e.From == e.To {
			continue
		}
		planned := slices.Contains(plannedMoveReasons, e.Reason)
		if !later[e.From] && (planned || e.Reason == ReasonLost) {
			owners = append(owners, PreviousOwner{Node: e.From, Epoch: e.Index, Lost: !planned})
		}
		if planned {
			break
		}
		later[e.From] = true
	}
	return owners
}

// LastPlannedMoveSource returns the node among PreviousOwners that gave the group away in a planned
// move, and the epoch of that move. The results are zero if there is no such node.
func (s *State) LastPlannedMoveSource(group string) (node InstanceID, epoch uint64) {
	for _, o := range s.PreviousOwners(group) {
		if !o.Lost {
			return o.Node, o.Epoch
		}
	}
	return InstanceID{}, 0
}

var plannedMoveReasons = []Reason{
	ReasonMove, ReasonDrain, ReasonShutdown, ReasonConfigChanged, ReasonPreempt, ReasonAntiAffinity, ReasonAffinity,
}
