package raftnode

import (
	"errors"

	"github.com/hashicorp/raft"
)

// HasApplied reports whether the log is committed up to index, and State has every command up to there.
// The entry at index may be one of Raft's own, which State.Index does not count.
func (n *Node) HasApplied(index uint64) bool {
	r := n.local.raft.Load()
	if r == nil || r.AppliedIndex() < index {
		return false
	}
	// hashicorp/raft counts an entry as applied once it is queued for the state machine.
	for applied := n.State().Index; index > applied; index-- {
		var entry raft.Log
		err := n.stores.Log.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			return true // a snapshot has replaced this entry and all earlier ones
		}
		if err != nil || entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
}
