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

func voteStoreAt(t testing.TB, dir string) *voteStore {
	t.Helper()
	j := must.Get(openVoteStore(dir))(t)
	return j
}

// TestVotes saves records for several clusters and checks that they survive repeated reopening of
// the database.
func TestVotes(t *testing.T) {
	dir := t.TempDir()
	want := map[fsm.ClusterID]raftvoter.Record{}
	j := voteStoreAt(t, dir)
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		id := fsm.ClusterID{byte(rng.IntN(5))}
		switch rng.IntN(10) {
		case 0:
			must.Do(t, j.close())
			j = voteStoreAt(t, dir)
		case 1:
			must.Do(t, (&Server{runCtx: t.Context(), store: j, opt: Options{Dir: dir}}).deleteTenant(id))
			delete(want, id)
		default:
			want[id] = raftvoter.Record{
				Term: rng.Uint64(),
				Vote: "10.0.0.1:7950",
				Last: raftvoter.Position{Term: rng.Uint64(), Index: rng.Uint64()},
			}
			must.Do(t, j.save(id, want[id]))
		}
		for n := range byte(5) {
			id := fsm.ClusterID{n}
			got, err := j.load(id)
			if r, known := want[id]; got != r || known != (err == nil) || !known && !errors.Is(err, errVotesLost) {
				t.Fatalf("cluster %d: %+v, %v, want %+v", n, got, err, r)
			}
		}
	}
	must.Do(t, j.close())
}

// writtenAt makes the file say when it was last written, if it has votes.
func writtenAt(t *testing.T, dir string, at time.Time) {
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
	for what, tt := range map[string]struct {
		do   func(dir, file string) error
		want string // why the votes are removed; empty if they are not
	}{
		"nothing": {func(string, string) error { return nil }, ""},
		"the mode is set again": {func(dir, file string) error {
			writtenAt(t, dir, earlier)
			new(writeMarker).load(dir)
			all, _ := filepath.Glob(filepath.Join(dir, markerPrefix+"*"))
			return errors.Join(os.Rename(all[0], filepath.Join(dir, markerPrefix+"1")),
				os.Chtimes(file, earlier, earlier))
		}, ""},
		"cp": {func(dir, _ string) error { writtenAt(t, dir, earlier); return nil }, "another process has modified"},
		"cp -p": {func(dir, file string) error {
			writtenAt(t, dir, earlier)
			return os.Chtimes(file, earlier, earlier)
		}, "content is older"},
		"another file": {func(dir, file string) error {
			writtenAt(t, dir, earlier)
			text, err := os.ReadFile(file)
			return errors.Join(err, os.WriteFile(file+"+", text, 0o600), os.Rename(file+"+", file),
				os.Chtimes(file, earlier, earlier))
		}, "the file was replaced"},
		"the end is lost": {func(_, file string) error { return os.Truncate(file, 8192) }, "corrupt"},
		"a page is nonsense": {func(_, file string) error {
			f, err := os.OpenFile(file, os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteAt(make([]byte, 20_000), 8192)
			}
			return errors.Join(err, f.Close())
		}, "corrupt"},
		"nonsense": {func(_, file string) error { return os.WriteFile(file, make([]byte, 1<<16), 0o600) }, "corrupt"},
		"nothing is in it, as if the disk had been full": {func(_, file string) error { return os.Truncate(file, 0) },
			"its votes are lost"},
	} {
		dir := t.TempDir()
		id := fsm.ClusterID{1}
		j := voteStoreAt(t, dir)
		must.Do(t, errors.Join(j.save(id, raftvoter.Record{Term: 7}), j.close(),
			tt.do(dir, filepath.Join(dir, fileVotes))))
		j = voteStoreAt(t, dir)
		r, err := j.load(id)
		if lost := tt.want != ""; lost != errors.Is(err, errVotesLost) || lost != (r.Term == 0) ||
			lost && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %+v, %v, want %q", what, r, err, tt.want)
		}
		must.Do(t, j.close())
	}
}

