package raftnode

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/tests/testutil/must"
)

// A follower commits only the entries that the request proves to match the leader's log.
func TestCommitIndexIsCappedAtLastEntry(t *testing.T) {
	for _, tt := range []struct {
		name         string
		prev         uint64
		entries      int
		commit, want uint64
	}{
		{"no new entries, and a later commit", 7, 0, 8, 7},
		{"a follower that is far behind", 7, 2, 100, 9},
		{"empty follower log", 0, 3, 5, 3},
		{"entries that are not committed", 7, 2, 8, 8},
		{"follower is up to date", 7, 0, 7, 7},
		{"a heartbeat", 0, 0, 0, 0},
	} {
		a := &raft.AppendEntriesRequest{
			PrevLogEntry:      tt.prev,
			Entries:           make([]*raft.Log, tt.entries),
			LeaderCommitIndex: tt.commit,
		}
		if got := cappedCommitIndex(a); got != tt.want {
			t.Errorf("%s: cappedCommitIndex() = %d, want %d", tt.name, got, tt.want)
		}
	}
}

// A request holds as many entries as fit, and an oversized entry is sent by itself.
func TestLimitEntries(t *testing.T) {
	small := &raft.Log{Data: make([]byte, maxAppendBytes/2)}
	large := &raft.Log{Data: make([]byte, maxAppendBytes+1)}
	for _, tt := range []struct {
		all  []*raft.Log
		want int
	}{
		{nil, 0},
		{[]*raft.Log{small, small}, 2},
		{[]*raft.Log{small, small, small}, 2},
		{[]*raft.Log{large, small}, 1},
		{[]*raft.Log{small, large}, 1},
	} {
		if got := len(limitEntries(tt.all, maxAppendBytes)); got != tt.want {
			t.Errorf("limitEntries() returns %d of %d entries, want %d", got, len(tt.all), tt.want)
		}
	}
}

// A follower does not commit a previous leader's entry when the new leader has committed a
// different one at that index.
func TestStaleEntryIsNotCommitted(t *testing.T) {
	withFakeLeader(t, healthyDisk, func(s *fakeLeader) {
		must.Do(t, s.send(s.entries(1, 1, s.log(5, 0))))
		// The leader of term 2 has four of these entries, and has committed a fifth of its own.
		a := &raft.AppendEntriesRequest{
			RPCHeader:         s.header(),
			Term:              2,
			PrevLogEntry:      4,
			PrevLogTerm:       1,
			LeaderCommitIndex: 5,
		}
		var r raft.AppendEntriesResponse
		p := retrying(s.to.Node, s.InmemTransport)
		if err := p.AppendEntries(s.to.local.id, raft.ServerAddress(s.to.self.Address.String()), a, &r); err != nil ||
			!r.Success {
			t.Fatalf("AppendEntries() = %+v, %v; want success", r, err)
		}
		if got := s.to.Stats(); got.CommitIndex != 4 || got.LastIndex != 5 {
			t.Errorf("the follower has committed %d of %d entries, want 4 of 5", got.CommitIndex, got.LastIndex)
		}
	})
}

// Pipelining is refused, so that no request bypasses AppendEntries.
func TestNoPipeline(t *testing.T) {
	_, err := retryTransport{}.AppendEntriesPipeline("", "")
	if !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Errorf("AppendEntriesPipeline() = %v, want ErrPipelineReplicationNotSupported", err)
	}
}

// A staleTransport fails one request for each pooled connection to a process that has exited.
type staleTransport struct {
	voteTransport
	dead int
}

func (s *staleTransport) use() error {
	if s.dead == 0 {
		return nil
	}
	s.dead--
	return errors.New("broken pipe")
}

func (s *staleTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}

func (s *staleTransport) RequestVote(
	raft.ServerID, raft.ServerAddress, *raft.RequestVoteRequest, *raft.RequestVoteResponse,
) error {
	return s.use()
}

func (s *staleTransport) RequestPreVote(
	raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse,
) error {
	return s.use()
}

func (s *staleTransport) TimeoutNow(
	raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse,
) error {
	return s.use()
}

// A restarted voter is asked over a new connection, even if dead connections to its previous run
// are still pooled. Requests to a dead voter are not retried forever.
func TestElectionOutlivesDeadConnections(t *testing.T) {
	for what, ask := range map[string]func(retryTransport) error{
		"vote": func(p retryTransport) error {
			return p.RequestVote("n2", "", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
		},
		"pre-vote": func(p retryTransport) error {
			return p.RequestPreVote("n2", "", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		},
		"campaign": func(p retryTransport) error {
			p.local.trans = p.voteTransport
			return p.campaigns.sendTimeoutNow(anyTerm)
		},
	} {
		n := newIdleNode(&DataDir{})
		if err := ask(retrying(n, &staleTransport{dead: maxPool})); err != nil {
			t.Errorf("%s request with a pool of dead connections = %v, want it retried until it succeeds", what, err)
		}
		if err := ask(retrying(n, &staleTransport{dead: 100})); err == nil {
			t.Errorf("%s request to a dead process = nil, want an error", what)
		}
	}
}

func (s *staleTransport) AppendEntries(
	raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse,
) error {
	if s.use() != nil {
		return net.ErrClosed
	}
	return nil
}

// Connections that were reset cost no time, but a follower that stays unreachable is not flooded.
func TestEntriesSkipResetConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLAN(t, 1)
		defer l.stopAll()
		l.form()
		n := l.leader().Node
		for dead, want := range map[int]time.Duration{maxPool + 1: 0, 2 * (maxPool + 2): 2 * retryInterval} {
			began := time.Now()
			request := &raft.AppendEntriesRequest{Term: n.Leader().Term, PrevLogEntry: 1}
			transport := retrying(n, &staleTransport{dead: dead})
			err := transport.AppendEntries(n.local.id, n.local.addr, request, &raft.AppendEntriesResponse{})
			if took := time.Since(began); err != nil || took != want {
				t.Errorf("AppendEntries() with %d failures = %v after %v, want nil after %v", dead, err, took, want)
			}
		}
	})
}

// retrying returns the node's retryTransport with another inner transport.
func retrying(n *Node, inner voteTransport) retryTransport {
	_, outgoing := n.wrapTransport(inner)
	outgoing.voteTransport = inner
	return outgoing
}
