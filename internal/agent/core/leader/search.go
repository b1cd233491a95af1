package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// Only a leader can tell a restarted node which entries of its log are committed. Until then the node
// has no cluster state and sends no renewals, so the leader cannot know that another voter has better
// contact with it (handover.go). A node that starts while it is cut off from the leader therefore asks
// a voter that follows that leader to campaign. A shared witness cannot, so the node then campaigns
// itself.
//
// Nothing here runs once the node has a state, so the node cannot undo a later handover. If a new
// leader does not reach the node either, the node gives up after one election per voter.

// leaderSearchDelay is how long a voter must have followed a leader that this node does not know. It
// exceeds the time in which a leader connects to a node that it can reach.
const leaderSearchDelay = protocol.LeaderContactWindow

// A leaderSearch finds a leader for a node that has a log but no cluster state.
type leaderSearch struct {
	shared    *core.NodeState
	hasLeader bool // Raft knows a leader now, whereas NodeState.Leader keeps the last one
	followers map[fsm.InstanceID]*follower
	term      uint64           // the highest term in any voter's renewal
	askedAt   election.Instant // the last request for an election; zero if none in that term
	elections int              // the number of terms that began after such a request
}

// A follower is a voter whose last renewal showed that it follows a leader.
type follower struct {
	since      election.Instant // since when such renewals have arrived, in the current term
	validUntil election.Instant // when its last renewal is a lease old
	askedAt    election.Instant
	applied    uint64
	neverLeads bool
}

func (s *leaderSearch) isActive() bool {
	hasLog := s.shared.LogAtStart.LastCommand > 0
	return hasLog && !s.shared.State.Formed() && !s.shared.SharedWitness && s.elections < len(s.shared.VoterLog.Last.Voters)
}

// OnRenewal records a renewal that arrived before this node had a cluster state. neverLeads means that
// it comes from a shared witness.
func (s *leaderSearch) OnRenewal(r election.Renewal, neverLeads bool) {
	if !s.isActive() || !s.shared.VoterLog.Last.Has(r.From) || r.Raft.Term < s.term {
		return
	}
	if r.Raft.Term > s.term {
		s.beginTerm(r.Raft.Term)
	}
	if s.hasLeader || r.Raft.Role != election.RaftFollower || !r.Health.VoterReady || r.Health.Stopping {
		delete(s.followers, r.From)
		return
	}
	f := s.followers[r.From]
	if f == nil || s.shared.Now > f.validUntil {
		f = &follower{since: s.shared.Now}
		mapsx.Set(&s.followers, r.From, f)
	}
	f.validUntil = s.shared.Now.Add(r.Lease)
	f.applied = r.Applied
	f.neverLeads = neverLeads
}

func (s *leaderSearch) beginTerm(term uint64) {
	if s.askedAt != 0 {
		s.elections++
	}
	s.term = term
	s.askedAt = 0
	clear(s.followers)
}

// Tick starts an election, or asks for one, if that is due.
func (s *leaderSearch) Tick() {
	if !s.isActive() || s.hasLeader || s.shared.Stopping || s.shared.DiskErr != nil {
		return
	}
	id, f := s.nextFollower()
	if f == nil || s.askedAt != 0 && s.shared.Since(s.askedAt) < s.retryDelay(f) {
		return
	}
	s.askedAt = s.shared.Now
	f.askedAt = s.shared.Now
	if f.neverLeads {
		s.shared.Log(core.Info, "starting an election: the leader has not reached this node since it started")
		s.shared.Emit(core.Campaign{Term: s.term})
		return
	}
	s.shared.Log(core.Info, "asking for an election: the leader has not reached this node since it started",
		"voter", id.Short())
	s.shared.Emit(core.RequestCampaign{Node: fsm.Node{ID: id, Name: id.Short()}})
}

// searchDelayDivisor slows the search down: the pause between two requests is the time without a
// leader, divided by this number. The number of campaigns thus grows only with the logarithm of
// that time.
const searchDelayDivisor = 16

// retryDelay returns the pause between a request that caused no election, for example because a firewall
// blocks TCP, and the next one to f. It is short until each follower has been asked once. Then it grows
// with the time waited, because each campaign raises this node's own term.
func (s *leaderSearch) retryDelay(f *follower) time.Duration {
	shortest := requestInterval(s.shared.SlowestSync())
	if f.askedAt == 0 {
		return shortest
	}
	return max(shortest, leaderSearchDelay, s.shared.Since(f.since)/searchDelayDivisor)
}

// nextFollower returns the follower that was asked longest ago, of those that can help, or nil.
func (s *leaderSearch) nextFollower() (nextID fsm.InstanceID, next *follower) {
	for _, id := range s.shared.VoterLog.Last.Voters {
		f := s.followers[id]
		if f == nil || s.shared.Now > f.validUntil || s.shared.Since(f.since) < leaderSearchDelay {
			continue
		}
		if f.neverLeads && !s.canWinWith(id, f) {
			continue
		}
		if next == nil || f.askedAt < next.askedAt {
			nextID = id
			next = f
		}
	}
	return nextID, next
}

// canWinWith reports whether this node would win an election with the vote of one follower alone.
func (s *leaderSearch) canWinWith(id fsm.InstanceID, f *follower) bool {
	isMajority := s.shared.VoterLog.Last.MajorityMatches(func(v fsm.InstanceID) bool { return v == id || v == s.shared.Self.ID })
	hasEntries := s.shared.LogAtStart.LastCommand >= f.applied
	return isMajority && (hasEntries || s.shared.WitnessHasBacklog)
}
