package raftnode

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A slowVoter transport delays the vote requests to one server, so that an election among the other
// servers ends before that server's reply arrives.
type slowVoter struct {
	voteTransport
	to raft.ServerID
}

func (s slowVoter) RequestVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if id == s.to {
		time.Sleep(20 * time.Millisecond)
	}
	return s.voteTransport.RequestVote(id, to, args, resp)
}

func (s slowVoter) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if id == s.to {
		time.Sleep(20 * time.Millisecond)
	}
	return s.voteTransport.RequestPreVote(id, to, args, resp)
}

// A voter returns with a much higher term and a log that is too old to win an election. The cluster
// moves to that term at once instead of climbing by one term per election.
func TestClusterAdoptsHigherTerm(t *testing.T) {
	const ahead = 1000
	for _, size := range []int{3, 5} {
		withLAN(t, size, func(t *testing.T, l *lan) {
			late := l.hosts[size-1]
			l.wrapTransports(func(_ *host, inner voteTransport) voteTransport {
				return slowVoter{inner, serverID(late.self.ID)}
			})
			l.form()
			must.Do(t, late.stop())
			must.Do(t, late.term.SetUint64([]byte(raftlog.KeyCurrentTerm), ahead))
			l.propose(l.hosts[0], fsm.Command{Drain: &fsm.Drain{Node: late.self.ID, Drained: true}})
			l.start(size - 1)

			time.Sleep(20 * TimeoutForLease(l.lease))
			leader := l.leader()
			elected := leader.Leader()
			if elected.Term <= ahead || !late.State().Drained[late.self.ID] {
				t.Fatalf("%d voters: the leader has term %d and the returned voter has applied entry %d of %d, "+
					"want it caught up in a term above %d",
					size, elected.Term, late.AppliedIndex(), leader.AppliedIndex(), ahead)
			}
			time.Sleep(time.Minute)
			if now := leader.Leader(); now != elected {
				t.Errorf("%d voters: the leader changed again from %+v to %+v, want it stable", size, elected, now)
			}
		})
	}
}

// preVoteDropper fails every pre-vote, so that Raft's own timers cannot elect a leader.
type preVoteDropper struct{ voteTransport }

func (preVoteDropper) RequestPreVote(
	raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse,
) error {
	return errors.New("dropped")
}

// A voter whose own pre-vote has just failed is already a candidate. Campaign must start an
// election nevertheless, without waiting for Raft's election timeout.
func TestCampaignAfterFailedPreVote(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.wrapTransports(func(_ *host, inner voteTransport) voteTransport { return preVoteDropper{inner} })
		l.form()
		next := l.hosts[2]
		l.waitOnAll("the log is replicated", func(h *host) bool {
			return h.AppliedIndex() == l.hosts[0].AppliedIndex()
		})
		must.Do(t, l.hosts[0].stop())
		waitUntil(t, "n3 is a candidate", func() bool { return next.local.raft.Load().State() == raft.Candidate })
		time.Sleep(10 * time.Millisecond) // let the pre-vote fail

		start := time.Now()
		must.Do(t, next.Campaign(t.Context()))
		waitUntil(t, "n3 leads", func() bool { return next.Leader().Self })
		if took := time.Since(start); took > TimeoutForLease(l.lease)/4 {
			t.Errorf("the election after a failed pre-vote took %v, want at most %v", took, TimeoutForLease(l.lease)/4)
		}
	})
}
