package raftnode

import (
	"context"

	"github.com/hashicorp/raft"
)

// The keys under which hashicorp/raft stores its last vote.
const (
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// wasLeader reports whether the node led the newest term that it knew when it was opened. That is
// the case if it voted for itself in that term and its log has entries from that term.
func (s *stores) wasLeader(self raft.ServerAddress) bool {
	term, err := s.stable.GetUint64([]byte(keyLastVoteTerm))
	if err != nil { // the node has never voted, or the disk is unreadable
		return false
	}
	candidate, err := s.stable.Get([]byte(keyLastVoteCand))
	votedForSelf := err == nil && raft.ServerAddress(candidate) == self
	return votedForSelf && term == s.stable.term && term == s.atStart.LastTerm
}

// resume starts an election immediately on a node that was the leader before it restarted.
// Otherwise the cluster would have no leader until another node times out, which takes up to a
// second, and until then no node could tell which log entries are committed.
func (n *Node) resume(ctx context.Context) {
	if err := n.Campaign(ctx); err != nil && ctx.Err() == nil {
		n.cfg.Log.Warn("failed to start an election to resume leadership", "error", err)
	}
}
