package raftvoter

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/tests/testutil/must"
)

// headerFrom returns the RPC header of server n.
func headerFrom(n byte) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(fsm.InstanceID{n}.String()), Addr: []byte{'a' + n}}
}

// newFollower returns a follower without state, whose disk never fails.
func newFollower() *Follower {
	return New(Record{}, backlog.Backlog{}, func(Record, backlog.Backlog) error { return nil })
}

func entry(term, index uint64, kind raft.LogType, data string) *raft.Log {
	return &raft.Log{Term: term, Index: index, Type: kind, Data: []byte(data)}
}

// TestInvalidMessagesAreRejected starts with three entries of term 2, of which two are committed.
// No invalid message may apply anything. Some of them would crash hashicorp/raft.
func TestInvalidMessagesAreRejected(t *testing.T) {
	now := time.Unix(0, 0)
	f := newFollower()
	first := &raft.AppendEntriesRequest{
		RPCHeader:         headerFrom(1),
		Term:              2,
		LeaderCommitIndex: 2,
		Entries: []*raft.Log{
			entry(2, 1, raft.LogNoop, ""),
			entry(2, 2, raft.LogNoop, ""),
			entry(2, 3, raft.LogNoop, ""),
		},
	}
	if r, _, err := f.Handle(now, first, nil); err != nil || !r.(*raft.AppendEntriesResponse).Success {
		t.Fatalf("Handle(three valid entries) = %+v, %v; want success", r, err)
	}
	appendAfter := func(prev uint64, entries ...*raft.Log) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{
			RPCHeader:         headerFrom(1),
			Term:              5,
			PrevLogEntry:      prev,
			PrevLogTerm:       2,
			Entries:           entries,
			LeaderCommitIndex: 99,
		}
	}
	noop := func(term, index uint64) *raft.Log { return entry(term, index, raft.LogNoop, "") }
	for _, tt := range []struct {
		name     string
		request  any
		snapshot string
		want     string
	}{
		{"wrong checksum", appendAfter(3, &raft.Log{Term: 5, Index: 4, Extensions: []byte{1, 2, 3, 4}}), "",
			"checksum mismatch"},
		{"malformed server list", appendAfter(3, entry(5, 4, raft.LogConfiguration, "x")), "",
			"invalid server list"},
		{"oversized server list",
			appendAfter(3, entry(5, 4, raft.LogConfiguration, strings.Repeat("x", maxConfigurationSize+1))), "",
			"65537 bytes"},
		{"gap between entries", appendAfter(3, noop(5, 4), noop(5, 7)), "", "not followed by the next entry"},
		{"gap before the first entry", appendAfter(3, noop(5, 5)), "", "not followed by the next entry"},
		{"decreasing terms", appendAfter(3, noop(5, 4), noop(4, 5)), "", "not followed by the next entry"},
		{"entry from a later term", appendAfter(3, noop(6, 4)), "", "not followed by the next entry"},
		{"nil entry", appendAfter(3, nil), "", "not followed by the next entry"},
		{"term close to overflow", &raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: ^uint64(0) - 1}, "",
			"invalid request"},
		{"missing sender", &raft.AppendEntriesRequest{Term: 5}, "", "invalid request"},
		{"overwrite of a committed entry", appendAfter(1, noop(5, 2)), "", "has diverged"},
		{"committed entry with another term",
			&raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: 5, PrevLogEntry: 2, PrevLogTerm: 1}, "",
			"has diverged"},
		{"empty command", appendAfter(3, entry(5, 4, raft.LogCommand, "{}")), "", "apply entry 4"},
		{"malformed snapshot",
			&raft.InstallSnapshotRequest{RPCHeader: headerFrom(1), Term: 5, LastLogIndex: 9, LastLogTerm: 5}, "x",
			"snapshot"},
		{"snapshot with too many objects",
			&raft.InstallSnapshotRequest{RPCHeader: headerFrom(1), Term: 5, LastLogIndex: 9, LastLogTerm: 5},
			strings.Repeat("{}", maxJSONObjects+1), "400001 objects"},
		{"leadership transfer", &raft.TimeoutNowRequest{RPCHeader: headerFrom(1)}, "", "cannot become the leader"},
	} {
		_, events, err := f.Handle(now, tt.request, []byte(tt.snapshot))
		if err == nil || !strings.Contains(err.Error(), tt.want) || f.applied != 2 {
			t.Errorf("Handle(%s) = events %v, error %v, with %d entries applied; want an error containing %q and 2 applied",
				tt.name, events, err, f.applied, tt.want)
		}
	}
}