// TestDamagedKey corrupts a key so that the keys are out of order. This must be detected up front,
// because bbolt would crash the process.
func TestDamagedKey(t *testing.T) {
	dir := t.TempDir()
	j := voteStoreAt(t, dir)
	err := j.write(func(votes *bbolt.Bucket) error {
		for i := range byte(200) {
			if err := votes.Put(bytes.Repeat([]byte{i}, 16), make([]byte, 60)); err != nil {
				return err
			}
		}
		return nil
	})
	file := filepath.Join(dir, fileVotes)
	text, wrong := os.ReadFile(file)
	if err = errors.Join(err, j.close(), wrong); err == nil {
		err = os.WriteFile(file, bytes.ReplaceAll(text, bytes.Repeat([]byte{100}, 16), bytes.Repeat([]byte{228}, 16)),
			0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	j = voteStoreAt(t, dir)
	if !strings.Contains(j.resetReason, "corrupt") {
		t.Errorf("the votes are removed because %q", j.resetReason)
	}
	must.Do(t, j.close())
}

// TestCopiedVotesOnOldKernel checks that a copy is detected on a kernel that does not report file
// birth times.
func TestCopiedVotesOnOldKernel(t *testing.T) {
	statx = func(int, string, int, int, *unix.Statx_t) error { return unix.ENOSYS }
	defer func() { statx = unix.Statx }()
	dir := t.TempDir()
	for _, copied := range []bool{false, false, true} {
		if copied {
			writtenAt(t, dir, time.Now().Add(-2*timestampTolerance))
		}
		j := voteStoreAt(t, dir)
		if lost := j.resetReason != ""; lost != copied {
			t.Errorf("copied: %v, and the votes are removed because %q", copied, j.resetReason)
		}
		must.Do(t, j.close())
	}
}

// TestOpenedWithoutVotes opens the database and then writes nothing for a long time. The next start
// must not mistake it for a copy.
func TestOpenedWithoutVotes(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, voteStoreAt(t, dir).close())
	writtenAt(t, dir, time.Now().Add(-timestampTolerance/2))
	opened := time.Now()
	j := voteStoreAt(t, dir)
	err := j.db.View(func(tx *boltTx) error {
		if at := decodeUint64(tx.Bucket(bucketVotes).Get(keyWritten)); int64(at) < opened.UnixNano() {
			t.Errorf("opening the file has changed it, and it says that it was last written %v before",
				time.Duration(opened.UnixNano()-int64(at)))
		}
		return nil
	})
	must.Do(t, errors.Join(err, j.close()))
}

// TestWritesAreBatched checks that the writes of many clusters at the same time need only few
// transactions.
func TestWritesAreBatched(t *testing.T) {
	j := voteStoreAt(t, t.TempDir())
	j.db.MaxBatchDelay = time.Second // so that a slow machine has them together too
	const clusters = 50
	writes := func() int64 { s := j.db.Stats(); return s.TxStats.GetWrite() }
	before := writes()
	var all sync.WaitGroup
	for i := range clusters {
		all.Go(func() {
			if err := j.save(fsm.ClusterID{byte(i + 1)}, raftvoter.Record{Term: 2}); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	const alone = clusters * 2 // each transaction writes two pages at least
	if took := writes() - before; took >= alone {
		t.Errorf("%d clusters took %d writes, as if each had written by itself", clusters, took)
	}
	must.Do(t, j.close())
}

func TestVoteStoreInUse(t *testing.T) {
	dir := t.TempDir()
	j := voteStoreAt(t, dir)
	defer j.close()
	if _, err := openVoteStore(dir); err == nil {
		t.Errorf("%s was opened twice", filepath.Join(dir, "clusters.db"))
	}
}

// TestDiskProblem checks that a failed write is reported to the clusters.
func TestDiskProblem(t *testing.T) {
	j := voteStoreAt(t, t.TempDir())
	for _, wrong := range []bool{false, true} {
		if wrong {
			must.Do(t, j.db.Close())
		}
		_ = j.save(fsm.ClusterID{1}, raftvoter.Record{}) // the journal remembers the result
		if strings.Contains(j.diskProblem(), "cannot persist its votes") != wrong {
			t.Errorf("the file is closed: %v, and it says %q", wrong, j.diskProblem())
		}
	}
}
