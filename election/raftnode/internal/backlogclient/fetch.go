package backlogclient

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

// OnVoteRefused records that the witness has refused this node a vote or a pre-vote. isCampaign is true
// for a forced election. The witness grants such a vote even while it has a leader, so its refusal
// shows that this node lacks entries.
func (c *Client) OnVoteRefused(isCampaign bool) {
	if isCampaign {
		c.campaignRefused.Store(true)
	}
	c.voteRefused.Notify()
}

// CatchUp adopts the witness's backlog whenever this node needs it for an election, until ctx is done.
func (c *Client) CatchUp(ctx context.Context, r *raft.Raft) {
	var pause time.Duration
	for syncx.Sleep(ctx, pause) {
		select {
		case <-ctx.Done():
			return
		case <-c.voteRefused:
		case <-time.After(syncx.AlignedDelay(backlogPollInterval)):
		}
		err := c.tryCatchUp(ctx, r)
		switch {
		case err == nil || ctx.Err() != nil:
			pause = 0
			continue
		case errors.Is(err, errNoReply): // the status reports an unreachable witness
			c.setState(Unknown)
			pause = 0
			continue
		case !errors.Is(err, errRejected): // a rejection says nothing about the backlog
			c.setState(Incomplete)
		}
		c.cfg.Log.Warn("failed to adopt the log entries that the witness has kept; retrying", "error", err)
		pause = backlogBackoff.Next(pause)
	}
}

// tryCatchUp fetches and adopts the backlog if this node has no leader, and then starts an election.
func (c *Client) tryCatchUp(ctx context.Context, r *raft.Raft) error {
	isCampaign := c.campaignRefused.Swap(false)
	_, _, hasWitness := c.cfg.Witness()
	switch {
	case hasWitness && r.State() == raft.Leader: // the witness's responses keep the state current
		return nil
	case !hasWitness || hasLeader(r):
		c.setState(Unknown)
		return nil
	}
	from, err := c.cfg.Stores.LastPosition()
	if err != nil {
		return err
	}
	reply, err := c.fetchBacklog(ctx, r, from, isCampaign)
	if err != nil {
		return err
	}
	adopted, err := c.adoptBacklog(ctx, r, reply)
	if err != nil {
		return err
	}
	c.setState(stateOf(reply.Status))
	if adopted {
		c.cfg.Log.Info("caught up from the witness", "from", from.Index, "to", r.LastIndex())
		if err := c.cfg.Campaign(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("failed to start an election after catching up", "error", err)
		}
	}
	return nil
}

// fetchBacklog asks the witness for the backlog, as a candidate whose log ends at last.
func (c *Client) fetchBacklog(ctx context.Context, r *raft.Raft, last position, isCampaign bool) (backlog.Reply, error) {
	request := &backlog.FetchRequest{RequestVoteRequest: raft.RequestVoteRequest{
		RPCHeader:          c.cfg.Header(),
		Term:               r.CurrentTerm(),
		LastLogTerm:        last.Term,
		LastLogIndex:       last.Index,
		LeadershipTransfer: isCampaign,
	}}
	return c.callWitness(ctx, backlog.KindFetch, request, fetchReplyTimeout)
}

func hasLeader(r *raft.Raft) bool {
	_, id := r.LeaderWithID()
	return id != ""
}