// TestLargeEntries sends as many configurations as fit into one request. A cluster that has applied
// large configurations must still be able to add the witness.
func TestLargeEntries(t *testing.T) {
	f := newFollower()
	a := &raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: 2}
	for i := range uint64(64) {
		a.Entries = append(a.Entries, entry(2, i+1, raft.LogNoop, strings.Repeat("x", 1<<19)))
	}
	for _, commit := range []uint64{0, 64} {
		a.LeaderCommitIndex = commit
		r, _, err := f.Handle(time.Unix(0, 0), a, nil)
		if err != nil || !r.(*raft.AppendEntriesResponse).Success {
			t.Fatalf("Handle(64 large entries, commit index %d) = %+v, %v; want success", commit, r, err)
		}
		if held := f.MemoryUsage() > 32<<20-1; held != (commit == 0) {
			t.Errorf("with %d of 64 large entries committed, MemoryUsage() = %d, want at least 32 MiB only if none is",
				commit, f.MemoryUsage())
		}
	}
}

// TestCommitsOnlyReceivedEntries leaves the follower with an uncommitted entry from a former
// leader. The next leader's commit index is beyond the entries it has sent, and must not commit
// that entry.
func TestCommitsOnlyReceivedEntries(t *testing.T) {
	f := newFollower()
	for _, a := range []*raft.AppendEntriesRequest{
		{
			RPCHeader: headerFrom(1),
			Term:      2,
			Entries:   []*raft.Log{entry(2, 1, raft.LogNoop, ""), entry(2, 2, raft.LogNoop, "")},
		},
		{RPCHeader: headerFrom(2), Term: 3, PrevLogEntry: 1, PrevLogTerm: 2, LeaderCommitIndex: 2},
	} {
		if _, _, err := f.Handle(time.Unix(0, 0), a, nil); err != nil {
			t.Fatal(err)
		}
	}
	if f.applied != 1 {
		t.Errorf("applied index = %d, want 1, because entry 2 is from a former leader and uncommitted", f.applied)
	}
}

