package raftentry

import "github.com/hashicorp/raft"

// IsHeartbeat recognises a heartbeat in the same way as the network transport of hashicorp/raft.
func IsHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}
