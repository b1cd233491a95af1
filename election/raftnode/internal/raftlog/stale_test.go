package raftlog

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

// The snapshots of these tests end with this entry.
const snapshotIndex, snapshotTerm = 10, 3

// A crash after the snapshot was stored, or an earlier release, has left these logs.
func TestStaleEntriesAtStartup(t *testing.T) {
	for name, tt := range map[string]struct{ stale, valid []*raft.Log }{
		"the log contains the snapshot": {nil, raftlogtest.Commands(3, 1, 12)},
		"the log follows the snapshot":  {nil, raftlogtest.Commands(3, 11, 12)},
		"the log ends earlier":          {raftlogtest.Commands(2, 1, 9), nil},
		"the log ends in another term":  {raftlogtest.Commands(2, 1, 10), nil},
		"an older term goes beyond it":  {append(raftlogtest.Commands(2, 1, 11), raftlogtest.Members(2, 12, "ab")), nil},
		"a newer term goes beyond it":   {append(raftlogtest.Commands(4, 1, 11), raftlogtest.Members(4, 12, "ab")), nil},
		"only an older term follows it": {raftlogtest.Commands(2, 11, 12), nil},
		"entries follow a gap":          {raftlogtest.Commands(2, 1, 9), raftlogtest.Commands(3, 11, 12)},
		"a gap precedes its last entry": {raftlogtest.Commands(2, 1, 4), raftlogtest.Commands(3, 8, 12)},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDir(t)
			s := reopen(t, d)
			all := slices.Concat(tt.stale, tt.valid)
			must.Do(t, s.Log.LogStore.StoreLogs(all)) // without checksums
			state := &fsm.State{Level: fsm.Level, Index: snapshotIndex, Term: snapshotTerm}
			takeSnapshot(t, s, snapshotTerm, snapshotIndex, 1, "abc", state)
			must.Do(t, s.Close())

			s = must.Get(openAsDaemon(d))(t)
			defer s.Close()
			raftlogtest.WantEntries(t, "the readable log", s.Log, tt.valid)
			if got := s.Voters.Current(); len(got.Last.Voters) != 3 || !got.LastCommitted {
				t.Errorf("voter log = %+v, want the snapshot's three voters, committed", got)
			}
			wantLast := uint64(snapshotIndex)
			if tt.valid != nil {
				wantLast = tt.valid[len(tt.valid)-1].Index
			}
			if s.AtStart.LastCommand != wantLast || s.AtStart.LastTerm != snapshotTerm {
				t.Errorf("StartupLogPosition = %+v, want command %d and term %d", s.AtStart, wantLast, snapshotTerm)
			}
			must.Do(t, s.OnRestore())
			raftlogtest.WantEntries(t, "the stored log after the restore", s.Log.LogStore, tt.valid)
			// A release that does not know the rule makes these checks on the stored log.
			first, last := must.Get(s.Log.LogStore.FirstIndex())(t), must.Get(s.Log.LogStore.LastIndex())(t)
			must.Do(t, s.checkContiguous(snapshotIndex, first, last))
			must.Get(s.verifyLog(snapshotIndex, first, last))(t)
		})
	}
}

func TestCorruptSnapshotTermDiscardsNothing(t *testing.T) {
	d := newDir(t)
	s := reopen(t, d)
	must.Do(t, s.Log.StoreLogs(raftlogtest.Commands(snapshotTerm, 1, snapshotIndex+2)))
	takeSnapshot(t, s, snapshotTerm^1, snapshotIndex, 1, "abc", &fsm.State{Level: fsm.Level, Index: snapshotIndex, Term: snapshotTerm})
	must.Do(t, s.Close())
	if _, err := openAsDaemon(d); err == nil || !strings.Contains(err.Error(), "is corrupt") {
		t.Errorf("Open() with a wrong term in the snapshot's metadata = %v, want it to report corruption", err)
	}
}
