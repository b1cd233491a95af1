package raftnode

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// A node knows of an election when it has voted in it, or when the candidate has announced it. A
// candidate must write to its disk before it asks for votes, so without the announcement a disk that
// has just become slow would hide its election from the next voter in turn.

// announceDelay is how long a candidate may take to store its own vote before it announces its
// election. A fast disk thus causes no additional requests.
const announceDelay = election.CampaignStagger / 4

// A candidacy is one candidate's attempt to win a term.
type candidacy struct {
	term      uint64
	candidate raft.ServerAddress
	seenAt    time.Time
}

// runningElection returns an election that can still finish, or nil if this node knows of none. An
// election in which this node has refused its vote does not count, because this node may be the only
// one that can win.
func (c *campaigns) runningElection() *candidacy {
	r := c.local.raft.Load()
	if r == nil {
		return nil
	}
	wait := protocol.VoteWait(c.slowestSync()) + c.electionMargin()
	isOpen := func(e *candidacy) bool {
		if e == nil || e.term <= c.leaders.lastKnown.Load().Term {
			return false
		}
		return time.Since(e.seenAt) < wait || e.candidate == c.local.addr && c.awaitsVote()
	}
	if announced := c.lastAnnounced.Load(); isOpen(announced) && announced.term > r.CurrentTerm() {
		return announced
	}
	if voted := c.lastVote.Load(); isOpen(voted) && voted.term == r.CurrentTerm() {
		return voted
	}
	return nil
}

// otherElectionRuns reports whether another node's election can still finish.
func (c *campaigns) otherElectionRuns() bool {
	running := c.runningElection()
	return running != nil && running.candidate != c.local.addr
}

// electionMargin is how long an election may take beyond its writes. It allows for the network and for
// busy hosts.
func (c *campaigns) electionMargin() time.Duration { return min(c.lease, protocol.MaxRaftTimeout) }

// awaitsVote reports whether a live voter has yet to reply to this node's vote request. That voter may
// be storing its vote on a disk that is slower than it has reported.
func (c *campaigns) awaitsVote() bool {
	return slices.ContainsFunc(c.voters().Last.Voters, func(id fsm.InstanceID) bool {
		return c.contacts.peer(serverID(id)).voteRequests.Load() > 0 && c.contacts.isRenewing(id)
	})
}

// An electionObserver is a stable store that notices this node's own elections and its votes.
type electionObserver struct {
	raft.StableStore
	campaigns *campaigns
}

// SetUint64 detects that this node has started an election: Raft then stores a new term while it is a
// candidate. Adopting another node's term does not match, because Raft becomes a follower before it stores
// that term.
func (s electionObserver) SetUint64(key []byte, value uint64) error {
	if r := s.campaigns.local.raft.Load(); r != nil && string(key) == raftlog.KeyCurrentTerm && r.State() == raft.Candidate {
		go s.campaigns.announceWhileVoting(value)
	}
	return s.StableStore.SetUint64(key, value)
}

// Set notices a vote by its last write.
func (s electionObserver) Set(key, value []byte) error {
	if err := s.StableStore.Set(key, value); err != nil {
		return err
	}
	if r := s.campaigns.local.raft.Load(); r != nil && string(key) == raftlog.KeyLastVoteCand {
		s.campaigns.lastVote.Store(&candidacy{r.CurrentTerm(), raft.ServerAddress(value), time.Now()})
	}
	return nil
}

// announceWhileVoting announces this node's election for a term until the node has stored its own vote,
// or turns out to be unable to. The other voters wait at least electionMargin after each announcement.
func (c *campaigns) announceWhileVoting(term uint64) {
	for pause := announceDelay; ; pause = max(announceDelay, c.electionMargin()/2) {
		select {
		case <-time.After(pause):
		case <-c.local.stopped:
			return
		}
		if !c.isStoringOwnVote(term) {
			return
		}
		c.announceElection(term)
	}
}

// isStoringOwnVote reports whether this node is a candidate for a term, and is still writing its vote
// to a working disk.
func (c *campaigns) isStoringOwnVote(term uint64) bool {
	r := c.local.raft.Load()
	if r == nil || r.State() != raft.Candidate || r.CurrentTerm() > term {
		return false
	}
	voted := c.lastVote.Load()
	hasVoted := voted != nil && voted.term >= term
	return !hasVoted && c.diskHealth().Problem() == nil
}

// announceElection tells the other voters of this node's election for a term. The announcement is a
// pre-vote for an empty log, which no voter grants. Witnesses campaign last, and need none.
func (c *campaigns) announceElection(term uint64) {
	request := &raft.RequestPreVoteRequest{RPCHeader: c.local.header(), Term: term}
	for _, s := range c.local.servers() {
		if s.ID != c.local.id && s.Suffrage == raft.Voter && !c.isWitness(s.ID) {
			// Errors are ignored: the voters' turns usually keep the elections apart anyway.
			go func() { _ = c.local.trans.RequestPreVote(s.ID, s.Address, request, new(raft.RequestPreVoteResponse)) }()
		}
	}
}

// isAnnouncement recognises a request from announceElection. A real candidate has a log.
func isAnnouncement(request *raft.RequestPreVoteRequest) bool { return request.LastLogIndex == 0 }

// onAnnouncement records the election that another voter has announced.
func (c *campaigns) onAnnouncement(request *raft.RequestPreVoteRequest) {
	id, err := fsm.ParseInstanceID(string(request.ID))
	if err == nil && c.voters().Last.Has(id) {
		c.lastAnnounced.Store(&candidacy{request.Term, raft.ServerAddress(request.Addr), time.Now()})
	}
}
