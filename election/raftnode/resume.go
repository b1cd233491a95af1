package raftnode

import (
	"context"

	"github.com/hashicorp/raft"
)

// The library's own keys for the vote that it gave last.
const (
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// ledLast reports whether the node led in the newest term that it knew when it was opened. Then it has voted for itself, and
// there are entries of that term in its log.
func (s *stores) wasLeader(self raft.ServerAddress) bool {
	term, err := s.stable.GetUint64([]byte(keyLastVoteTerm))
	if err != nil { // it has never voted, or the disk cannot be read
		return false
	}
	candidate, err := s.stable.Get([]byte(keyLastVoteCand))
	return err == nil && raft.ServerAddress(candidate) == self && term == s.stable.term && term == s.atStart.LastTerm
}

// resume makes a node stand for election at once if it led when its process ended. No other node leads then, and without a leader
// nobody knows which entries of its log are committed. The timeouts of the others take up to a second.
func (n *Node) resume(ctx context.Context) {
	if err := n.Campaign(ctx); err != nil && ctx.Err() == nil {
		n.cfg.Log.Warn("cannot campaign for the place that this node had as the leader", "error", err)
	}
}
