package raftnode

import (
	"context"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/util/syncx"
)

// Raft requires a server to adopt every higher term that it sees. A leader of hashicorp/raft that
// finds one in a reply steps down but keeps its own term, and ignores the term in the reply to a
// heartbeat. A voter that is far ahead and cannot win an election itself, such as one that
// campaigned repeatedly during a partition, would then depose one leader after the other while the
// cluster climbs by a single term per election.

// A termAdopter raises this node's term.
type termAdopter struct {
	local   *localServer
	loop    *mainLoop
	highest atomic.Uint64 // the highest term in any reply that this node received as the leader
	raised  syncx.Signal  // wakes run
}

// onReply records a term from a reply that is higher than this node's own. It does not block.
func (t *termAdopter) onReply(term uint64) {
	for {
		known := t.highest.Load()
		if term <= known || t.highest.CompareAndSwap(known, term) {
			break
		}
	}
	t.raised.Notify()
}

// run raises this node's term to the highest one that onReply has recorded, until ctx is done.
func (t *termAdopter) run(ctx context.Context, r *raft.Raft) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.raised:
		}
		t.raise(ctx, r, t.highest.Load())
	}
}

// raise makes this node a follower in the given term, unless it has already reached that term. The
// node's log must not be empty.
//
// hashicorp/raft has no call to set the term, so raise delivers a vote request with that term for a
// candidate with an empty log. Raft adopts the term and refuses the vote.
func (t *termAdopter) raise(ctx context.Context, r *raft.Raft, term uint64) {
	if term > r.CurrentTerm() {
		t.loop.send(ctx, &raft.RequestVoteRequest{RPCHeader: t.local.header(), Term: term, LeadershipTransfer: true})
	}
}
