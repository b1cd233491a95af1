package server

import (
	"bufio"
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fakeLeader sends a witness entries of term 1, and uses the backlog as a host would.
type fakeLeader struct {
	*hostileCluster
	last uint64
}

const plainText = "a password"

// append sends one entry for each size, with a sealed copy of that size. The witness must acknowledge them.
func (l *fakeLeader) append(floor uint64, sizes ...int) backlog.Status {
	l.t.Helper()
	a := &raft.AppendEntriesRequest{RPCHeader: l.header(), Term: 1, PrevLogEntry: l.last, PrevLogTerm: min(l.last, 1)}
	for range sizes {
		l.last++
		a.Entries = append(a.Entries, &raft.Log{Term: 1, Index: l.last, Type: raft.LogNoop, Data: []byte(plainText)})
	}
	e := backlog.Envelope{Floor: floor, Entries: backlog.UnsealedEntries(a)}
	for i, size := range sizes {
		e.Entries[i].Sealed = bytes.Repeat([]byte{'s'}, size)
	}
	r := l.mustAccept(e.AttachTo(a))
	return backlog.StatusOf(&r)
}

// mustAccept sends a request, which the witness must acknowledge.
func (l *fakeLeader) mustAccept(a *raft.AppendEntriesRequest) (r raft.AppendEntriesResponse) {
	l.t.Helper()
	var refusal string
	l.exchange(0, a, func(in *bufio.Reader) {
		dec := codec.NewDecoder(in, new(codec.MsgpackHandle))
		must.Do(l.t, dec.Decode(&refusal))
		must.Do(l.t, dec.Decode(&r))
	})
	if !r.Success {
		l.t.Fatalf("the witness refused the entries up to %d (%q), want it to acknowledge them", l.last, refusal)
	}
	return r
}

func (l *fakeLeader) exchange(kind byte, request any, read func(*bufio.Reader)) {
	l.t.Helper()
	conn := must.Get(l.dial(l.t.Context()))(l.t)
	defer conn.Close()
	must.Get(conn.Write([]byte{kind}))(l.t)
	must.Do(l.t, codec.NewEncoder(conn, new(codec.MsgpackHandle)).Encode(request))
	read(bufio.NewReader(conn))
}

func (l *fakeLeader) call(kind byte, request any) (reply backlog.Reply) {
	l.t.Helper()
	l.exchange(kind, request, func(in *bufio.Reader) { reply = must.Get(backlog.ReadReply(in))(l.t) })
	return reply
}

func (l *fakeLeader) fetch() backlog.Reply {
	l.t.Helper()
	return l.call(backlog.KindFetch, l.fetchRequest())
}

func (l *fakeLeader) fetchRequest() *backlog.FetchRequest {
	return &backlog.FetchRequest{RequestVoteRequest: raft.RequestVoteRequest{RPCHeader: l.header()}}
}

func (l *fakeLeader) sendSnapshot(index uint64, size int) backlog.Status {
	l.t.Helper()
	snapshot := backlog.Snapshot{Position: raftvoter.Position{Term: 1, Index: index}, Sealed: make([]byte, size)}
	return l.call(backlog.KindSnapshot, &backlog.SnapshotRequest{RPCHeader: l.header(), Snapshot: snapshot}).Status
}

func snapshotFiles(t *testing.T, dir string) []string {
	return must.Get(filepath.Glob(filepath.Join(dir, "clusters", "*", "*"+snapshotPrefix+"*")))(t)
}

// editDatabase changes the database of a stopped witness.
func editDatabase(t *testing.T, dir string, edit func(*boltTx) error) {
	t.Helper()
	db := must.Get(bbolt.Open(filepath.Join(dir, fileVotes), 0o600, nil))(t)
	must.Do(t, db.Update(edit))
	must.Do(t, db.Close())
	setWriteTime(t, dir, time.Now())
}

// TestBacklogAfterRestart stores a snapshot and three entries, and changes the directory of the stopped
// witness. No change may cost a vote, and the witness must not report a damaged backlog as complete.
func TestBacklogAfterRestart(t *testing.T) {
	flipBit := func(b []byte) []byte {
		b = slices.Clone(b)
		b[len(b)-10] ^= 1 // in the sealed data
		return b
	}
	corruptEntry := func(index uint64) func(*testing.T, string, *fakeLeader) {
		return func(t *testing.T, dir string, l *fakeLeader) {
			editDatabase(t, dir, func(tx *boltTx) error {
				bucket, key := tx.Bucket(bucketBacklogs), entryKey(l.id, index)
				return bucket.Put(key, flipBit(bucket.Get(key)))
			})
		}
	}
	for name, tt := range map[string]struct {
		change       func(t *testing.T, dir string, l *fakeLeader)
		wantEntries  int
		wantComplete bool
	}{
		"unchanged": {func(*testing.T, string, *fakeLeader) {}, 3, true},
		"interrupted writes": {func(t *testing.T, dir string, _ *fakeLeader) {
			clusterDir := filepath.Dir(snapshotFiles(t, dir)[0])
			for _, name := range []string{".backlog-1-4-123", "backlog-1-2", "backlog-2-4"} {
				must.Do(t, os.WriteFile(filepath.Join(clusterDir, name), withChecksum([]byte("x")), 0o600))
			}
		}, 3, true},
		"snapshot lost": {func(t *testing.T, dir string, _ *fakeLeader) {
			must.Do(t, os.Remove(snapshotFiles(t, dir)[0]))
		}, 3, false},
		"corrupt snapshot": {func(t *testing.T, dir string, _ *fakeLeader) {
			path := snapshotFiles(t, dir)[0]
			must.Do(t, os.WriteFile(path, flipBit(must.Get(os.ReadFile(path))(t)), 0o600))
		}, 3, false},
		"corrupt entry":      {corruptEntry(5), 1, false},
		"corrupt last entry": {corruptEntry(6), 0, false},
		"an earlier release has stored more": {func(t *testing.T, dir string, l *fakeLeader) {
			record := raftvoter.Record{Term: 1, Last: raftvoter.Position{Term: 1, Index: 7}}
			editDatabase(t, dir, func(tx *boltTx) error { return putRecord(tx.Bucket(bucketVotes), l.id, record) })
		}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, at := t.TempDir(), freePort(t)
			w, stop := serve(t, dir, at, 9)
			l := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 1)}
			l.append(1, 0, 0, 0, 40, 50, 60)
			l.sendSnapshot(3, 100)
			want := l.fetch()
			stop()
			if stored := must.Get(os.ReadFile(filepath.Join(dir, fileVotes)))(t); bytes.Contains(stored, []byte(plainText)) {
				t.Errorf("%s contains the plain data of an entry, want only sealed copies", fileVotes)
			}
			tt.change(t, dir, l)

			_, stop = serve(t, dir, at, 9)
			defer stop()
			got := l.fetch() // would fail if the witness had a new identity
			if len(got.Entries) != tt.wantEntries || got.Status.Complete != tt.wantComplete {
				t.Errorf("the reply has %d entries and the status %+v, want %d and complete: %t",
					len(got.Entries), got.Status, tt.wantEntries, tt.wantComplete)
			}
			if diff := cmp.Diff(want, got); tt.wantComplete && diff != "" {
				t.Errorf("the reply differs from that before the restart (-before +after):\n%s", diff)
			}
			if files := snapshotFiles(t, dir); len(files) > 1 {
				t.Errorf("the snapshot files = %q, want at most one", files)
			}
		})
	}
}

