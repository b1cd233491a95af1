package server

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/internal/witness/raftvoter"
)

// The entries of a backlog share a transaction with the cluster's record, so they cost no additional
// sync, and a power cut cannot separate the two. Snapshots are too large for that database, which is
// locked in memory, and are files in the cluster's directory.

// bucketBacklogs maps a cluster ID to the floor of its backlog, and a cluster ID followed by an
// index to an entry. It has no nested buckets, which a build without backlogs would report as
// corruption.
var bucketBacklogs = []byte("backlogs")

// A snapshot's file name consists of this prefix, the term and the index.
const snapshotPrefix = "backlog-"

// A backlogStore stores the record and the backlog of one cluster. Its methods load and save must not be
// called concurrently.
type backlogStore struct {
	server  *Server
	cluster fsm.ClusterID
	saved   backlog.Backlog
}

// load returns the stored backlog, without any part that is damaged. It deletes all other snapshots.
func (s *backlogStore) load() backlog.Backlog {
	var b backlog.Backlog
	_ = s.server.store.db.View(func(tx *boltTx) error { // a failure leaves the backlog incomplete
		b = readBacklog(tx.Bucket(bucketBacklogs), s.cluster)
		return nil
	})
	files := s.listSnapshots()
	for _, f := range files {
		b, _ = b.WithSnapshot(f.position)
	}
	s.server.snapshotBudget.releaseCluster(s.cluster)
	for _, f := range files {
		if f.position.Index != 0 && f.position == b.Snapshot {
			s.server.snapshotBudget.set(budgetKey{s.cluster, f.position}, f.size)
		} else {
			_ = os.Remove(f.path) // the next start tries again
		}
	}
	s.server.entryBudget.set(budgetKey{cluster: s.cluster}, b.Size())
	s.saved = b
	return b
}

// save implements raftvoter.SaveFunc.
func (s *backlogStore) save(r raftvoter.Record, b backlog.Backlog) error {
	key := budgetKey{cluster: s.cluster}
	defer func() { s.server.entryBudget.set(key, s.saved.Size()) }()
	if hasNewEntries := len(b.Entries) > 0 && b.End() != s.saved.End(); hasNewEntries {
		if err := s.server.store.checkRoomForBacklog(b.Size()); err != nil {
			return s.logRefusal(err)
		}
	}
	if err := s.server.entryBudget.reserve(key, b.Size()); err != nil {
		return s.logRefusal(err)
	}
	err := s.server.store.write(func(votes *bbolt.Bucket) error {
		if err := putRecord(votes, s.cluster, r); err != nil || b.Equal(s.saved) {
			return err
		}
		return putBacklog(votes.Tx().Bucket(bucketBacklogs), s.cluster, b, s.saved)
	})
	if err != nil {
		return err
	}
	if old := s.saved.Snapshot; old != b.Snapshot && old.Index != 0 {
		s.removeSnapshot(old)
	}
	s.saved = b
	return nil
}

// logRefusal logs why a part of the backlog is not stored, and returns err.
func (s *backlogStore) logRefusal(err error) error {
	if s.server.logLimit.Allow("backlog " + s.cluster.String()) {
		s.server.opt.Log.Warn("cannot store the log entries that a host lacks; that host cannot take over until it has "+
			"caught up from another one", "id", s.cluster.Short(), "error", err)
	}
	return err
}

// withChecksum appends a CRC-32 to a stored value. The witness cannot verify a seal, and would otherwise
// report a corrupt backlog as complete until a host needs it.
func withChecksum(b []byte) []byte { return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)) }

// withoutChecksum undoes withChecksum. It returns nil if the checksum is wrong.
func withoutChecksum(b []byte) []byte {
	n := len(b) - crc32.Size
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != crc32.ChecksumIEEE(b[:n]) {
		return nil
	}
	return b[:n]
}

func entryKey(cluster fsm.ClusterID, index uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clone(cluster[:]), index)
}

// storedKeys returns the keys of a cluster's entries in ascending order.
func storedKeys(bucket *bbolt.Bucket, cluster fsm.ClusterID) (keys [][]byte) {
	c := bucket.Cursor()
	for k, _ := c.Seek(entryKey(cluster, 0)); bytes.HasPrefix(k, cluster[:]); k, _ = c.Next() {
		keys = append(keys, k)
	}
	return keys
}

// storedEntries returns the entries of a cluster. A corrupt entry is zero.
func storedEntries(bucket *bbolt.Bucket, cluster fsm.ClusterID) (entries []backlog.Entry) {
	for _, key := range storedKeys(bucket, cluster) {
		e, err := backlog.DecodeEntry(withoutChecksum(bucket.Get(key)))
		if err != nil || !bytes.Equal(key, entryKey(cluster, e.Index)) {
			e = backlog.Entry{}
		}
		entries = append(entries, e)
	}
	return entries
}

