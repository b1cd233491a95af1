package raftvoter

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol/rafttiming"
	"github.com/quorate/quorate/tests/testutil/must"
)

// from returns the header of a server's messages.
func from(n byte) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(fsm.InstanceID{n}.String()), Addr: []byte{'a' + n}}
}

func entry(term, index uint64, kind raft.LogType, data string) *raft.Log {
	return &raft.Log{Term: term, Index: index, Type: kind, Data: []byte(data)}
}

// TestInvalidMessagesAreRejected begins with three entries of term 2, of which two are committed.
// None of the messages may change anything. The library would end the process by some of them.
func TestInvalidMessagesAreRejected(t *testing.T) {
	now := time.Unix(0, 0)
	f := New(Record{}, func(Record) error { return nil })
	first := &raft.AppendEntriesRequest{
		RPCHeader:         from(1),
		Term:              2,
		LeaderCommitIndex: 2,
		Entries: []*raft.Log{entry(2, 1, raft.LogNoop, ""), entry(2, 2, raft.LogNoop, ""),
			entry(2, 3, raft.LogNoop, "")},
	}
	if r, _, err := f.Handle(now, first, nil); err != nil || !r.(*raft.AppendEntriesResponse).Success {
		t.Fatal(r, err)
	}
	after := func(prev uint64, entries ...*raft.Log) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{
			RPCHeader:         from(1),
			Term:              5,
			PrevLogEntry:      prev,
			PrevLogTerm:       2,
			Entries:           entries,
			LeaderCommitIndex: 99,
		}
	}
	noop := func(term, index uint64) *raft.Log { return entry(term, index, raft.LogNoop, "") }
	for _, tt := range []struct {
		what     string
		request  any
		snapshot string
		want     string
	}{
		{"a list of servers that is none", after(3, entry(5, 4, raft.LogConfiguration, "x")), "",
			"invalid server list"},
		{"a very long one", after(3, entry(5, 4, raft.LogConfiguration, strings.Repeat("x", maxConfigurationSize+1))),
			"", "65537 bytes"},
		{"a gap", after(3, noop(5, 4), noop(5, 7)), "", "not followed by the next entry"},
		{"a gap at once", after(3, noop(5, 5)), "", "not followed by the next entry"},
		{"terms that fall", after(3, noop(5, 4), noop(4, 5)), "", "not followed by the next entry"},
		{"an entry of the future", after(3, noop(6, 4)), "", "not followed by the next entry"},
		{"no entry", after(3, nil), "", "not followed by the next entry"},
		{"a term near the end", &raft.AppendEntriesRequest{RPCHeader: from(1), Term: ^uint64(0) - 1}, "",
			"invalid request"},
		{"nobody", &raft.AppendEntriesRequest{Term: 5}, "", "invalid request"},
		{"another past", after(1, noop(5, 2)), "", "has diverged"},
		{"an earlier entry of another term",
			&raft.AppendEntriesRequest{RPCHeader: from(1), Term: 5, PrevLogEntry: 2, PrevLogTerm: 1}, "",
			"has diverged"},
		{"a command of nobody", after(3, entry(5, 4, raft.LogCommand, "{}")), "", "apply entry 4"},
		{"a snapshot that is none",
			&raft.InstallSnapshotRequest{RPCHeader: from(1), Term: 5, LastLogIndex: 9, LastLogTerm: 5}, "x",
			"snapshot"},
		{"a snapshot that grows",
			&raft.InstallSnapshotRequest{RPCHeader: from(1), Term: 5, LastLogIndex: 9, LastLogTerm: 5},
			strings.Repeat("{}", maxJSONObjects+1), "400001 objects"},
		{"to lead", &raft.TimeoutNowRequest{RPCHeader: from(1)}, "", "cannot become the leader"},
	} {
		_, news, err := f.Handle(now, tt.request, []byte(tt.snapshot))
		if err == nil || !strings.Contains(err.Error(), tt.want) || f.applied != 2 {
			t.Errorf("%s: %v, %v, and %d entries are applied; want %q", tt.what, news, err, f.applied, tt.want)
		}
	}
}

// TestLargeEntries sends as many configurations as fit into one request. A cluster that has applied
// large configurations must still be able to add the witness.
func TestLargeEntries(t *testing.T) {
	f := New(Record{}, func(Record) error { return nil })
	a := &raft.AppendEntriesRequest{RPCHeader: from(1), Term: 2}
	for i := range uint64(64) {
		a.Entries = append(a.Entries, entry(2, i+1, raft.LogNoop, strings.Repeat("x", 1<<19)))
	}
	for _, commit := range []uint64{0, 64} {
		a.LeaderCommitIndex = commit
		r, _, err := f.Handle(time.Unix(0, 0), a, nil)
		if err != nil || !r.(*raft.AppendEntriesResponse).Success {
			t.Fatal(r, err)
		}
		if held := f.MemoryUsage() > 32<<20-1; held != (commit == 0) {
			t.Errorf("after a commit of %d entries it weighs %d bytes", commit, f.MemoryUsage())
		}
	}
}

