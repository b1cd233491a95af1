package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/tests/testutil/must"
)

// The checksum is part of the stored format.
func TestEntryChecksumFormat(t *testing.T) {
	if got, want := fmt.Sprintf("%x", raftentry.Checksum(command(2, 3))), "e5e07ea8"; got != want {
		t.Errorf("raftentry.Checksum() = %s, want %s", got, want)
	}
}

// openAsDaemon opens the stores in d with Open.
func openAsDaemon(d *DataDir) (*stores, error) {
	n, err := Open(Config{Self: fsm.Node{ID: d.Instance()}, Dir: d, Sink: &recorder{}, Log: discardLogger()})
	if err != nil {
		return nil, err
	}
	return n.stores, nil
}

func dumpLog(t *testing.T, s *stores) (text string) {
	t.Helper()
	first, last, err := s.logBounds()
	must.Do(t, err)
	for i := first; i <= last; i++ {
		var e raft.Log
		must.Do(t, s.log.GetLog(i, &e))
		text += fmt.Sprintf("%d/%d %v %q\n", e.Term, e.Index, e.Type, e.Data)
	}
	return text
}

// corruptEntry changes the data of a stored entry and keeps its checksum.
func corruptEntry(t *testing.T, store raft.LogStore, index uint64) *raft.Log {
	t.Helper()
	e := new(raft.Log)
	must.Do(t, store.GetLog(index, e))
	e.Data = append([]byte(" "), e.Data...)
	must.Do(t, store.StoreLog(e))
	return e
}

// After a bit flip in the key or the value of an entry, the log is either rejected or unchanged.
func TestFlippedBitInLog(t *testing.T) {
	d := openDir(t, t.TempDir())
	s := reopen(t, d)
	must.Do(t, s.log.StoreLogs([]*raft.Log{members(1, 1, "a"), noop(2, 2), command(2, 3), command(3, 4)}))
	want := dumpLog(t, s)
	must.Do(t, s.close())
	intact := must.Get(os.ReadFile(d.file(fileLog)))(t)
	// The keys and values are adjacent. A value is a MessagePack map of six fields.
	start := bytes.Index(intact, append(binary.BigEndian.AppendUint64(nil, 1), 0x86))
	end := bytes.LastIndex(intact, []byte("Type")) + len("Type") + 1
	const seed = 1
	rng := rand.New(rand.NewPCG(seed, 0))
	rejected := 0
	for offset := start; offset < end; offset++ {
		bit := rng.IntN(8)
		damaged := bytes.Clone(intact)
		damaged[offset] ^= 1 << bit
		must.Do(t, os.WriteFile(d.file(fileLog), damaged, 0o600))
		s, err := openAsDaemon(d)
		if err != nil {
			rejected++
			if !strings.Contains(err.Error(), "is corrupt") {
				t.Fatalf("bit %d of byte %d flipped: Open() = %v, want it to report corruption", bit, offset, err)
			}
			continue
		}
		if got := dumpLog(t, s); got != want {
			t.Fatalf("bit %d of byte %d flipped: Open() accepted the log\n%swant\n%s", bit, offset, got, want)
		}
		must.Do(t, s.close())
	}
	if rejected == 0 {
		t.Errorf("no flip in bytes %d to %d was rejected, want these bytes to hold the entries", start, end)
	}
}

func TestFlippedBitInBucketName(t *testing.T) {
	for name, flipped := range map[string]string{"logs": "logr", "conf": "cong"} {
		d := openDir(t, t.TempDir())
		must.Do(t, reopen(t, d).close())
		intact := must.Get(os.ReadFile(d.file(fileLog)))(t)
		must.Do(t, os.WriteFile(d.file(fileLog), bytes.ReplaceAll(intact, []byte(name), []byte(flipped)), 0o600))
		if _, err := openAsDaemon(d); err == nil || !strings.Contains(err.Error(), "is corrupt") {
			t.Errorf("Open() without the bucket %s = %v, want it to report corruption", name, err)
		}
	}
}

