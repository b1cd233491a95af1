package raftnode

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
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
func (n *Node) runningElection() *candidacy {
	r := n.raft.Load()
	if r == nil {
		return nil
	}
	wait := protocol.VoteWait(n.slowestSync()) + n.electionMargin()
	isOpen := func(c *candidacy) bool {
		if c == nil || c.term <= n.lastLeader.Load().Term {
			return false
		}
		return time.Since(c.seenAt) < wait || c.candidate == n.addr && n.awaitsVote()
	}
	if announced := n.lastAnnounced.Load(); isOpen(announced) && announced.term > r.CurrentTerm() {
		return announced
	}
	if voted := n.lastVote.Load(); isOpen(voted) && voted.term == r.CurrentTerm() {
		return voted
	}
	return nil
}

// electionMargin is how long an election may take beyond its writes. It allows for the network and for
// busy hosts.
func (n *Node) electionMargin() time.Duration { return min(n.cfg.Lease, protocol.MaxRaftTimeout) }

// awaitsVote reports whether a live voter has yet to reply to this node's vote request. That voter may
// be storing its vote on a disk that is slower than it has reported.
func (n *Node) awaitsVote() bool {
	return slices.ContainsFunc(n.VoterLog().Last.Voters, func(id fsm.InstanceID) bool {
		return n.peer(serverID(id)).voteRequests.Load() > 0 && n.isRenewing(id)
	})
}

// An electionObserver is a stable store that notices this node's own elections and its votes.
type electionObserver struct {
	raft.StableStore
	n *Node
}

// SetUint64 notices an election by its first write. A candidate that adopts another node's term
// becomes a follower first.
func (s electionObserver) SetUint64(key []byte, value uint64) error {
	if r := s.n.raft.Load(); r != nil && string(key) == keyCurrentTerm && r.State() == raft.Candidate {
		go s.n.announceWhileVoting(value)
	}
	return s.StableStore.SetUint64(key, value)
}

// Set notices a vote by its last write.
func (s electionObserver) Set(key, value []byte) error {
	if err := s.StableStore.Set(key, value); err != nil {
		return err
	}
	if r := s.n.raft.Load(); r != nil && string(key) == keyLastVoteCand {
		s.n.lastVote.Store(&candidacy{r.CurrentTerm(), raft.ServerAddress(value), time.Now()})
	}
	return nil
}

// announceWhileVoting announces this node's election for a term until the node has stored its own vote,
// or turns out to be unable to. The other voters wait at least electionMargin after each announcement.
func (n *Node) announceWhileVoting(term uint64) {
	for pause := announceDelay; ; pause = max(announceDelay, n.electionMargin()/2) {
		select {
		case <-time.After(pause):
		case <-n.stores.stopped:
			return
		}
		if !n.isStoringOwnVote(term) {
			return
		}
		n.announceElection(term)
	}
}

// isStoringOwnVote reports whether this node is a candidate for a term, and is still writing its vote
// to a working disk.
func (n *Node) isStoringOwnVote(term uint64) bool {
	r := n.raft.Load()
	if r == nil || r.State() != raft.Candidate || r.CurrentTerm() > term {
		return false
	}
	voted := n.lastVote.Load()
	hasVoted := voted != nil && voted.term >= term
	return !hasVoted && n.stores.disk.Health().Problem() == nil
}

// announceElection tells the other voters of this node's election for a term. The announcement is a
// pre-vote for an empty log, which earlier releases refuse. Witnesses campaign last, and need none.
func (n *Node) announceElection(term uint64) {
	request := &raft.RequestPreVoteRequest{RPCHeader: n.rpcHeader(n.id, n.addr), Term: term}
	for _, s := range n.servers() {
		if s.ID != n.id && s.Suffrage == raft.Voter && !n.isWitness(s.ID) {
			// Errors are ignored: the voters' turns usually keep the elections apart anyway.
			go func() { _ = n.requests.RequestPreVote(s.ID, s.Address, request, new(raft.RequestPreVoteResponse)) }()
		}
	}
}

// isAnnouncement recognises a request from announceElection. A real candidate has a log.
func isAnnouncement(request *raft.RequestPreVoteRequest) bool { return request.LastLogIndex == 0 }

// onAnnouncement records the election that another voter has announced.
func (n *Node) onAnnouncement(request *raft.RequestPreVoteRequest) {
	id, err := fsm.ParseInstanceID(string(request.ID))
	if err == nil && n.VoterLog().Last.Has(id) {
		n.lastAnnounced.Store(&candidacy{request.Term, raft.ServerAddress(request.Addr), time.Now()})
	}
}
