package leader

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// From format version 8, the state machine passes the drain of an automatically replaced node to its
// successor (fsm.State.PendingDrains). For a removal at an earlier version, the leader does so from
// the event history, before it adds the successor to Raft. Until then the successor has no state
// and cannot own a group, and a new leader comes to the same conclusion.

// lacksInheritedDrain reports whether the leader must still drain the new node n. That is so if n
// replaces a drained node that auto_rejoin has removed. If an operator has drained or undrained n
// since it joined, that decision stands.
func lacksInheritedDrain(st *fsm.State, n fsm.Node) bool {
	joined := lastEvent(st.Events, func(e *fsm.Event) bool {
		return e.Node == n.ID && (e.Kind == fsm.EventJoined || changesDrain(e))
	})
	if joined < 0 || st.Events[joined].Kind != fsm.EventJoined {
		return false
	}
	for i, e := range slices.Backward(st.Events[:joined]) {
		old := st.Retired[e.Node]
		switch {
		case !n.Replaces(old):
		case e.Kind == fsm.EventJoined:
			return false // older predecessors have passed their drains to this one
		case core.IsAutomaticRemoval(e):
			if endsDrained(st.Events[:i], old.ID) {
				return true
			}
		}
	}
	return false
}

// endsDrained reports whether the events leave the node drained.
func endsDrained(events []*fsm.Event, id fsm.InstanceID) bool {
	i := lastEvent(events, func(e *fsm.Event) bool { return e.Node == id && changesDrain(e) })
	return i >= 0 && events[i].Kind == fsm.EventDrain
}

func changesDrain(e *fsm.Event) bool { return e.Kind == fsm.EventDrain || e.Kind == fsm.EventUndrain }

// lastEvent returns the index of the newest event that matches, or -1.
func lastEvent(events []*fsm.Event, match func(*fsm.Event) bool) int {
	for i, e := range slices.Backward(events) {
		if match(e) {
			return i
		}
	}
	return -1
}

// proposeInheritedDrain drains n, unless such a proposal may still be pending.
func (m *membership) proposeInheritedDrain(n fsm.Node) {
	if m.lastDrain != 0 && m.shared.Since(m.lastDrain) < core.ProposalTimeout {
		return
	}
	m.lastDrain = m.shared.Now
	m.shared.Emit(core.Propose{Command: fsm.Command{Drain: new(fsm.InheritedDrain(n))}})
}
