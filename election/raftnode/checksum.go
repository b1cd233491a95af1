package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt/errors"
)

// bbolt has no checksums for its data, so each log entry carries one in raft.Log.Extensions. A
// version without checksums stores, replicates and deletes that field together with the entry, so a
// checksum never becomes stale. The entries that such a version creates have none.

var (
	errCorruptLog       = errors.New(damagedAdvice)
	errChecksumMismatch = errors.New("checksum mismatch")
)

// entryChecksum returns the CRC-32 of the fields of e that affect Raft or the replicated state.
func entryChecksum(e *raft.Log) []byte {
	header := binary.BigEndian.AppendUint64(nil, e.Index)
	header = binary.BigEndian.AppendUint64(header, e.Term)
	header = append(header, byte(e.Type))
	sum := crc32.Update(crc32.ChecksumIEEE(header), crc32.IEEETable, e.Data)
	return binary.BigEndian.AppendUint32(nil, sum)
}

// verifyEntry returns an error unless e has the given index and matches its checksum, if any.
//
//quorate:rule verify-log-entries
func verifyEntry(index uint64, e *raft.Log) error {
	if e.Index != index {
		return fmt.Errorf("the entry contains the index %d", e.Index)
	}
	if len(e.Extensions) > 0 && !bytes.Equal(e.Extensions, entryChecksum(e)) {
		return errChecksumMismatch
	}
	return nil
}

// withChecksums returns copies of entries with checksums. It rejects an entry that arrives with a
// wrong one, because a leader whose version does not verify checksums replicates corrupt entries.
func withChecksums(entries []*raft.Log) ([]*raft.Log, error) {
	out := make([]*raft.Log, len(entries))
	for i, e := range entries {
		if err := verifyEntry(e.Index, e); err != nil {
			return nil, fmt.Errorf("the leader's log entry %d is corrupt: %w; replace the leader "+
				"(docs/nodes.md#replace-a-node)", e.Index, err)
		}
		stored := *e
		stored.Extensions = entryChecksum(e)
		out[i] = &stored
	}
	return out, nil
}

// GetLog reads and verifies an entry. A corrupt entry stops the node, and the error wraps
// errCorruptLog.
func (l *logStore) GetLog(index uint64, e *raft.Log) error {
	*e = raft.Log{} // the decoder leaves a field unchanged if its name is corrupt
	err := l.LogStore.GetLog(index, e)
	if err == nil {
		err = verifyEntry(index, e)
	}
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, bolt.ErrDatabaseNotOpen) {
		return err
	}
	err = fmt.Errorf("%w; %w", err, errCorruptLog)
	l.parent.onCorrupt(fmt.Errorf("read log entry %d in %s: %w", index, l.parent.path, err))
	return err
}

// A haltingLogStore is the log store that hashicorp/raft uses. The library panics if it cannot read
// an entry that it must apply, which would prevent an orderly stop.
type haltingLogStore struct {
	*logStore
	started atomic.Bool // raft.NewRaft has returned, so only the library's own goroutines call GetLog
}

// GetLog reads an entry. If the entry is corrupt, GetLog waits until the node stops and then
// terminates the calling goroutine.
func (l *haltingLogStore) GetLog(index uint64, e *raft.Log) error {
	err := l.logStore.GetLog(index, e)
	if errors.Is(err, errCorruptLog) && l.started.Load() {
		<-l.parent.stopped
		runtime.Goexit()
	}
	return err
}

// A logCheck is the result of verifying the log at startup.
type logCheck struct {
	unprotected []uint64 // the indexes of the entries without a checksum
	// The index of the last corrupt entry that the snapshot replaces; zero if there is none.
	lastCorrupt uint64
}

// verifyLog reads the entries from first to last. It tolerates a checksum mismatch up to the index
// of the snapshot, which replaces those entries.
func (s *stores) verifyLog(snapshot, first, last uint64) (check logCheck, _ error) {
	if first > last || first == 0 && last != 0 {
		return check, fmt.Errorf("the log begins at entry %d and ends at entry %d; %w", first, last, errCorruptLog)
	}
	for i := first; i <= last && i != 0; i++ {
		var e raft.Log
		err := s.log.GetLog(i, &e)
		missing := errors.Is(err, raft.ErrLogNotFound)
		switch {
		case missing && i <= snapshot && i != last: // restoring a snapshot can leave a gap
		case missing:
			return check, fmt.Errorf("log entry %d is missing; %w", i, errCorruptLog)
		case errors.Is(err, errChecksumMismatch) && i <= snapshot:
			check = logCheck{lastCorrupt: i}
		case err != nil:
			return check, fmt.Errorf("read log entry %d: %w", i, err)
		case len(e.Extensions) == 0:
			check.unprotected = append(check.unprotected, i)
		}
	}
	return check, nil
}

// discardCorrupt compacts the log up to the last corrupt entry that verifyLog has tolerated.
func (s *stores) discardCorrupt(log *slog.Logger) error {
	index := s.check.lastCorrupt
	if index == 0 {
		return nil
	}
	if err := s.log.LogStore.DeleteRange(0, index); err != nil {
		return wrapDirError(s.path, "discard a corrupt log entry in the data directory", err)
	}
	log.Warn("discarded a corrupt log entry that a snapshot replaces; check the disk", "index", index)
	return nil
}

// addMissingChecksums rewrites the entries that have no checksum, because a quiet cluster keeps its
// entries for years. A failure, as on a full disk, must not prevent the start.
func (s *stores) addMissingChecksums(log *slog.Logger) {
	const batchSize = 64 // entries per transaction, which limits the growth of the file
	for indexes := range slices.Chunk(s.check.unprotected, batchSize) {
		if err := s.addChecksums(indexes); err != nil {
			log.Warn("failed to add checksums to the Raft log; retrying at the next start", "error", err)
			return
		}
	}
}

func (s *stores) addChecksums(indexes []uint64) error {
	var entries []*raft.Log
	for _, index := range indexes {
		e := new(raft.Log)
		if err := s.log.GetLog(index, e); err != nil {
			return err
		}
		e.Extensions = entryChecksum(e)
		entries = append(entries, e)
	}
	return s.log.LogStore.StoreLogs(entries)
}