func (b *budget) used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.total
}

func (b *budget) setLimit(limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = limit
}

// TestBacklogLimits lets one cluster use all shared space. Another cluster must still commit, and keep a
// small backlog. The space must be free again afterwards.
func TestBacklogLimits(t *testing.T) {
	dir := t.TempDir()
	w, stop := serve(t, dir, freePort(t), 9)
	defer stop()
	const size = 100 << 10
	w.entryBudget.setLimit(backlog.MaxSize)
	w.snapshotBudget.setLimit(size)
	greedy := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 1)}
	for range 15 {
		greedy.append(0, size)
	}
	kept := greedy.fetch()
	if n := (backlog.Backlog{Entries: kept.Entries}).Size(); n > backlog.MaxSize || !kept.Status.WantsSnapshot {
		t.Errorf("the witness keeps %d bytes with the status %+v, want at most %d and a request for a snapshot",
			n, kept.Status, backlog.MaxSize)
	}
	for _, size := range []int{0, backlog.MaxSnapshotSize + 1, 2 * size} {
		if s := greedy.sendSnapshot(5, size); s.Complete || len(snapshotFiles(t, dir)) > 0 {
			t.Errorf("after a snapshot of %d bytes, the status = %+v and the files = %q; want it refused",
				size, s, snapshotFiles(t, dir))
		}
	}
	greedy.sendSnapshot(5, size)

	other := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 2)}
	got := []bool{
		other.append(0, 1000).Complete, other.append(0, size).Complete, other.append(0, 1000).Complete,
		other.sendSnapshot(2, size).Complete, other.sendSnapshot(2, 1000).Complete,
	}
	if want := []bool{true, false, false, false, true}; !slices.Equal(got, want) {
		t.Errorf("the other backlog is complete after a small, a large and a small entry, and a large and a small "+
			"snapshot: %v, want %v", got, want)
	}

	other.append(other.last)
	w.mu.Lock()
	must.Do(t, w.deleteTenant(greedy.id))
	w.mu.Unlock()
	if used, files := w.entryBudget.used()+w.snapshotBudget.used(), snapshotFiles(t, dir); used != 0 || len(files) > 0 {
		t.Errorf("without backlogs, %d bytes are charged and the snapshot files are %q; want none", used, files)
	}
	wantBacklogKeys(t, w, 1) // the floor of the other cluster
}

