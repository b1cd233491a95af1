package raftnode

import (
	"context"

	"github.com/hashicorp/raft"
)

// Raft requires a server to adopt every higher term that it sees. A leader of hashicorp/raft that
// finds one in a reply steps down but keeps its own term, and ignores the term in the reply to a
// heartbeat. A voter that is far ahead and cannot win an election itself, such as one that
// campaigned repeatedly during a partition, would then depose one leader after the other while the
// cluster climbs by a single term per election.

// reportHigherTerm asks adoptTerms to raise this node's term. It does not block.
func (n *Node) reportHigherTerm(term uint64) {
	for {
		known := n.highestTerm.Load()
		if term <= known || n.highestTerm.CompareAndSwap(known, term) {
			break
		}
	}
	n.termRaised.Notify()
}

// adoptTerms raises this node's Raft term to the highest one that it has seen in a reply while it
// was the leader (see reportHigherTerm). It runs until ctx is done.
func (n *Node) adoptTerms(ctx context.Context, r *raft.Raft) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.termRaised:
		}
		n.raiseTerm(ctx, r, n.highestTerm.Load())
	}
}

// raiseTerm makes this node a follower in the given term, unless it has already reached that term.
// The node's log must not be empty.
//
// hashicorp/raft has no call to set the term, so raiseTerm delivers a vote request with that term
// for a candidate with an empty log. Raft adopts the term and refuses the vote.
func (n *Node) raiseTerm(ctx context.Context, r *raft.Raft, term uint64) {
	if term > r.CurrentTerm() {
		request := &raft.RequestVoteRequest{RPCHeader: n.rpcHeader(n.id, n.addr), Term: term, LeadershipTransfer: true}
		n.requests.deliver(ctx, raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
	}
}
