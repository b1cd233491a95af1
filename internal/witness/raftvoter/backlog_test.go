package raftvoter

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/protocol"
)

// A storingFollower is a Follower with a disk that a test can inspect.
type storingFollower struct {
	*Follower
	t      *testing.T
	now    time.Time
	record Record
	disk   backlog.Backlog
	writes int
	room   int // the largest backlog that the disk accepts; negative if all writes fail
}

func newStoringFollower(t *testing.T) *storingFollower {
	f := &storingFollower{t: t, now: time.Unix(1000, 0), room: backlog.MaxSize}
	f.restart()
	return f
}

func (f *storingFollower) restart() {
	f.Follower = New(f.record, f.disk, func(r Record, b backlog.Backlog) error {
		if b.Size() > f.room {
			return errors.New("no space left on device")
		}
		f.record, f.disk = r, b
		f.writes++
		return nil
	})
}

// request returns a request of host 1 with empty entries of the given terms after prev.
func request(term uint64, prev Position, terms ...uint64) *raft.AppendEntriesRequest {
	a := &raft.AppendEntriesRequest{RPCHeader: headerFrom(1), Term: term, PrevLogTerm: prev.Term, PrevLogEntry: prev.Index}
	for i, entryTerm := range terms {
		a.Entries = append(a.Entries, entry(entryTerm, prev.Index+uint64(i)+1, raft.LogNoop, ""))
	}
	return a
}

// send handles a request with sealed copies of the given size, requires success, and returns the status.
func (f *storingFollower) send(a *raft.AppendEntriesRequest, floor uint64, size int) backlog.Status {
	f.t.Helper()
	e := backlog.Envelope{Floor: floor, Entries: backlog.UnsealedEntries(a)}
	for i := range e.Entries {
		e.Entries[i].Sealed = make([]byte, size)
	}
	response, _, err := f.Handle(f.now, e.AttachTo(a), nil)
	if err != nil || !response.(*raft.AppendEntriesResponse).Success {
		f.t.Fatalf("Handle(%d entries after %d) = %+v, %v; want success", len(a.Entries), a.PrevLogEntry, response, err)
	}
	return backlog.StatusOf(response.(*raft.AppendEntriesResponse))
}

func (f *storingFollower) wantDisk(when string, entries int, end Position) {
	f.t.Helper()
	if len(f.disk.Entries) != entries || f.disk.End() != end {
		f.t.Errorf("%s, the stored backlog has %d entries up to %+v, want %d up to %+v",
			when, len(f.disk.Entries), f.disk.End(), entries, end)
	}
}

func wantStatus(t *testing.T, when string, got, want backlog.Status) {
	t.Helper()
	if got != want {
		t.Errorf("%s, the status = %+v, want %+v", when, got, want)
	}
}

func at(term, index uint64) Position { return Position{Term: term, Index: index} }

var complete = backlog.Status{Complete: true}

// TestBacklogCostsNoExtraWrites checks that a request with entries needs one write, and an idle one none.
func TestBacklogCostsNoExtraWrites(t *testing.T) {
	f := newStoringFollower(t)
	wantStatus(t, "while the hosts keep up", f.send(request(2, at(0, 0), 2, 2), 2, 0), complete)
	f.wantDisk("while the hosts keep up", 0, Position{})
	wantStatus(t, "while a host lags", f.send(request(2, at(2, 2), 2, 2), 0, 1), complete)
	for range 10 {
		f.send(request(2, at(2, 4)), 2, 0)
	}
	f.wantDisk("while a host lags", 2, at(2, 4))
	for range 10 {
		f.send(request(2, at(2, 4)), 4, 0)
	}
	f.wantDisk("after the host has caught up", 0, Position{})
	if f.writes != 3 {
		t.Errorf("the follower wrote %d times, want 3: for each of two requests with entries, and to delete them", f.writes)
	}
}

// TestStoredBacklogEndsAtRecord overwrites the log with entries of an older term, and later resends it after
// a restart. Until the log reaches the record again, a candidate needs the earlier backlog.
func TestStoredBacklogEndsAtRecord(t *testing.T) {
	f := newStoringFollower(t)
	f.send(request(3, at(0, 0), 1, 3), 1, 1)
	wantStatus(t, "after entries of an older term", f.send(request(4, at(1, 1), 2, 2), 0, 1), complete)
	f.wantDisk("after entries of an older term", 1, at(3, 2))
	f.send(request(4, at(2, 3), 4), 0, 1)
	f.wantDisk("after the leader's own entry", 3, at(4, 4))

	f.restart()
	writes := f.writes
	wantStatus(t, "while the log is resent", f.send(request(4, at(0, 0), 1, 2), 0, 1), complete)
	f.send(request(4, at(2, 2), 2, 4), 0, 1)
	f.wantDisk("after the log was resent", 3, at(4, 4))
	if f.writes != writes {
		t.Errorf("resending the log caused %d writes, want none", f.writes-writes)
	}
}