func TestCorruptEntryAfterSnapshotIsRefused(t *testing.T) {
	d := dirWithCorruptEntry(t, 3)
	_, openErr := openAsDaemon(d)
	_, readErr := ReadRecoveryInfo(d, discardLogger())
	recoverErr := Recover(d, fsm.Node{ID: d.Instance()}, instance(98), discardLogger())
	for call, err := range map[string]error{"Open": openErr, "ReadRecoveryInfo": readErr, "Recover": recoverErr} {
		if !errors.Is(err, errCorruptLog) {
			t.Errorf("%s() = %v, want errCorruptLog", call, err)
		}
	}
}

func TestCorruptEntryAtSnapshotIsRefused(t *testing.T) {
	if _, err := openAsDaemon(dirWithCorruptEntry(t, 2)); !errors.Is(err, errCorruptLog) {
		t.Errorf("Open() = %v, want errCorruptLog", err)
	}
}

func TestCorruptEntryInSnapshotIsDiscarded(t *testing.T) {
	s := must.Get(openAsDaemon(dirWithCorruptEntry(t, 1)))(t)
	defer s.close()
	if got, want := dumpLog(t, s), "1/2 LogCommand \"{}\"\n1/3 LogCommand \"{}\"\n"; got != want {
		t.Errorf("log after Open() = %q, want %q", got, want)
	}
	if got, want := s.voters.current(), (election.VoterLog{Last: set(1, 1, "abc"), LastCommitted: true}); !got.Equal(want) {
		t.Errorf("voter log after Open() = %+v, want %+v", got, want)
	}
}

// dirWithCorruptEntry returns a directory with three entries and a snapshot of the first two.
func dirWithCorruptEntry(t *testing.T, index uint64) *DataDir {
	d := openDir(t, t.TempDir())
	s := reopen(t, d)
	must.Do(t, s.log.StoreLogs([]*raft.Log{members(1, 1, "abc"), command(1, 2), command(1, 3)}))
	takeSnapshot(t, s, 1, 2, 1, "abc", &fsm.State{Index: 2, Term: 1})
	corruptEntry(t, s.log.LogStore, index)
	must.Do(t, s.close())
	return d
}

// A version without checksums, which uses the file directly, truncates, overwrites and appends. The
// log then opens, and all its entries are protected.
func TestChecksumsAfterDowngrade(t *testing.T) {
	d := openDir(t, t.TempDir())
	s := reopen(t, d)
	must.Do(t, s.log.StoreLogs([]*raft.Log{members(1, 1, "abc"), command(1, 2), command(1, 3)}))
	must.Do(t, s.log.LogStore.DeleteRange(3, 3))
	must.Do(t, s.log.LogStore.StoreLogs([]*raft.Log{noop(2, 2), command(2, 3), command(2, 4)}))
	want := dumpLog(t, s)
	must.Do(t, s.close())
	s = must.Get(openAsDaemon(d))(t)
	defer s.close()
	if got := dumpLog(t, s); got != want {
		t.Errorf("log after the upgrade:\n%swant\n%s", got, want)
	}
	for i := uint64(1); i <= 4; i++ {
		e := corruptEntry(t, s.log.LogStore, i)
		if err := s.log.GetLog(i, new(raft.Log)); !errors.Is(err, raftentry.ErrMismatch) {
			t.Errorf("GetLog(corrupt entry %d) = %v, want a checksum mismatch", i, err)
		}
		if err := s.log.StoreLog(e); !errors.Is(err, raftentry.ErrMismatch) {
			t.Errorf("StoreLog(corrupt entry %d) = %v, want a checksum mismatch", i, err)
		}
	}
}

// wantStoppedByCorruption checks that h stops by itself, and leaves it stopped.
func wantStoppedByCorruption(t *testing.T, h *host) {
	t.Helper()
	waitUntil(t, h.self.Name+" stops", func() bool { return h.Node.raft.Load() == nil })
	if err := h.stop(); !errors.Is(err, errCorruptLog) {
		t.Errorf("Run() on %s = %v, want errCorruptLog", h.self.Name, err)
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
		corruptEntry(t, leader.log, index)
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
		corruptEntry(t, h.log, index) // after the check at startup, and before the election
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
		if err := follower.checkDivergence(request); err != nil {
			t.Errorf("checkDivergence(corrupt copy of entry %d) = %v, want nil", e.Index, err)
		}
		e.Extensions = raftentry.Checksum(e)
		if err := follower.checkDivergence(request); err == nil {
			t.Errorf("checkDivergence(different entry %d with a valid checksum) = nil, want an error", e.Index)
		}
	})
}
