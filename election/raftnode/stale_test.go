package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

// A leader is cut off with uncommitted entries, catches up from a snapshot, and leads again. A node
// that joins then must not apply those entries, even if an earlier release has left them on disk.
func TestUncommittedEntriesBelowSnapshot(t *testing.T) {
	for _, earlierRelease := range []bool{false, true} {
		t.Run(fmt.Sprint("earlier release=", earlierRelease), func(t *testing.T) {
			withLAN(t, 4, func(t *testing.T, l *lan) {
				n1, n4 := l.hosts[0], l.hosts[3]
				oldLog := leaveUncommittedEntry(t, l)
				catchUpFromSnapshot(t, l)
				if earlierRelease {
					must.Do(t, n1.stop())
					kept := raft.NewInmemStore()
					must.Do(t, kept.StoreLogs(slices.Concat(oldLog, raftlogtest.Entries(t, n1.log))))
					n1.log = kept
					l.start(0)
					time.Sleep(5 * time.Second)
				}
				must.Do(t, n1.Campaign(t.Context()))
				waitUntil(t, "n1 leads", func() bool { return n1.Leader().Self })
				must.Do(t, n1.AddNonvoter(t.Context(), n4.self))
				waitUntil(t, "n4 has caught up", func() bool { return n4.AppliedIndex() >= n1.AppliedIndex() })
				events, _, _ := n4.sink.all()
				for _, e := range events {
					if e.Command.Drain != nil {
						t.Errorf("n4 applied entry %d of term %d, which was never committed",
							e.State.Index, e.State.Term)
					}
				}
			})
		})
	}
}

func leadCommand(h *host) fsm.Command { return fsm.Command{Lead: &fsm.Lead{Node: h.self.ID}} }

// leaveUncommittedEntry forms a cluster of the first three hosts, and stops its leader n1 with a
// Drain command that no other node has. It returns the log of n1.
func leaveUncommittedEntry(t *testing.T, l *lan) []*raft.Log {
	for i := range l.hosts {
		l.start(i)
	}
	n1, nodes := l.hosts[0], l.nodes()[:3]
	must.Do(t, errors.Join(n1.Bootstrap(t.Context(), nodes), n1.Campaign(t.Context())))
	l.propose(l.leader(), fsm.Command{
		Form: &fsm.Form{Cluster: instance(99), Name: "prod", Nodes: nodes, Document: document()},
	})
	for n1.Stats().LastIndex < 63 { // a request has 64 entries
		l.propose(n1, leadCommand(n1))
	}
	time.Sleep(time.Second)
	l.partition(0)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := n1.Propose(ctx, fsm.Command{Drain: &fsm.Drain{Node: nodes[1].ID}}); !errors.Is(err, ErrUnknownOutcome) {
		t.Fatalf("Propose() on a partitioned leader = %v, want ErrUnknownOutcome", err)
	}
	must.Do(t, n1.stop())
	return raftlogtest.Entries(t, n1.log)
}

// catchUpFromSnapshot starts n1 after the other nodes have compacted their logs.
func catchUpFromSnapshot(t *testing.T, l *lan) {
	n1 := l.hosts[0]
	next := l.leaderExcept(n1)
	for range snapshotThreshold {
		l.propose(next, leadCommand(next))
	}
	time.Sleep(time.Second)
	for _, h := range l.hosts[1:3] {
		must.Do(t, h.local.raft.Load().Snapshot().Error())
	}
	// Begin another term, or the leader would still retry the request that replaces the entry.
	other := l.hosts[1]
	if other == next {
		other = l.hosts[2]
	}
	must.Do(t, other.Campaign(t.Context()))
	time.Sleep(5 * time.Second)
	l.start(0)
	waitUntil(t, "n1 has caught up", func() bool { return n1.AppliedIndex() >= next.AppliedIndex() })
}

// An undeletableStore is a log store on which deletions fail while full is set.
type undeletableStore struct {
	raft.LogStore
	full atomic.Bool
}

func (u *undeletableStore) DeleteRange(first, last uint64) error {
	if u.full.Load() {
		return syscall.ENOSPC
	}
	return u.LogStore.DeleteRange(first, last)
}

// The snapshots of the following tests end with this entry.
const snapshotIndex, snapshotTerm = 10, 3

