package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/diskhealth"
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

// campaigns starts this node's elections, and keeps them from overlapping with those of other nodes.
type campaigns struct {
	local    *localServer
	loop     *mainLoop
	terms    *termAdopter
	leaders  *leaderWatch
	contacts *contacts
	lease    time.Duration
	log      *slog.Logger

	voters      func() election.VoterLog
	slowestSync func() time.Duration
	diskHealth  func() diskhealth.Health
	isWitness   func(raft.ServerID) bool

	lastVote      atomic.Pointer[candidacy] // nil until this process has voted
	lastAnnounced atomic.Pointer[candidacy] // nil until another voter has announced an election
}

// anyTerm makes replaceLeader depose the leader of any term.
const anyTerm = math.MaxUint64

// Campaign makes this node start an election, by sending TimeoutNow to itself over its own transport
// (design.md 3.4). This deposes any other leader. Campaign has no effect while another election
// can still finish. It returns without waiting for the election, and fails with
// ErrNotVoter if the node is not a voter or has no log.
func (n *Node) Campaign(ctx context.Context) error { return n.ReplaceLeader(ctx, anyTerm) }

// ReplaceLeader is like Campaign, but replaces only a leader of the given term or an earlier one. If the
// call is delayed and a new leader is elected in the meantime, that leader stays in place.
func (n *Node) ReplaceLeader(ctx context.Context, term uint64) error {
	return n.campaigns.replaceLeader(ctx, term)
}

// campaignIfVoter is like Node.Campaign, but does nothing if this node has no vote.
func (c *campaigns) campaignIfVoter(ctx context.Context) error {
	if err := c.replaceLeader(ctx, anyTerm); !errors.Is(err, ErrNotVoter) {
		return err
	}
	return nil
}

// resume starts an election immediately on a node that was the leader before it restarted.
// Otherwise the cluster would have no leader until another node times out, which takes up to a
// second, and until then no node could tell which log entries are committed.
func (c *campaigns) resume(ctx context.Context) {
	if err := c.replaceLeader(ctx, anyTerm); err != nil && ctx.Err() == nil {
		c.log.Warn("failed to start an election to resume leadership", "error", err)
	}
}

func (c *campaigns) replaceLeader(ctx context.Context, term uint64) error {
	r := c.local.raft.Load()
	if r == nil {
		return ErrStopped
	}
	if r.LastIndex() == 0 || !c.voters().Last.Has(c.local.instance) {
		return fmt.Errorf("campaign: %w", ErrNotVoter)
	}
	if r.State() == raft.Leader {
		return nil
	}
	if err := runWithContext(ctx, func() error { return c.sendTimeoutNow(term) }); err != nil {
		return fmt.Errorf("campaign: %w", err)
	}
	return nil
}

// sendTimeoutNow sends this node a request to replace the leader of the given term, or an earlier one.
//
// The term travels in the request, because several requests can be queued at once, and a request stays
// queued after its sender has timed out. TimeoutNow has no field for a term, so the term takes the place
// of the sender's address, which hashicorp/raft does not read in this request.
func (c *campaigns) sendTimeoutNow(term uint64) error {
	request := raft.TimeoutNowRequest{RPCHeader: c.local.header()}
	request.Addr = strconv.AppendUint(nil, term, 10)
	return retryStaleConns(func() error {
		return c.local.trans.TimeoutNow(c.local.id, c.local.addr, &request, new(raft.TimeoutNowResponse))
	})
}

// termToReplace returns the term that sendTimeoutNow has put into a request. For any other request it
// returns zero, which deposes no leader.
func termToReplace(request *raft.TimeoutNowRequest) uint64 {
	term, err := strconv.ParseUint(string(request.Addr), 10, 64)
	if err != nil {
		return 0
	}
	return term
}

// forceElection handles a TimeoutNow request. It runs in serialTransport.forward, so that no other
// node's request can come between its checks and the election.
func (c *campaigns) forceElection(ctx context.Context, r *raft.Raft, rpc raft.RPC, request *raft.TimeoutNowRequest) {
	// Reply first, because a slow disk can block the main loop for longer than the sender waits.
	rpc.Respond(&raft.TimeoutNowResponse{}, nil)
	c.loop.AwaitIdle(ctx)
	leader := c.leaders.current(r)
	isReplaced := !leader.ID.IsZero() && leader.Term > termToReplace(request)
	if leader.Self || isReplaced || c.runningElection() != nil {
		return
	}
	// A candidate ignores TimeoutNow until its election timeout, even if it has already lost.
	if r.State() == raft.Candidate {
		c.terms.raise(ctx, r, r.CurrentTerm()+1)
	}
	// The election timeout depends on the slowest disk among the live voters. An idle shared witness renews
	// too rarely to count as alive, so its disk may have been left out. Now that the leader is silent, this
	// node polls the witness, and the witness's disk counts.
	c.updateElectionTimeout()
	c.loop.send(ctx, request)
}

// refusesPreVote reports whether this node must refuse a pre-vote without asking Raft.
//
// An announcement only looks like a pre-vote, and is always refused. A real pre-vote is refused while
// an election is running, unless it comes from that election's candidate, which has then given up.
func (c *campaigns) refusesPreVote(ctx context.Context, request *raft.RequestPreVoteRequest) bool {
	if isAnnouncement(request) {
		c.onAnnouncement(request)
		return true
	}
	c.loop.AwaitIdle(ctx)
	running := c.runningElection()
	return running != nil && running.candidate != raft.ServerAddress(request.Addr)
}

// isCampaignDue reports whether the leader has been silent for so long that the first voter is about to
// campaign, or has just begun; see election.FailureDetector.NextCampaign. An election that began now
// could not be announced in time.
func (c *campaigns) isCampaignDue() bool {
	leader := c.leaders.lastKnown.Load().ID
	if leader.IsZero() || leader == c.local.instance {
		return false
	}
	lease := c.lease
	firstTurn := protocol.LeaderTimeout(lease, election.CampaignHeadStart)
	from := max(firstTurn-election.CampaignStagger, lease/2) // a shorter silence is normal
	silence := c.contacts.peer(serverID(leader)).sinceRenewal()
	return from <= silence && silence < lease+election.CampaignStagger
}

// withholdsPreVote reports whether to suppress a pre-vote that Raft's own timer has started, because another
// node's election is running or a campaign is due. This node's own earlier election does not count: Raft has
// abandoned it by the time the timer fires.
func (c *campaigns) withholdsPreVote() bool { return c.otherElectionRuns() || c.isCampaignDue() }

// ElectionTimeoutFor returns the least time for which a candidate waits for votes, given its lease and
// the sync time of the slowest voter.
func ElectionTimeoutFor(lease, sync time.Duration) time.Duration {
	return max(TimeoutForLease(lease), protocol.VoteWait(sync))
}

func (c *campaigns) electionTimeout() time.Duration {
	return ElectionTimeoutFor(c.lease, c.slowestSync())
}

// updateElectionTimeout passes electionTimeout to Raft, which uses it for its next election.
func (c *campaigns) updateElectionTimeout() {
	r := c.local.raft.Load()
	if r == nil {
		return
	}
	config := r.ReloadableConfig()
	config.ElectionTimeout = c.electionTimeout()
	if err := r.ReloadConfig(config); err != nil {
		c.log.Warn("failed to change Raft's election timeout", "timeout", config.ElectionTimeout, "error", err)
	}
}
