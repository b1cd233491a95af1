package raftnode

import (
	"errors"
	"testing"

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
		{"nothing new, and a commit that came meanwhile", 7, 0, 8, 7},
		{"a follower that is far behind", 7, 2, 100, 9},
		{"from the beginning", 0, 3, 5, 3},
		{"entries that are not committed", 7, 2, 8, 8},
		{"all is told", 7, 0, 7, 7},
		{"a heartbeat", 0, 0, 0, 0},
	} {
		a := &raft.AppendEntriesRequest{
			PrevLogEntry:      tt.prev,
			Entries:           make([]*raft.Log, tt.entries),
			LeaderCommitIndex: tt.commit,
		}
		if got := cappedCommitIndex(a); got != tt.want {
			t.Errorf("%s: %d, want %d", tt.name, got, tt.want)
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
		if got := len(limitEntries(tt.all)); got != tt.want {
			t.Errorf("%d of %d entries, want %d", got, len(tt.all), tt.want)
		}
	}
}

// A follower does not commit a previous leader's entry when the new leader has committed a
// different one at that index.
func TestStaleEntryIsNotCommitted(t *testing.T) {
	scripted(t, healthyDisk, func(s *script) {
		must.Do(t, s.send(s.entries(1, 1, s.log(5, 0))))
		// The leader of term 2 has four of these and has committed a fifth of its own.
		a := &raft.AppendEntriesRequest{
			RPCHeader:         s.header(),
			Term:              2,
			PrevLogEntry:      4,
			PrevLogTerm:       1,
			LeaderCommitIndex: 5,
		}
		var r raft.AppendEntriesResponse
		p := retryTransport{s.InmemTransport, s.to.Node}
		if err := p.AppendEntries(s.to.id, raft.ServerAddress(s.to.self.Address.String()), a, &r); err != nil ||
			!r.Success {
			t.Fatalf("answered %+v, %v", r, err)
		}
		if got := s.to.Stats(); got.CommitIndex != 4 || got.LastIndex != 5 {
			t.Errorf("%d of %d entries are committed, want 4 of 5", got.CommitIndex, got.LastIndex)
		}
	})
}

// Pipelining is refused, so that no request bypasses AppendEntries.
func TestNoPipeline(t *testing.T) {
	if _, err := (retryTransport{}).AppendEntriesPipeline("", ""); !errors.Is(err,
		raft.ErrPipelineReplicationNotSupported) {
		t.Errorf("a pipeline: %v", err)
	}
}

// staleTransport has as many connections to a process that is dead.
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
		"transfer": func(p retryTransport) error { return p.TimeoutNow("n2", "", nil, nil) },
	} {
		if err := ask(retryTransport{&staleTransport{dead: maxPool}, &Node{}}); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if err := ask(retryTransport{&staleTransport{dead: 100}, &Node{}}); err == nil {
			t.Errorf("%s: no error from a dead process", what)
		}
	}
}
