package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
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
					must.Do(t, kept.StoreLogs(slices.Concat(oldLog, storedEntries(t, n1.log))))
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
	return storedEntries(t, n1.log)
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
		must.Do(t, h.Node.raft.Load().Snapshot().Error())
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

// storedEntries returns all entries that can be read from a store.
func storedEntries(t *testing.T, store raft.LogStore) (entries []*raft.Log) {
	t.Helper()
	for i := range must.Get(store.LastIndex())(t) {
		if e := new(raft.Log); store.GetLog(i+1, e) == nil {
			entries = append(entries, e)
		}
	}
	return entries
}

func wantEntries(t *testing.T, what string, store raft.LogStore, want []*raft.Log) {
	t.Helper()
	positions := func(entries []*raft.Log) (out []position) {
		for _, e := range entries {
			out = append(out, position{Term: e.Term, Index: e.Index})
		}
		return out
	}
	if got := positions(storedEntries(t, store)); !slices.Equal(got, positions(want)) {
		t.Errorf("{index term} of %s = %v, want %v", what, got, positions(want))
	}
}

// commands returns the entries from first to last, all of one term.
func commands(term, first, last uint64) (entries []*raft.Log) {
	for i := first; i <= last; i++ {
		entries = append(entries, command(term, i))
	}
	return entries
}

// An undeletableStore is a log store on which deletions fail while full is set.
type undeletableStore struct {
	*raft.InmemStore
	full atomic.Bool
}

func (u *undeletableStore) DeleteRange(first, last uint64) error {
	if u.full.Load() {
		return syscall.ENOSPC
	}
	return u.InmemStore.DeleteRange(first, last)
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
				wantEntries(t, "the log after the snapshot", s.to.log, nil)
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
					wantEntries(t, "the log after a request", s.to.log, a.Entries)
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
			disk := &undeletableStore{InmemStore: raft.NewInmemStore()}
			withFakeLeader(t, func(l *lan) { l.hosts[2].log = disk }, func(s *fakeLeader) {
				old := s.log(snapshotIndex+2*trailingLogs, 0)
				must.Do(t, s.send(s.entries(1, 1, old)))
				disk.full.Store(true)
				s.snapshot(4, snapshotIndex, snapshotTerm)
				if restart {
					must.Do(t, s.to.stop())
					s.l.start(2)
					s.Connect(s.to.addr, s.l.trans[s.to.addr])
				}
				synctest.Wait()
				if _, health, _ := s.to.sink.all(); len(health) == 0 || !errors.Is(health[0].Err, syscall.ENOSPC) {
					t.Errorf("disk health reports = %+v, want ENOSPC", health)
				}
				request := s.afterSnapshot(4, 2)
				if err := s.send(request); err == nil {
					t.Error("AppendEntries succeeded before the stale entries were deleted, want a rejection")
				}
				wantEntries(t, "the readable log on a full disk", s.to.stores.log, nil)
				wantEntries(t, "the stored log on a full disk", disk, old)
				disk.full.Store(false)
				must.Do(t, s.send(request))
				wantEntries(t, "the stored log once the disk has space", disk, request.Entries)
			})
		})
	}
}

