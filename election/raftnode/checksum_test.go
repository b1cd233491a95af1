package raftnode

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

// wantStoppedByCorruption checks that h stops by itself, and leaves it stopped.
func wantStoppedByCorruption(t *testing.T, h *host) {
	t.Helper()
	waitUntil(t, h.self.Name+" stops", func() bool { return h.local.raft.Load() == nil })
	if err := h.stop(); !errors.Is(err, raftlog.ErrCorrupt) {
		t.Errorf("Run() on %s = %v, want raftlog.ErrCorrupt", h.self.Name, err)
	}
	h.stop = nil
}

func TestLeaderDoesNotReplicateCorruptEntry(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		leader, behind := l.hosts[0], l.hosts[2]
		must.Do(t, behind.stop())
		for range 3 { // the leader has already read the first entry for its retries
			l.propose(leader, assign(leader, leader.self.ID))
			time.Sleep(10 * time.Millisecond)
		}
		index := leader.AppliedIndex()
		raftlogtest.Corrupt(t, leader.log, index)
		l.start(2)
		wantStoppedByCorruption(t, leader)
		waitUntil(t, "n3 has the intact entry from n2", func() bool { return behind.AppliedIndex() >= index })
	})
}

func TestCorruptEntryIsNotApplied(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		index := h.AppliedIndex()
		must.Do(t, h.stop())
		l.start(0)
		raftlogtest.Corrupt(t, h.log, index) // after the check at startup, and before the election
		wantStoppedByCorruption(t, h)
		if got := h.AppliedIndex(); got >= index {
			t.Errorf("AppliedIndex() = %d, want less than the corrupt entry %d", got, index)
		}
	})
}

// A leader of an earlier version can resend an entry that its disk has changed.
func TestCorruptEntryFromLeaderIsNoDivergence(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.form()
		follower := l.hosts[1]
		e := new(raft.Log)
		must.Do(t, follower.log.GetLog(follower.AppliedIndex(), e))
		e.Data = append([]byte(" "), e.Data...)
		request := &raft.AppendEntriesRequest{Term: e.Term, Entries: []*raft.Log{e}}
		if err := checkDivergence(follower.local.raft.Load(), follower.stores, request); err != nil {
			t.Errorf("checkDivergence(corrupt copy of entry %d) = %v, want nil", e.Index, err)
		}
		e.Extensions = raftentry.Checksum(e)
		if err := checkDivergence(follower.local.raft.Load(), follower.stores, request); err == nil {
			t.Errorf("checkDivergence(different entry %d with a valid checksum) = nil, want an error", e.Index)
		}
	})
}