func wantBacklogKeys(t *testing.T, w *Server, want int) {
	t.Helper()
	must.Do(t, w.store.db.View(func(tx *boltTx) error {
		if got := tx.Bucket(bucketBacklogs).Stats().KeyN; got != want {
			t.Errorf("the database has %d keys for backlogs, want %d", got, want)
		}
		return nil
	}))
}

// TestOrphanedBacklogIsDeleted removes a cluster as an earlier release does, which leaves the backlog behind.
func TestOrphanedBacklogIsDeleted(t *testing.T) {
	dir, at := t.TempDir(), freePort(t)
	w, stop := serve(t, dir, at, 9)
	l := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 1)}
	l.append(0, 10, 10)
	stop()
	editDatabase(t, dir, func(tx *boltTx) error { return tx.Bucket(bucketVotes).Delete(l.id[:]) })
	must.Do(t, os.RemoveAll(w.clusterDir(l.id)))
	w, stop = serve(t, dir, at, 9)
	defer stop()
	wantBacklogKeys(t, w, 0)
}

// TestStalledFetchDelaysNoCommit requests a large backlog many times without reading it. The replies must
// neither hold up entries, nor add up in memory.
func TestStalledFetchDelaysNoCommit(t *testing.T) {
	w, stop := serve(t, t.TempDir(), freePort(t), 9)
	defer stop()
	l := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 1)}
	l.append(0, 0, 10)
	l.sendSnapshot(1, backlog.MaxSnapshotSize)
	for range 2 * maxTenantMemory / backlog.MaxSnapshotSize {
		conn := must.Get(l.dial(t.Context()))(t)
		defer conn.Close()
		must.Get(conn.Write([]byte{backlog.KindFetch}))(t)
		must.Do(t, codec.NewEncoder(conn, new(codec.MsgpackHandle)).Encode(l.fetchRequest()))
	}
	eventually.True(t, "the witness sends a reply", 0, func() bool {
		w.memoryQuota.mu.Lock()
		defer w.memoryQuota.mu.Unlock()
		return w.memoryQuota.total >= backlog.MaxSnapshotSize
	})
	if n := len(w.tenants[l.id].largeSlot); n > 0 {
		t.Fatal("a stalled fetch holds the slot for large Raft requests, want it free")
	}
	if s := l.append(0, largeRequestThreshold, largeRequestThreshold); !s.Complete {
		t.Errorf("the status beside stalled fetches = %+v, want a complete backlog", s)
	}
}
