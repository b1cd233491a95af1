package cluster

import (
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
)

// logOwnerChange logs each move of a group to this node. It waits until the move's entry in the
// replicated event history is complete, which takes a report from both the leader and the new
// owner.
func (m *Member) logOwnerChange(a raftnode.AppliedEvent) {
	prev := m.lastApplied
	m.lastApplied = a.State
	if a.Command.Report == nil || a.State.Index <= m.raft.StartupLogPosition().LastCommand {
		return
	}
	for _, e := range completedMoves(prev, a.State, m.self.ID) {
		args := []any{"group", e.Group, "epoch", e.Index, "from", a.State.NameOf(e.From), "to", a.State.NameOf(e.To),
			"reason", e.Reason.String(), "at", e.At}
		if outage, known := e.Outage(); known {
			args = append(args, "outage", outage)
		}
		m.log.Info("vip moved here", args...)
	}
}

// completedMoves returns the moves to node whose history entries are complete in next but were not
// in prev. A complete entry can be updated again, when the previous owner reports why it lost the
// group.
func completedMoves(prev, next *fsm.State, node fsm.InstanceID) (moves []*fsm.Event) {
	isComplete := func(e *fsm.Event) bool { return e.Opened && e.Phases.Committed != 0 }
	for _, e := range next.EventsAfter(prev.Index) {
		movedHere := e.To == node && e.From != e.To
		if !movedHere || !isComplete(e) {
			continue
		}
		if before, ok := prev.OwnerChange(e.Group, e.Index); !ok || !isComplete(before) {
			moves = append(moves, e)
		}
	}
	return moves
}
