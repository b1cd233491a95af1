package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/util/syncx"
)

// backlogPollInterval is how often a node without a leader asks for the backlog. A refused vote is not the
// only reason to ask, because the node may have missed the entry that gave it or the witness a vote.
const backlogPollInterval = 2 * time.Second

// fetchReplyTimeout limits the wait for the start of a reply, so that a witness that fails during one fetch
// does not hold up the next.
const fetchReplyTimeout = 3 * time.Second

// onVoteRefused records that a server has refused this node a vote or a pre-vote. isCampaign means that
// Campaign started the election, so that a leader does not justify the refusal.
func (n *Node) onVoteRefused(by raft.ServerID, isCampaign bool) {
	if !n.storesBacklog(by) {
		return
	}
	if isCampaign {
		n.backlog.campaignRefused.Store(true)
	}
	n.backlog.voteRefused.Notify()
}

// catchUp adopts the witness's backlog whenever this node needs it for an election, until ctx is done.
func (n *Node) catchUp(ctx context.Context, r *raft.Raft) {
	var pause time.Duration
	for syncx.Sleep(ctx, pause) {
		select {
		case <-ctx.Done():
			return
		case <-n.backlog.voteRefused:
		case <-time.After(syncx.AlignedDelay(backlogPollInterval)):
		}
		err := n.tryCatchUp(ctx, r)
		switch {
		case err == nil || ctx.Err() != nil:
			pause = 0
			continue
		case errors.Is(err, errNoReply): // the status reports an unreachable witness
			n.setBacklogState(BacklogUnknown)
			pause = 0
			continue
		case !errors.Is(err, errRejected): // a rejection says nothing about the backlog
			n.setBacklogState(BacklogIncomplete)
		}
		n.cfg.Log.Warn("failed to adopt the log entries that the witness has kept; retrying", "error", err)
		pause = backlogBackoff.Next(pause)
	}
}

// tryCatchUp fetches and adopts the backlog if this node has no leader, and then starts an election.
func (n *Node) tryCatchUp(ctx context.Context, r *raft.Raft) error {
	isCampaign := n.backlog.campaignRefused.Swap(false)
	_, _, hasWitness := n.backlogWitness()
	switch {
	case hasWitness && r.State() == raft.Leader: // the witness's responses keep the state current
		return nil
	case !hasWitness || hasLeader(r):
		n.setBacklogState(BacklogUnknown)
		return nil
	}
	from, err := n.stores.lastPosition()
	if err != nil {
		return err
	}
	reply, err := n.fetchBacklog(ctx, r, from, isCampaign)
	if err != nil {
		return err
	}
	adopted, err := n.adoptBacklog(ctx, r, reply)
	if err != nil {
		return err
	}
	n.setBacklogState(backlogStateOf(reply.Status))
	if adopted {
		n.cfg.Log.Info("caught up from the witness", "from", from.Index, "to", r.LastIndex())
		if err := n.Campaign(ctx); err != nil && !errors.Is(err, ErrNotVoter) && ctx.Err() == nil {
			n.cfg.Log.Warn("failed to start an election after catching up", "error", err)
		}
	}
	return nil
}

// fetchBacklog asks the witness for the backlog, as a candidate whose log ends at last.
func (n *Node) fetchBacklog(ctx context.Context, r *raft.Raft, last position, isCampaign bool) (backlog.Reply, error) {
	request := &backlog.FetchRequest{RequestVoteRequest: raft.RequestVoteRequest{
		RPCHeader:          n.rpcHeader(n.id, n.addr),
		Term:               r.CurrentTerm(),
		LastLogTerm:        last.Term,
		LastLogIndex:       last.Index,
		LeadershipTransfer: isCampaign,
	}}
	return n.callWitness(ctx, backlog.KindFetch, request, fetchReplyTimeout)
}

func hasLeader(r *raft.Raft) bool {
	_, id := r.LeaderWithID()
	return id != ""
}