// TestLeaderOfEarlierRelease checks that unsealed entries make the backlog incomplete, and free its space.
func TestLeaderOfEarlierRelease(t *testing.T) {
	f := newStoringFollower(t)
	f.send(request(2, at(0, 0), 2, 2), 1, 1)
	response, _, err := f.Handle(f.now, request(3, at(2, 2), 3), nil)
	if r, ok := response.(*raft.AppendEntriesResponse); err != nil || !ok || !r.Success || r.Addr != nil {
		t.Errorf("Handle() without an envelope = %+v, %v; want success and no status", response, err)
	}
	f.wantDisk("after an unsealed entry", 0, Position{})
	wantStatus(t, "under the next leader", f.send(request(4, at(3, 3), 4), 0, 1), backlog.Status{WantsSnapshot: true})
	if err := f.AddSnapshot(at(3, 3)); err != nil {
		t.Errorf("AddSnapshot() = %v, want nil", err)
	}
	wantStatus(t, "with a snapshot", f.BacklogStatus(), complete)
}

// TestBacklogOfEarlierRun starts with a backlog that a version without backlogs has left behind the record.
func TestBacklogOfEarlierRun(t *testing.T) {
	f := newStoringFollower(t)
	f.send(request(2, at(0, 0), 2, 2), 1, 1)
	f.record.Last.Index++
	f.restart()
	b := f.BacklogFor(f.now, &backlog.FetchRequest{RequestVoteRequest: raft.RequestVoteRequest{RPCHeader: headerFrom(2)}})
	if status := f.BacklogStatus(); status.Complete || len(b.Entries) > 0 {
		t.Errorf("status = %+v with %d entries to serve, want an incomplete backlog and none", status, len(b.Entries))
	}
}

// TestNoRoomForBacklog checks that every request succeeds without room for the backlog, and that the backlog
// recovers when there is room again.
func TestNoRoomForBacklog(t *testing.T) {
	f := newStoringFollower(t)
	f.send(request(2, at(0, 0), 2, 2), 1, backlog.GuaranteedSize)
	f.room = 0
	wantStatus(t, "without room", f.send(request(2, at(2, 2), 2), 0, 1), backlog.Status{})
	if f.record.Last != at(2, 3) {
		t.Errorf("without room for the backlog, the stored record ends at %+v, want entry 3", f.record.Last)
	}
	writes := f.writes
	f.send(request(2, at(2, 3)), 0, 0)
	f.room = -1
	f.send(request(2, at(2, 3)), 2, 0)
	if f.writes != writes {
		t.Errorf("idle requests without room caused %d writes, want none", f.writes-writes)
	}
	f.room = backlog.GuaranteedSize
	wantStatus(t, "with room again", f.send(request(2, at(2, 3)), 0, 0), complete)
	f.wantDisk("with room again", 1, at(2, 3))
}

func TestLargeBacklogWantsSnapshot(t *testing.T) {
	f := newStoringFollower(t)
	got := f.send(request(2, at(0, 0), 2, 2, 2), 0, backlog.CompactSize/2)
	wantStatus(t, "with a large backlog", got, backlog.Status{Complete: true, WantsSnapshot: true})
	if usage := f.MemoryUsage(); usage < f.disk.Size() {
		t.Errorf("MemoryUsage() = %d, want at least the %d bytes of the backlog", usage, f.disk.Size())
	}
}

// TestBacklogFor checks that the witness serves the backlog only to a host that would then get its vote.
func TestBacklogFor(t *testing.T) {
	vote := func(f *storingFollower) {
		r := &raft.RequestVoteRequest{RPCHeader: headerFrom(1), Term: 3, LastLogTerm: 2, LastLogIndex: 2}
		if _, _, err := f.Handle(f.now, r, nil); err != nil {
			t.Fatalf("Handle(a vote request) = %v, want nil", err)
		}
	}
	wait := func(f *storingFollower) { f.now = f.now.Add(protocol.LeaderContactWindow) }
	for name, tt := range map[string]struct {
		before   func(*storingFollower)
		last     uint64
		campaign bool
		want     bool
	}{
		"the leader is silent":    {before: wait, last: 1, want: true},
		"after a restart":         {before: (*storingFollower).restart, last: 1, want: true},
		"the host is up to date":  {before: wait, last: 2},
		"the leader works":        {before: func(*storingFollower) {}, last: 1},
		"a campaign":              {before: func(*storingFollower) {}, last: 1, campaign: true, want: true},
		"another host's election": {before: vote, last: 1, campaign: true},
		"a failed election":       {before: func(f *storingFollower) { vote(f); wait(f) }, last: 1, want: true},
	} {
		f := newStoringFollower(t)
		f.send(request(2, at(0, 0), 2, 2), 1, 1)
		tt.before(f)
		b := f.BacklogFor(f.now, &backlog.FetchRequest{RequestVoteRequest: raft.RequestVoteRequest{
			RPCHeader: headerFrom(2), Term: 1, LastLogTerm: 2, LastLogIndex: tt.last, LeadershipTransfer: tt.campaign,
		}})
		if got := len(b.Entries) > 0; got != tt.want {
			t.Errorf("%s: BacklogFor() has entries: %t, want %t", name, got, tt.want)
		}
	}
}

func TestBacklogIsIncompleteBelowFloor(t *testing.T) {
	f := newStoringFollower(t)
	f.send(request(2, at(0, 0), 2, 2, 2), 3, 0)
	for last, want := range map[uint64]bool{2: false, 3: true} {
		r := &backlog.FetchRequest{RequestVoteRequest: raft.RequestVoteRequest{LastLogTerm: 2, LastLogIndex: last}}
		if got := f.BacklogStatusFor(r).Complete; got != want {
			t.Errorf("with the floor 3, the backlog is complete for a log that ends at %d: %t, want %t", last, got, want)
		}
	}
}