// afterSnapshot returns a request that continues the log after that snapshot with n entries.
func (fl *fakeLeader) afterSnapshot(term, n uint64) *raft.AppendEntriesRequest {
	entries := fl.log(snapshotIndex+n, 0)[snapshotIndex:]
	for _, e := range entries {
		e.Term = term
	}
	return &raft.AppendEntriesRequest{
		RPCHeader: fl.header(), Term: term, PrevLogEntry: snapshotIndex, PrevLogTerm: snapshotTerm, Entries: entries,
	}
}

// Wherever its old log ended, a follower discards it and accepts the entries after the snapshot.
func TestFollowerContinuesAfterSnapshot(t *testing.T) {
	for _, last := range []uint64{snapshotIndex - 1, snapshotIndex, snapshotIndex + 1, snapshotIndex + 2*trailingLogs} {
		t.Run(fmt.Sprint("the log ends at ", last), func(t *testing.T) {
			withFakeLeader(t, healthyDisk, func(s *fakeLeader) {
				must.Do(t, s.send(s.entries(1, 1, s.log(last, last))))
				s.snapshot(4, snapshotIndex, snapshotTerm)
				raftlogtest.WantEntries(t, "the log after the snapshot", s.to.log, nil)
				if got := s.to.VoterLog(); len(got.Last.Voters) != 3 || !got.LastCommitted {
					t.Errorf("VoterLog() after the snapshot = %+v, want its three voters, committed", got)
				}
				empty := s.afterSnapshot(4, 0)
				empty.LeaderCommitIndex = last + 1
				must.Do(t, s.send(empty))
				if got := s.to.Stats().Applied; got != snapshotIndex {
					t.Errorf("applied index after a request without entries = %d, want %d", got, snapshotIndex)
				}
				// The leader repeats a request, and its successor overwrites the entries.
				for _, a := range []*raft.AppendEntriesRequest{
					s.afterSnapshot(4, 3), s.afterSnapshot(4, 3), s.afterSnapshot(5, 2),
				} {
					must.Do(t, s.send(a))
					raftlogtest.WantEntries(t, "the log after a request", s.to.log, a.Entries)
				}
				if got := s.to.Stats().LastIndex; got != snapshotIndex+2 {
					t.Errorf("Stats().LastIndex = %d, want %d", got, snapshotIndex+2)
				}
			})
		})
	}
}

// Stale entries that cannot be deleted stay hidden, also after a restart, and nothing is appended
// to them.
func TestStaleEntriesOnFullDisk(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			disk := &undeletableStore{LogStore: raft.NewInmemStore()}
			withFakeLeader(t, func(l *lan) { l.hosts[2].log = disk }, func(s *fakeLeader) {
				old := s.log(snapshotIndex+2*trailingLogs, 0)
				must.Do(t, s.send(s.entries(1, 1, old)))
				disk.full.Store(true)
				s.snapshot(4, snapshotIndex, snapshotTerm)
				if restart {
					must.Do(t, s.to.stop())
					s.l.start(2)
					s.Connect(s.to.local.addr, s.l.trans[s.to.local.addr])
				}
				synctest.Wait()
				if _, health, _ := s.to.sink.all(); len(health) == 0 || !errors.Is(health[0].Err, syscall.ENOSPC) {
					t.Errorf("disk health reports = %+v, want ENOSPC", health)
				}
				request := s.afterSnapshot(4, 2)
				if err := s.send(request); err == nil {
					t.Error("AppendEntries succeeded before the stale entries were deleted, want a rejection")
				}
				raftlogtest.WantEntries(t, "the readable log on a full disk", s.to.stores.Log, nil)
				raftlogtest.WantEntries(t, "the stored log on a full disk", disk, old)
				disk.full.Store(false)
				must.Do(t, s.send(request))
				raftlogtest.WantEntries(t, "the stored log once the disk has space", disk, request.Entries)
			})
		})
	}
}

// A node that led with a log that it has discarded would leave a gap in it.
func TestNoAppendAfterDiscardedEntries(t *testing.T) {
	withFakeLeader(t, healthyDisk, func(s *fakeLeader) {
		must.Do(t, s.send(s.entries(1, 1, s.log(snapshotIndex+2, 0))))
		s.snapshot(4, snapshotIndex, snapshotTerm)
		if err := s.to.stores.Log.StoreLog(raftlogtest.Noop(5, snapshotIndex+3)); err == nil {
			t.Error("StoreLog(the entry after the discarded ones) = nil, want an error")
		}
	})
}