// A crash after the snapshot was stored, or an earlier release, has left these logs.
func TestStaleEntriesAtStartup(t *testing.T) {
	for name, tt := range map[string]struct{ stale, valid []*raft.Log }{
		"the log contains the snapshot": {nil, commands(3, 1, 12)},
		"the log follows the snapshot":  {nil, commands(3, 11, 12)},
		"the log ends earlier":          {commands(2, 1, 9), nil},
		"the log ends in another term":  {commands(2, 1, 10), nil},
		"an older term goes beyond it":  {append(commands(2, 1, 11), members(2, 12, "ab")), nil},
		"a newer term goes beyond it":   {append(commands(4, 1, 11), members(4, 12, "ab")), nil},
		"only an older term follows it": {commands(2, 11, 12), nil},
		"entries follow a gap":          {commands(2, 1, 9), commands(3, 11, 12)},
		"a gap precedes its last entry": {commands(2, 1, 4), commands(3, 8, 12)},
	} {
		t.Run(name, func(t *testing.T) {
			d := openDir(t, t.TempDir())
			s := reopen(t, d)
			all := slices.Concat(tt.stale, tt.valid)
			must.Do(t, s.log.LogStore.StoreLogs(all)) // without checksums
			state := &fsm.State{Index: snapshotIndex, Term: snapshotTerm}
			takeSnapshot(t, s, snapshotTerm, snapshotIndex, 1, "abc", state)
			must.Do(t, s.close())

			s = must.Get(openAsDaemon(d))(t)
			defer s.close()
			wantEntries(t, "the readable log", s.log, tt.valid)
			if got := s.voters.current(); len(got.Last.Voters) != 3 || !got.LastCommitted {
				t.Errorf("voter log = %+v, want the snapshot's three voters, committed", got)
			}
			wantLast := uint64(snapshotIndex)
			if tt.valid != nil {
				wantLast = tt.valid[len(tt.valid)-1].Index
			}
			if s.atStart.LastCommand != wantLast || s.atStart.LastTerm != snapshotTerm {
				t.Errorf("StartupLogPosition = %+v, want command %d and term %d", s.atStart, wantLast, snapshotTerm)
			}
			must.Do(t, s.onRestore())
			wantEntries(t, "the stored log after the restore", s.log.LogStore, tt.valid)
			// A release that does not know the rule makes these checks on the stored log.
			first, last := must.Get(s.log.LogStore.FirstIndex())(t), must.Get(s.log.LogStore.LastIndex())(t)
			must.Do(t, s.checkContiguous(snapshotIndex, first, last))
			must.Get(s.verifyLog(snapshotIndex, first, last))(t)
		})
	}
}

func TestCorruptSnapshotTermDiscardsNothing(t *testing.T) {
	d := openDir(t, t.TempDir())
	s := reopen(t, d)
	must.Do(t, s.log.StoreLogs(commands(snapshotTerm, 1, snapshotIndex+2)))
	takeSnapshot(t, s, snapshotTerm^1, snapshotIndex, 1, "abc", &fsm.State{Index: snapshotIndex, Term: snapshotTerm})
	must.Do(t, s.close())
	if _, err := openAsDaemon(d); err == nil || !strings.Contains(err.Error(), "is corrupt") {
		t.Errorf("Open() with a wrong term in the snapshot's metadata = %v, want it to report corruption", err)
	}
}

// A node that led with a log that it has discarded would leave a gap in it.
func TestNoAppendAfterDiscardedEntries(t *testing.T) {
	withFakeLeader(t, healthyDisk, func(s *fakeLeader) {
		must.Do(t, s.send(s.entries(1, 1, s.log(snapshotIndex+2, 0))))
		s.snapshot(4, snapshotIndex, snapshotTerm)
		if err := s.to.stores.log.StoreLog(noop(5, snapshotIndex+3)); err == nil {
			t.Error("StoreLog(the entry after the discarded ones) = nil, want an error")
		}
	})
}

// A delayed request that continues at one snapshot arrives while the next is being installed. Raft must
// still check its previous entry, or it would store entries below the new snapshot.
func TestDelayedRequestDoesNotMatchReplacedSnapshot(t *testing.T) {
	for restored, wantPrev := range map[position]uint64{{Term: 1, Index: 10}: 0, {Term: 1, Index: 20}: 10} {
		synctest.Test(t, func(t *testing.T) {
			stale := newStaleEntries()
			stale.restored.Store(&position{Term: 1, Index: 10})
			trans := serialTransport{n: &Node{stores: &stores{stale: stale}}, rpcs: make(chan raft.RPC)}
			go func() { // the main loop
				time.Sleep(time.Second)
				stale.restored.Store(&restored)
				<-trans.rpcs
			}()
			request := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 10, PrevLogTerm: 1}
			got := trans.matchSnapshot(t.Context(), raft.RPC{Command: request}).Command.(*raft.AppendEntriesRequest)
			if got.PrevLogEntry != wantPrev {
				t.Errorf("previous entry of a request after the snapshot %v = %d, want %d",
					restored, got.PrevLogEntry, wantPrev)
			}
		})
	}
}
