package leader

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A leader that is deposed while it is cut from the other host learns of no new leader from Raft, and so
// would never campaign. But if a shared witness follows a leader of a later term, and only one other host
// votes, then that host is the leader. With the witness's backlog, the deposed leader can replace it.

// An inferredLeader is a leader that this node knows only from the shared witness's term.
type inferredLeader struct {
	leader core.LeaderChanged // zero if there is none
	// wasAlive is set once the voters have received renewals from the leader. A host that has just started sends
	// none before its first commit, so until then a lack of renewals does not mean that the leader is lost.
	wasAlive bool
}

func (l *inferredLeader) update(s *core.NodeState) {
	if leader := inferLeader(s); leader != l.leader {
		*l = inferredLeader{leader: leader}
	}
	if !l.leader.ID.IsZero() && s.ReachesMajority(s.Now, l.leader.ID) {
		l.wasAlive = true
	}
}

func inferLeader(s *core.NodeState) (leader core.LeaderChanged) {
	if isDeposed := s.Leader.ID == s.Self.ID && !s.Leader.Self; !isDeposed {
		return core.LeaderChanged{}
	}
	var hosts []fsm.InstanceID
	for _, id := range s.VoterLog.Last.Voters {
		if peer := s.Peer(id); peer.NeverLeads {
			leader.Term = peer.LeaderTerm
		} else if id != s.Self.ID {
			hosts = append(hosts, id)
		}
	}
	if len(hosts) != 1 || leader.Term <= s.Leader.Term {
		return core.LeaderChanged{}
	}
	leader.ID = hosts[0]
	return leader
}

// leaderToWatch returns the leader whose loss makes this node campaign: the inferred one, or else the last
// one that Raft has reported.
func (l *inferredLeader) leaderToWatch(s *core.NodeState) core.LeaderChanged {
	// A stranded host withholds its renewals from the witness. Two such hosts would take each other
	// for lost, and replace each other for ever.
	if l.wasAlive && !s.Stranded && s.WitnessHasBacklog {
		return l.leader
	}
	return s.Leader
}
