package raftnode

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/protocol"
)

// Two elections that overlap can both fail, and on a slow disk an election takes about a second. This
// file keeps a second one from starting while the first can still finish:
//
//   - A node that knows of a running election starts no other, and refuses other nodes' pre-votes.
//   - Raft's own timer starts no election just as the first voter campaigns to replace a silent leader.
//   - A candidate waits for its votes as long as the slowest disk may need.
//
// None of this affects safety, because Raft tolerates lost requests and any timeouts.

// Campaign makes this node start an election, by sending TimeoutNow to itself over its own transport
// (design.md 3.4). This deposes any other leader. Campaign has no effect while another election
// can still finish. It returns without waiting for the election, and fails with
// ErrNotVoter if the node is not a voter or has no log.
func (n *Node) Campaign(ctx context.Context) error {
	return n.ReplaceLeader(ctx, math.MaxUint64)
}

// ReplaceLeader is like Campaign, but has no effect if this node follows a leader of a later term
// than the given one. A request that was delayed thus does not depose the leader that it asks for.
func (n *Node) ReplaceLeader(ctx context.Context, term uint64) error {
	r := n.raft.Load()
	if r == nil {
		return ErrStopped
	}
	if r.LastIndex() == 0 || !n.VoterLog().Last.Has(n.cfg.Self.ID) {
		return fmt.Errorf("campaign: %w", ErrNotVoter)
	}
	if r.State() == raft.Leader {
		return nil
	}
	n.termToReplace.Store(term) // TimeoutNow has no field for the term
	err := runWithContext(ctx, func() error {
		request := raft.TimeoutNowRequest{RPCHeader: n.rpcHeader(n.id, n.addr)}
		return n.trans.TimeoutNow(n.id, n.addr, &request, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		return fmt.Errorf("campaign: %w", err)
	}
	return nil
}

// forceElection handles a TimeoutNow request. It runs in serialTransport.forward, so that no other
// node's request can come between its checks and the election.
func (n *Node) forceElection(ctx context.Context, r *raft.Raft, rpc raft.RPC) {
	// Reply first, because a slow disk can block the main loop for longer than the sender waits.
	rpc.Respond(&raft.TimeoutNowResponse{}, nil)
	n.requests.awaitMainLoop(ctx)
	leader := n.currentLeader(r)
	isReplaced := !leader.ID.IsZero() && leader.Term > n.termToReplace.Load()
	if leader.Self || isReplaced || n.runningElection() != nil {
		return
	}
	// A candidate ignores TimeoutNow until its election timeout, even if it has already lost.
	if r.State() == raft.Candidate {
		n.raiseTerm(ctx, r, r.CurrentTerm()+1)
	}
	// An idle shared witness renews too rarely to count in slowestSync, but is being polled by now.
	n.updateElectionTimeout()
	n.requests.deliver(ctx, raft.RPC{Command: rpc.Command, RespChan: make(chan raft.RPCResponse, 1)})
}

// refusesPreVote reports whether this node must refuse a pre-vote, because the request only announces
// an election, or because one is running. A pre-vote of that election's candidate is not refused,
// because it shows that the candidate has given up.
func (n *Node) refusesPreVote(ctx context.Context, request *raft.RequestPreVoteRequest) bool {
	if isAnnouncement(request) {
		n.onAnnouncement(request)
		return true
	}
	n.requests.awaitMainLoop(ctx)
	running := n.runningElection()
	return running != nil && running.candidate != raft.ServerAddress(request.Addr)
}

// isCampaignDue reports whether the leader has been silent for so long that the first voter is about to
// campaign, or has just begun; see election.FailureDetector.NextCampaign. An election that began now
// could not be announced in time.
func (n *Node) isCampaignDue() bool {
	leader := n.lastLeader.Load().ID
	if leader.IsZero() || leader == n.cfg.Self.ID {
		return false
	}
	lease := n.cfg.Lease
	firstTurn := protocol.LeaderTimeout(lease, election.CampaignHeadStart)
	from := max(firstTurn-election.CampaignStagger, lease/2) // a shorter silence is normal
	silence := n.peer(serverID(leader)).sinceRenewal()
	return from <= silence && silence < lease+election.CampaignStagger
}

// withholdsPreVote reports whether Raft's own timer must not start an election now. If the running
// election is this node's own, Raft has already given it up.
func (n *Node) withholdsPreVote() bool {
	running := n.runningElection()
	return running != nil && running.candidate != n.addr || n.isCampaignDue()
}

// ElectionTimeoutFor returns the least time for which a candidate waits for votes, given its lease and
// the sync time of the slowest voter.
func ElectionTimeoutFor(lease, sync time.Duration) time.Duration {
	return max(TimeoutForLease(lease), protocol.VoteWait(sync))
}

func (n *Node) electionTimeout() time.Duration {
	return ElectionTimeoutFor(n.cfg.Lease, n.slowestSync())
}

// updateElectionTimeout passes electionTimeout to Raft, which uses it for its next election.
func (n *Node) updateElectionTimeout() {
	r := n.raft.Load()
	if r == nil {
		return
	}
	c := r.ReloadableConfig()
	c.ElectionTimeout = n.electionTimeout()
	if err := r.ReloadConfig(c); err != nil {
		n.cfg.Log.Warn("failed to change Raft's election timeout", "timeout", c.ElectionTimeout, "error", err)
	}
}
