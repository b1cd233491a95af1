package server

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/tests/testutil/must"
)

func openTestStore(t testing.TB, dir string) *voteStore {
	t.Helper()
	store := must.Get(openVoteStore(dir))(t)
	return store
}

// TestVotes saves records for several clusters and checks that they survive repeated reopening of
// the database.
func TestVotes(t *testing.T) {
	dir := t.TempDir()
	want := map[fsm.ClusterID]raftvoter.Record{}
	store := openTestStore(t, dir)
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		id := fsm.ClusterID{byte(rng.IntN(5))}
		switch rng.IntN(10) {
		case 0:
			must.Do(t, store.close())
			store = openTestStore(t, dir)
		case 1:
			must.Do(t, (&Server{runCtx: t.Context(), store: store, opt: Options{Dir: dir}}).deleteTenant(id))
			delete(want, id)
		default:
			want[id] = raftvoter.Record{
				Term: rng.Uint64(),
				Vote: "10.0.0.1:7950",
				Last: raftvoter.Position{Term: rng.Uint64(), Index: rng.Uint64()},
			}
			must.Do(t, store.save(id, want[id]))
		}
		for n := range byte(5) {
			id := fsm.ClusterID{n}
			got, err := store.load(id)
			if r, known := want[id]; got != r || known != (err == nil) || !known && !errors.Is(err, errVotesLost) {
				t.Fatalf("load(cluster %d) = %+v, %v; want %+v, with errVotesLost only if nothing is saved",
					n, got, err, r)
			}
		}
	}
	must.Do(t, store.close())
}

