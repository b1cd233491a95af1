package fsm

import (
	"slices"

	"github.com/quorate/quorate/internal/util/enum"
)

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
		planned := e.Reason.IsPlanned()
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

// IsPlanned reports whether r is the reason of a planned move, in which the owner has not failed.
func (r Reason) IsPlanned() bool { return slices.Contains(plannedMoveReasons, r) }

var plannedMoveReasons = []Reason{
	ReasonMove, ReasonDrain, ReasonShutdown, ReasonConfigChanged, ReasonPreempt, ReasonAntiAffinity, ReasonAffinity,
}

// RecentOwners returns the other nodes on which the group's service may have run since it last
// stopped everywhere: the former owners, newest first, back to the latest one that is known to have
// brought the group up. If the history names none of them, it returns all other nodes.
func (s *State) RecentOwners(group string) (owners []InstanceID) {
	current := s.Assignments[group]
	add := func(id InstanceID) {
		if !id.IsZero() && id != current.Owner && !slices.Contains(owners, id) {
			owners = append(owners, id)
		}
	}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind != EventOwnerChanged || e.Group != group {
			continue
		}
		if e.Opened {
			return owners
		}
		add(e.From)
		if e.Reason == ReasonFirstOwner {
			return owners
		}
	}
	if len(owners) > 0 {
		return owners
	}
	for _, n := range SortedByName(s.Nodes) {
		add(n.ID)
	}
	return owners
}

// IsDownSince reports whether the history shows that no owner has brought the group up under the
// assignment with the given epoch or a later one. It is false if the history is too short to tell.
func (s *State) IsDownSince(group string, epoch uint64) bool {
	for _, e := range slices.Backward(s.Events) {
		if e.Kind != EventOwnerChanged || e.Group != group {
			continue
		}
		if e.Opened || e.Index <= epoch {
			return !e.Opened
		}
	}
	return false
}

// WasOpenedSince reports whether the history shows that an owner has brought the group up under the
// assignment with the given epoch or a later one.
func (s *State) WasOpenedSince(group string, epoch uint64) bool {
	return slices.ContainsFunc(s.eventsFrom(epoch), func(e *Event) bool { return e.Group == group && e.Opened })
}

// A StopOutcome says how a new owner's wait for the service to stop on the previous owner ended.
// With any outcome but StopSucceeded, the service may have been running on two nodes. The values are
// ordered by how little is known about the previous owner.
type StopOutcome uint8

const (
	_                StopOutcome = iota
	StopSucceeded                // the backup or fault hook succeeded
	StopHookFailed               // the hook failed
	StopHookTimedOut             // the hook was killed at its timeout
	// The previous owner is alive, but reported no result for as long as the hooks can take.
	StopUnconfirmed
	StopNodeLost // the previous owner was lost or removed
)

// String returns the outcome as it appears in logs and JSON output.
func (o StopOutcome) String() string {
	return enum.Name(o, "outcome", "stopped", "hook-failed", "hook-timed-out", "unconfirmed", "node-lost")
}
