package cluster

import "github.com/quorate/quorate/election/raftnode"

// logOwnerChange logs each move of a group to this node. It waits until the move's entry in the
// replicated event history is complete, which takes a report from both the leader and the new
// owner.
func (m *Member) logOwnerChange(a raftnode.AppliedEvent) {
	if a.Command.Report == nil || a.State.Index <= m.raft.StartupLogPosition().LastCommand {
		return
	}
	for _, e := range a.State.Events {
		movedHere := e.To == m.self.ID && e.From != e.To
		finished := e.Opened && e.Phases.Committed != 0
		if e.Updated != a.State.Index || !movedHere || !finished {
			continue
		}
		args := []any{"group", e.Group, "epoch", e.Index, "from", a.State.NameOf(e.From), "to", a.State.NameOf(e.To),
			"reason", e.Reason.String(), "at", e.At}
		if outage, known := e.Outage(); known {
			args = append(args, "outage", outage)
		}
		m.log.Info("vip moved here", args...)
	}
}