// setWriteTime overwrites the time of the last write that the vote database records.
func setWriteTime(t *testing.T, dir string, at time.Time) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, "clusters.db"), 0o600, nil)
	if err == nil {
		err = errors.Join(db.Update(func(tx *boltTx) error {
			if b := tx.Bucket(bucketVotes); b != nil {
				return b.Put(keyWritten, binary.BigEndian.AppendUint64(nil, uint64(at.UnixNano())))
			}
			return nil
		}), db.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestCopiedVotes replaces the database with a copy. All votes must be discarded, so that newer
// ones are not cast twice. Merely setting the file's mode or owner must not discard them.
func TestCopiedVotes(t *testing.T) {
	earlier := time.Now().Add(-2 * timestampTolerance)
	for name, tt := range map[string]struct {
		do   func(dir, file string) error
		want string // why the votes are discarded; empty if they are kept
	}{
		"untouched": {func(string, string) error { return nil }, ""},
		"chmod to the same mode": {func(dir, file string) error {
			setWriteTime(t, dir, earlier)
			new(writeMarker).load(dir)
			all, _ := filepath.Glob(filepath.Join(dir, markerPrefix+"*"))
			return errors.Join(os.Rename(all[0], filepath.Join(dir, markerPrefix+"1")),
				os.Chtimes(file, earlier, earlier))
		}, ""},
		"cp": {func(dir, _ string) error { setWriteTime(t, dir, earlier); return nil }, "another process has modified"},
		"cp -p": {func(dir, file string) error {
			setWriteTime(t, dir, earlier)
			return os.Chtimes(file, earlier, earlier)
		}, "content is older"},
		"replaced by a copy": {func(dir, file string) error {
			setWriteTime(t, dir, earlier)
			text, err := os.ReadFile(file)
			return errors.Join(err, os.WriteFile(file+"+", text, 0o600), os.Rename(file+"+", file),
				os.Chtimes(file, earlier, earlier))
		}, "the file was replaced"},
		"replaced by a copy while the clock is behind": {func(dir, file string) error {
			setWriteTime(t, dir, time.Now().Add(24*time.Hour))
			text, err := os.ReadFile(file)
			return errors.Join(err, os.WriteFile(file+"+", text, 0o600), os.Rename(file+"+", file))
		}, "the file was replaced"},
		"untouched while the clock is behind": {func(dir, _ string) error {
			setWriteTime(t, dir, time.Now().Add(24*time.Hour))
			return nil
		}, ""},
		"truncated": {func(_, file string) error { return os.Truncate(file, 8192) }, "corrupt"},
		"zeroed pages": {func(_, file string) error {
			f, err := os.OpenFile(file, os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteAt(make([]byte, 20_000), 8192)
			}
			return errors.Join(err, f.Close())
		}, "corrupt"},
		"all zeros": {func(_, file string) error { return os.WriteFile(file, make([]byte, 1<<16), 0o600) }, "corrupt"},
		"empty, as after a full disk": {
			func(_, file string) error { return os.Truncate(file, 0) },
			"its votes are lost",
		},
	} {
		dir := t.TempDir()
		id := fsm.ClusterID{1}
		store := openTestStore(t, dir)
		must.Do(t, errors.Join(store.save(id, raftvoter.Record{Term: 7}), store.close(),
			tt.do(dir, filepath.Join(dir, fileVotes))))
		store = openTestStore(t, dir)
		r, err := store.load(id)
		if lost := tt.want != ""; lost != errors.Is(err, errVotesLost) || lost != (r.Term == 0) ||
			lost && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("vote database %s: load() = %+v, %v; want errVotesLost with %q, or term 7 if that is empty",
				name, r, err, tt.want)
		}
		must.Do(t, store.close())
	}
}

// TestDamagedKey corrupts a key so that the keys are out of order. This must be detected up front,
// because bbolt would crash the process.
func TestDamagedKey(t *testing.T) {
	dir := t.TempDir()
	store := openTestStore(t, dir)
	err := store.write(func(votes *bbolt.Bucket) error {
		for i := range byte(200) {
			if err := votes.Put(bytes.Repeat([]byte{i}, 16), make([]byte, 60)); err != nil {
				return err
			}
		}
		return nil
	})
	file := filepath.Join(dir, fileVotes)
	text, readErr := os.ReadFile(file)
	if err = errors.Join(err, store.close(), readErr); err == nil {
		err = os.WriteFile(file, bytes.ReplaceAll(text, bytes.Repeat([]byte{100}, 16), bytes.Repeat([]byte{228}, 16)),
			0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	store = openTestStore(t, dir)
	if !strings.Contains(store.resetReason, "corrupt") {
		t.Errorf("resetReason for a database with keys out of order = %q, want it to contain \"corrupt\"",
			store.resetReason)
	}
	must.Do(t, store.close())
}

// TestCopiedVotesOnOldKernel checks that a copy is detected on a kernel that does not report file
// birth times.
func TestCopiedVotesOnOldKernel(t *testing.T) {
	statx = func(int, string, int, int, *unix.Statx_t) error { return unix.ENOSYS }
	defer func() { statx = unix.Statx }()
	dir := t.TempDir()
	for _, copied := range []bool{false, false, true} {
		if copied {
			setWriteTime(t, dir, time.Now().Add(-2*timestampTolerance))
		}
		store := openTestStore(t, dir)
		if lost := store.resetReason != ""; lost != copied {
			t.Errorf("database copied = %v, resetReason = %q; want the votes discarded only for a copy",
				copied, store.resetReason)
		}
		must.Do(t, store.close())
	}
}

// TestOpenedWithoutVotes opens the database and then writes nothing for a long time. The next start
// must not mistake it for a copy.
func TestOpenedWithoutVotes(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, openTestStore(t, dir).close())
	setWriteTime(t, dir, time.Now().Add(-timestampTolerance/2))
	opened := time.Now()
	store := openTestStore(t, dir)
	err := store.db.View(func(tx *boltTx) error {
		if at := decodeUint64(tx.Bucket(bucketVotes).Get(keyWritten)); int64(at) < opened.UnixNano() {
			t.Errorf("after reopening, the database's recorded write time is %v before the open, want it updated",
				time.Duration(opened.UnixNano()-int64(at)))
		}
		return nil
	})
	must.Do(t, errors.Join(err, store.close()))
}

// TestWritesAreBatched checks that the writes of many clusters at the same time need only few
// transactions.
func TestWritesAreBatched(t *testing.T) {
	store := openTestStore(t, t.TempDir())
	store.db.MaxBatchDelay = time.Second // so that the writes are batched on a slow machine too
	const clusters = 50
	writes := func() int64 { s := store.db.Stats(); return s.TxStats.GetWrite() }
	before := writes()
	var all sync.WaitGroup
	for i := range clusters {
		all.Go(func() {
			if err := store.save(fsm.ClusterID{byte(i + 1)}, raftvoter.Record{Term: 2}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	const unbatched = clusters * 2 // each transaction writes at least two pages
	if took := writes() - before; took >= unbatched {
		t.Errorf("saving %d clusters at once took %d page writes, want fewer than %d (batched)",
			clusters, took, unbatched)
	}
	must.Do(t, store.close())
}

func TestVoteStoreInUse(t *testing.T) {
	dir := t.TempDir()
	store := openTestStore(t, dir)
	defer store.close()
	if _, err := openVoteStore(dir); err == nil {
		t.Errorf("a second openVoteStore() of %s succeeded, want an error because it is locked",
			filepath.Join(dir, "clusters.db"))
	}
}

// TestDiskProblem checks that a failed write is reported to the clusters.
func TestDiskProblem(t *testing.T) {
	store := openTestStore(t, t.TempDir())
	for _, closed := range []bool{false, true} {
		if closed {
			must.Do(t, store.db.Close())
		}
		_ = store.save(fsm.ClusterID{1}, raftvoter.Record{}) // the store remembers the result
		if strings.Contains(store.diskProblem(), "cannot persist its votes") != closed {
			t.Errorf("database closed = %v, diskProblem() = %q; want \"cannot persist its votes\" only if it is closed",
				closed, store.diskProblem())
		}
	}
}