// TestCommitsOnlyReceivedEntries keeps an entry of a leader that is gone, and hears of a commit
// beyond what the next leader has sent. That entry was never committed.
func TestCommitsOnlyReceivedEntries(t *testing.T) {
	f := New(Record{}, func(Record) error { return nil })
	for _, a := range []*raft.AppendEntriesRequest{
		{
			RPCHeader: from(1),
			Term:      2,
			Entries:   []*raft.Log{entry(2, 1, raft.LogNoop, ""), entry(2, 2, raft.LogNoop, "")},
		},
		{RPCHeader: from(2), Term: 3, PrevLogEntry: 1, PrevLogTerm: 2, LeaderCommitIndex: 2},
	} {
		if _, _, err := f.Handle(time.Unix(0, 0), a, nil); err != nil {
			t.Fatal(err)
		}
	}
	if f.applied != 1 {
		t.Errorf("%d entries are applied, and 1 is known to be committed", f.applied)
	}
}

// TestVotes sends vote requests and checks that a denied request changes no state.
func TestVotes(t *testing.T) {
	now := time.Unix(0, 0)
	full := false
	f := New(Record{Term: 4, Vote: "b", Last: Position{3, 7}}, func(Record) error {
		if full {
			return errors.New("no space")
		}
		return nil
	})
	ask := func(by byte, term uint64, last Position, transfer bool) bool {
		t.Helper()
		was := f.record
		header := from(by)
		if by == 0 {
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
		if !granted && f.record != was {
			t.Errorf("a refusal changes %+v to %+v", was, f.record)
		}
		return granted
	}
	enough := Position{3, 7}
	could := &raft.RequestPreVoteRequest{RPCHeader: from(2), Term: 4, LastLogTerm: 3, LastLogIndex: 7}
	if r, _, err := f.Handle(now, could, nil); err != nil || !r.(*raft.RequestPreVoteResponse).Granted {
		t.Error("after a vote for a host that is lost the other one never stands for election") // it loses this term, and wins the next one
	}
	for _, tt := range []struct {
		what string
		by   byte
		term uint64
		last Position
		want bool
	}{
		{"an earlier term", 1, 3, enough, false},
		{"the vote is given", 2, 4, enough, false},
		{"it has the vote", 1, 4, enough, true},
		{"an entry too few", 2, 5, Position{3, 6}, false},
		{"an earlier leader's log", 2, 5, Position{2, 99}, false},
		{"a shorter log of a later leader", 2, 5, Position{4, 1}, true},
		{"a term near the end", 2, maxTerm, enough, false},
		{"an address of many bytes", 0, 5, enough, false}, // the vote would be on the disk
	} {
		if got := ask(tt.by, tt.term, tt.last, false); got != tt.want {
			t.Errorf("%s: %v, want %v", tt.what, got, tt.want)
		}
	}
	if _, _, err := f.Handle(now, &raft.AppendEntriesRequest{RPCHeader: from(1), Term: 6}, nil); err != nil {
		t.Fatal(err)
	}
	if ask(2, 7, enough, false) || !ask(1, 7, enough, false) {
		t.Error("while a leader is heard, only that one may have the vote")
	}
	if _, _, err := f.Handle(now, &raft.AppendEntriesRequest{RPCHeader: from(1), Term: 7}, nil); err != nil {
		t.Fatal(err)
	}
	full = true
	if ask(2, 8, enough, true) {
		t.Error("a vote that is not on the disk")
	}
	full = false
	if !ask(2, 8, enough, true) {
		t.Error("who campaigns at once is refused for the leader's sake")
	}
	now = now.Add(rafttiming.LeaderContactWindow)
	if !ask(1, 9, enough, false) {
		t.Error("a leader that is silent still counts")
	}
}

// TestMemoryUsage sends entries that take memory without having data. They must count as long as
// they are kept.
func TestMemoryUsage(t *testing.T) {
	f := New(Record{}, func(Record) error { return nil })
	a := &raft.AppendEntriesRequest{RPCHeader: from(1), Term: 1}
	for i := range uint64(1000) {
		e := entry(1, i+1, raft.LogNoop, "")
		e.Extensions = make([]byte, 1<<10)
		a.Entries = append(a.Entries, e)
	}
	if _, _, err := f.Handle(time.Unix(0, 0), a, nil); err != nil || f.MemoryUsage() < 100_000 ||
		f.log[0].Extensions != nil {
		t.Errorf("%v, 1000 entries count as %d bytes, and %d bytes beside the first are kept",
			err, f.MemoryUsage(), len(f.log[0].Extensions))
	}
}

// TestRefusedSnapshot has a leader repeatedly send an oversized state. A rejected snapshot is not
// kept, so it must not count toward MemoryUsage.
func TestRefusedSnapshot(t *testing.T) {
	f := New(Record{}, func(Record) error { return nil })
	large := must.Get((&fsm.State{
		Cluster:  fsm.ClusterID{1},
		Document: fsm.Document{Groups: []fsm.Group{{Name: strings.Repeat("x", maxStateSize)}}},
	}).Encode())(t)
	for range 2 {
		s := &raft.InstallSnapshotRequest{
			RPCHeader:     from(1),
			Term:          5,
			LastLogIndex:  9,
			LastLogTerm:   5,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		if _, _, err := f.Handle(time.Unix(0, 0), s, large); err == nil ||
			!strings.Contains(err.Error(), "the maximum is") || f.MemoryUsage() != 0 {
			t.Errorf("%v; it counts as %d bytes", err, f.MemoryUsage())
		}
	}
}