// TestVotes sends vote requests and checks that a denied request changes no state.
func TestVotes(t *testing.T) {
	now := time.Unix(0, 0)
	diskFull := false
	saved := Record{Term: 4, Vote: "b", Last: Position{Term: 3, Index: 7}}
	f := New(saved, backlog.Backlog{}, func(Record, backlog.Backlog) error {
		if diskFull {
			return errors.New("no space")
		}
		return nil
	})
	requestVote := func(candidate byte, term uint64, last Position, transfer bool) bool {
		t.Helper()
		before := f.record
		header := headerFrom(candidate)
		if candidate == 0 {
			header.Addr = make([]byte, 1<<20)
		}
		r, _, err := f.Handle(now, &raft.RequestVoteRequest{
			RPCHeader:          header,
			Term:               term,
			LastLogTerm:        last.Term,
			LastLogIndex:       last.Index,
			LeadershipTransfer: transfer,
		}, nil)
		granted := err == nil && r.(*raft.RequestVoteResponse).Granted
		if !granted && f.record != before {
			t.Errorf("a denied vote request changed the record from %+v to %+v, want it unchanged", before, f.record)
		}
		return granted
	}
	upToDate := Position{Term: 3, Index: 7}
	preVote := &raft.RequestPreVoteRequest{RPCHeader: headerFrom(2), Term: 4, LastLogTerm: 3, LastLogIndex: 7}
	if r, _, err := f.Handle(now, preVote, nil); err != nil || !r.(*raft.RequestPreVoteResponse).Granted {
		// The candidate loses this term, and wins the next one.
		t.Errorf("Handle(pre-vote for a term whose vote went to another host) = %+v, %v; want it granted", r, err)
	}
	for _, tt := range []struct {
		name      string
		candidate byte
		term      uint64
		last      Position
		want      bool
	}{
		{"earlier term", 1, 3, upToDate, false},
		{"already voted for another candidate", 2, 4, upToDate, false},
		{"already voted for this candidate", 1, 4, upToDate, true},
		{"log is one entry short", 2, 5, Position{Term: 3, Index: 6}, false},
		{"log ends in an earlier term", 2, 5, Position{Term: 2, Index: 99}, false},
		{"shorter log that ends in a later term", 2, 5, Position{Term: 4, Index: 1}, true},
		{"term close to overflow", 2, maxTerm, upToDate, false},
		{"oversized address", 0, 5, upToDate, false}, // a vote would write the address to disk
	} {
		if got := requestVote(tt.candidate, tt.term, tt.last, false); got != tt.want {
			t.Errorf("RequestVote(%s): granted = %v, want %v", tt.name, got, tt.want)
		}
	}
	if _, _, err := f.Handle(now, &raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: 6}, nil); err != nil {
		t.Fatal(err)
	}
	if requestVote(2, 7, upToDate, false) || !requestVote(1, 7, upToDate, false) {
		t.Error("during contact with a leader, another candidate got the vote or the leader did not; want only the leader to get it")
	}
	if _, _, err := f.Handle(now, &raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: 7}, nil); err != nil {
		t.Fatal(err)
	}
	diskFull = true
	if requestVote(2, 8, upToDate, true) {
		t.Error("RequestVote was granted although the vote could not be saved, want it denied")
	}
	diskFull = false
	if !requestVote(2, 8, upToDate, true) {
		t.Error("RequestVote for a leadership transfer was denied during contact with the leader, want it granted")
	}
	now = now.Add(protocol.LeaderContactWindow)
	if !requestVote(1, 9, upToDate, false) {
		t.Error("RequestVote was denied after LeaderContactWindow without contact, want it granted")
	}
}

// TestMemoryUsage checks that entries without data count toward MemoryUsage, and that their
// extensions are dropped.
func TestMemoryUsage(t *testing.T) {
	f := newFollower()
	a := &raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: 1}
	for i := range uint64(1000) {
		e := entry(1, i+1, raft.LogNoop, "")
		e.Extensions = raftentry.Checksum(e)
		a.Entries = append(a.Entries, e)
	}
	if _, _, err := f.Handle(time.Unix(0, 0), a, nil); err != nil || f.MemoryUsage() < 100_000 ||
		f.log[0].Extensions != nil {
		t.Errorf("Handle(1000 empty entries) = %v, MemoryUsage() = %d, %d extension bytes kept; want nil, >= 100000, 0",
			err, f.MemoryUsage(), len(f.log[0].Extensions))
	}
}

// TestRefusedSnapshot has a leader repeatedly send an oversized state. A rejected snapshot is not
// kept, so it must not count toward MemoryUsage.
func TestRefusedSnapshot(t *testing.T) {
	f := newFollower()
	large := must.Get((&fsm.State{
		Level:    fsm.Level,
		Cluster:  fsm.ClusterID{1},
		Document: fsm.Document{Groups: []fsm.Group{{Name: strings.Repeat("x", maxStateSize)}}},
	}).Encode())(t)
	for range 2 {
		s := &raft.InstallSnapshotRequest{
			RPCHeader:     headerFrom(1),
			Term:          5,
			LastLogIndex:  9,
			LastLogTerm:   5,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		if _, _, err := f.Handle(time.Unix(0, 0), s, large); err == nil ||
			!strings.Contains(err.Error(), "the maximum is") || f.MemoryUsage() != 0 {
			t.Errorf("Handle(oversized snapshot) = %v, MemoryUsage() = %d; want a size limit error and 0",
				err, f.MemoryUsage())
		}
	}
}
