package raftlog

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

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/diskhealth"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

// The checksum is part of the stored format.
func TestEntryChecksumFormat(t *testing.T) {
	if got, want := fmt.Sprintf("%x", raftentry.Checksum(raftlogtest.Command(2, 3))), "e5e07ea8"; got != want {
		t.Errorf("raftentry.Checksum() = %s, want %s", got, want)
	}
}

func dumpLog(t *testing.T, s *Stores) (text string) {
	t.Helper()
	first, last, err := s.logBounds()
	must.Do(t, err)
	for i := first; i <= last; i++ {
		var e raft.Log
		must.Do(t, s.Log.GetLog(i, &e))
		text += fmt.Sprintf("%d/%d %v %q\n", e.Term, e.Index, e.Type, e.Data)
	}
	return text
}

// After a bit flip in the key or the value of an entry, the log is either rejected or unchanged.
func TestFlippedBitInLog(t *testing.T) {
	d := newDir(t)
	s := reopen(t, d)
	must.Do(t, s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "a"), raftlogtest.Noop(2, 2), raftlogtest.Command(2, 3), raftlogtest.Command(3, 4)}))
	want := dumpLog(t, s)
	must.Do(t, s.Close())
	intact := must.Get(os.ReadFile(d.logFile()))(t)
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
		must.Do(t, os.WriteFile(d.logFile(), damaged, 0o600))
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
		must.Do(t, s.Close())
	}
	if rejected == 0 {
		t.Errorf("no flip in bytes %d to %d was rejected, want these bytes to hold the entries", start, end)
	}
}

func TestFlippedBitInBucketName(t *testing.T) {
	for name, flipped := range map[string]string{"logs": "logr", "conf": "cong"} {
		d := newDir(t)
		must.Do(t, reopen(t, d).Close())
		intact := must.Get(os.ReadFile(d.logFile()))(t)
		must.Do(t, os.WriteFile(d.logFile(), bytes.ReplaceAll(intact, []byte(name), []byte(flipped)), 0o600))
		if _, err := openAsDaemon(d); err == nil || !strings.Contains(err.Error(), "is corrupt") {
			t.Errorf("Open() without the bucket %s = %v, want it to report corruption", name, err)
		}
	}
}

func TestCorruptEntryAfterSnapshotIsRefused(t *testing.T) {
	d := dirWithCorruptEntry(t, 3)
	_, openErr := d.open()
	_, readErr := OpenReadOnly(d.describe(), hclog.NewNullLogger(), diskhealth.NewMonitor(time.Second))
	for call, err := range map[string]error{"Open": openErr, "OpenReadOnly": readErr} {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s() = %v, want ErrCorrupt", call, err)
		}
	}
}

func TestCorruptEntryAtSnapshotIsRefused(t *testing.T) {
	if _, err := openAsDaemon(dirWithCorruptEntry(t, 2)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open() = %v, want ErrCorrupt", err)
	}
}

func TestCorruptEntryInSnapshotIsDiscarded(t *testing.T) {
	s := must.Get(openAsDaemon(dirWithCorruptEntry(t, 1)))(t)
	defer s.Close()
	if got, want := dumpLog(t, s), "1/2 LogCommand \"{}\"\n1/3 LogCommand \"{}\"\n"; got != want {
		t.Errorf("log after Open() = %q, want %q", got, want)
	}
	if got, want := s.Voters.Current(), (election.VoterLog{Last: raftlogtest.VoterSet(1, 1, "abc"), LastCommitted: true}); !got.Equal(want) {
		t.Errorf("voter log after Open() = %+v, want %+v", got, want)
	}
}

// dirWithCorruptEntry returns a directory with three entries and a snapshot of the first two.
func dirWithCorruptEntry(t *testing.T, index uint64) *testDir {
	d := newDir(t)
	s := reopen(t, d)
	must.Do(t, s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abc"), raftlogtest.Command(1, 2), raftlogtest.Command(1, 3)}))
	takeSnapshot(t, s, 1, 2, 1, "abc", &fsm.State{Level: fsm.Level, Index: 2, Term: 1})
	raftlogtest.Corrupt(t, s.Log.LogStore, index)
	must.Do(t, s.Close())
	return d
}

// A version without checksums, which uses the file directly, truncates, overwrites and appends. The
// log then opens, and all its entries are protected.
func TestChecksumsAfterDowngrade(t *testing.T) {
	d := newDir(t)
	s := reopen(t, d)
	must.Do(t, s.Log.StoreLogs([]*raft.Log{raftlogtest.Members(1, 1, "abc"), raftlogtest.Command(1, 2), raftlogtest.Command(1, 3)}))
	must.Do(t, s.Log.LogStore.DeleteRange(3, 3))
	must.Do(t, s.Log.LogStore.StoreLogs([]*raft.Log{raftlogtest.Noop(2, 2), raftlogtest.Command(2, 3), raftlogtest.Command(2, 4)}))
	want := dumpLog(t, s)
	must.Do(t, s.Close())
	s = must.Get(openAsDaemon(d))(t)
	defer s.Close()
	if got := dumpLog(t, s); got != want {
		t.Errorf("log after the upgrade:\n%swant\n%s", got, want)
	}
	for i := uint64(1); i <= 4; i++ {
		e := raftlogtest.Corrupt(t, s.Log.LogStore, i)
		if err := s.Log.GetLog(i, new(raft.Log)); !errors.Is(err, raftentry.ErrMismatch) {
			t.Errorf("GetLog(corrupt entry %d) = %v, want a checksum mismatch", i, err)
		}
		if err := s.Log.StoreLog(e); !errors.Is(err, raftentry.ErrMismatch) {
			t.Errorf("StoreLog(corrupt entry %d) = %v, want a checksum mismatch", i, err)
		}
	}
}