// readBacklog returns the floor of a cluster's backlog, and the entries after the last gap.
func readBacklog(bucket *bbolt.Bucket, cluster fsm.ClusterID) backlog.Backlog {
	entries := storedEntries(bucket, cluster)
	first := 0
	for i := 1; i < len(entries); i++ {
		if entries[i].Prev() != entries[i-1].Position {
			first = i
		}
	}
	return backlog.Backlog{Floor: decodeUint64(withoutChecksum(bucket.Get(cluster[:])))}.Append(entries[first:])
}

// putBacklog stores the floor and the entries of b. It does not rewrite the entries that b shares with saved,
// the backlog that was last loaded or stored, and deletes all others without reading them.
func putBacklog(bucket *bbolt.Bucket, cluster fsm.ClusterID, b, saved backlog.Backlog) error {
	err := bucket.Put(cluster[:], withChecksum(binary.BigEndian.AppendUint64(nil, b.Floor)))
	unchanged := map[string]bool{}
	for _, e := range b.Entries {
		unchanged[string(entryKey(cluster, e.Index))] = saved.Has(e.Position)
	}
	for _, key := range storedKeys(bucket, cluster) {
		if !unchanged[string(key)] {
			err = errors.Join(err, bucket.Delete(key))
		}
	}
	for _, e := range b.Entries {
		if key := entryKey(cluster, e.Index); bucket.Get(key) == nil {
			err = errors.Join(err, bucket.Put(key, withChecksum(e.AppendTo(nil))))
		}
	}
	return err
}

func deleteBacklog(bucket *bbolt.Bucket, cluster fsm.ClusterID) error {
	var empty backlog.Backlog
	return errors.Join(putBacklog(bucket, cluster, empty, empty), bucket.Delete(cluster[:]))
}

// deleteOrphanedBacklogs deletes the backlogs of clusters that have no record. It creates the bucket if
// necessary.
func deleteOrphanedBacklogs(votes *bbolt.Bucket) error {
	bucket, err := votes.Tx().CreateBucketIfNotExists(bucketBacklogs)
	if err != nil {
		return err
	}
	var orphans [][]byte
	err = bucket.ForEach(func(key, _ []byte) error {
		if cluster := key[:min(len(key), len(fsm.ClusterID{}))]; votes.Get(cluster) == nil {
			orphans = append(orphans, key)
		}
		return nil
	})
	for _, key := range orphans {
		err = errors.Join(err, bucket.Delete(key))
	}
	return err
}

func (s *backlogStore) snapshotPath(p raftentry.Position) string {
	return filepath.Join(s.server.clusterDir(s.cluster), fmt.Sprintf("%s%d-%d", snapshotPrefix, p.Term, p.Index))
}

// A snapshotFile is a stored snapshot, or the remains of an interrupted write.
type snapshotFile struct {
	path     string
	position raftentry.Position // zero unless the file is an intact snapshot
	size     int
}

func (s *backlogStore) listSnapshots() (files []snapshotFile) {
	dir := s.server.clusterDir(s.cluster)
	all, _ := os.ReadDir(dir) // a failure leaves the backlog incomplete
	for _, d := range all {
		if !strings.Contains(d.Name(), snapshotPrefix) {
			continue
		}
		f := snapshotFile{path: filepath.Join(dir, d.Name())}
		var p raftentry.Position
		_, err := fmt.Sscanf(d.Name(), snapshotPrefix+"%d-%d", &p.Term, &p.Index)
		if sealed, ok := readSnapshotFile(f.path); ok && err == nil && f.path == s.snapshotPath(p) {
			f.position = p
			f.size = len(sealed)
		}
		files = append(files, f)
	}
	return files
}

// readSnapshotFile returns a sealed snapshot, or false if its file is missing or corrupt.
func readSnapshotFile(path string) (sealed []byte, ok bool) {
	if statOrZero(path).Size > backlog.MaxSnapshotSize+crc32.Size {
		return nil, false
	}
	content, err := os.ReadFile(path)
	sealed = withoutChecksum(content)
	return sealed, err == nil && len(sealed) > 0
}

// writeSnapshot stores a snapshot durably, if there is room for it. The snapshot becomes a part of the
// backlog when save is called with its position.
func (s *backlogStore) writeSnapshot(snapshot backlog.Snapshot) error {
	size := len(snapshot.Sealed)
	if size == 0 || size > backlog.MaxSnapshotSize {
		return fmt.Errorf("the snapshot has %d bytes, want 1 to %d", size, backlog.MaxSnapshotSize)
	}
	err := s.server.store.checkRoomForBacklog(size)
	if err == nil {
		err = s.server.snapshotBudget.reserve(budgetKey{s.cluster, snapshot.Position}, size)
	}
	if err == nil {
		err = durable.Replace(s.snapshotPath(snapshot.Position), withChecksum(snapshot.Sealed), 0o600)
	}
	if err != nil {
		s.removeSnapshot(snapshot.Position)
		return s.logRefusal(err)
	}
	return nil
}

func (s *backlogStore) removeSnapshot(p raftentry.Position) {
	_ = os.Remove(s.snapshotPath(p)) // the next start tries again
	s.server.snapshotBudget.set(budgetKey{s.cluster, p}, 0)
}
