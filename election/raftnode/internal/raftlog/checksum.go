package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt/errors"

	"github.com/quorate/quorate/internal/raftentry"
)

// bbolt has no checksums for its data, so each log entry carries one; see package raftentry.

// ErrCorrupt is wrapped by each error about a log entry that is corrupt or missing.
var ErrCorrupt = errors.New(DamagedAdvice)

// withChecksums returns copies of entries with checksums. It rejects an entry that arrives with a
// wrong one.
func withChecksums(entries []*raft.Log) ([]*raft.Log, error) {
	out := make([]*raft.Log, len(entries))
	for i, e := range entries {
		if err := raftentry.VerifyReceived(e); err != nil {
			return nil, err
		}
		stored := *e
		stored.Extensions = raftentry.Checksum(e)
		out[i] = &stored
	}
	return out, nil
}

// GetLog reads and verifies an entry. A corrupt entry stops the node, and the error wraps
// ErrCorrupt. A stale entry is not found.
func (l *logStore) GetLog(index uint64, e *raft.Log) error {
	if l.parent.stale.hides(index) {
		return raft.ErrLogNotFound
	}
	*e = raft.Log{} // the decoder leaves a field unchanged if its name is corrupt
	err := l.LogStore.GetLog(index, e)
	if err == nil {
		err = raftentry.Verify(index, e)
	}
	if err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, bolt.ErrDatabaseNotOpen) {
		return err
	}
	err = fmt.Errorf("%w; %w", err, ErrCorrupt)
	l.parent.OnCorrupt(fmt.Errorf("read log entry %d in %s: %w", index, l.parent.path, err))
	return err
}

// A HaltingLog is the log store that hashicorp/raft uses. The library panics if it cannot read an
// entry that it must apply, which would prevent an orderly stop.
type HaltingLog struct {
	*logStore
	started atomic.Bool
}

// HaltingLog returns the log store to pass to raft.NewRaft.
func (s *Stores) HaltingLog() *HaltingLog { return &HaltingLog{logStore: s.Log} }

// MarkStarted records that raft.NewRaft has returned. From then on, only the library's own goroutines
// call GetLog, so GetLog may terminate its caller.
func (l *HaltingLog) MarkStarted() { l.started.Store(true) }

// GetLog reads an entry. If the entry is corrupt, GetLog waits until the node stops and then
// terminates the calling goroutine.
func (l *HaltingLog) GetLog(index uint64, e *raft.Log) error {
	if l.parent.stale.isCachedOnly(index) {
		// The library overwrites an entry only if it can read it and finds another term. No leader
		// has an entry of term 0.
		*e = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	err := l.logStore.GetLog(index, e)
	if errors.Is(err, ErrCorrupt) && l.started.Load() {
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
	lastMissing uint64 // the last index of a gap that the snapshot covers; zero if there is none
}

// verifyLog reads the entries from first to last. It tolerates a checksum mismatch up to the index
// of the snapshot, which replaces those entries. The entry at that index is still needed if others
// follow it, because hashicorp/raft reads it when a new leader overwrites them.
func (s *Stores) verifyLog(snapshot, first, last uint64) (check logCheck, _ error) {
	if first > last || first == 0 && last != 0 {
		return check, fmt.Errorf("the log begins at entry %d and ends at entry %d; %w", first, last, ErrCorrupt)
	}
	for i := first; i <= last && i != 0; i++ {
		var e raft.Log
		err := s.Log.GetLog(i, &e)
		missing := errors.Is(err, raft.ErrLogNotFound)
		switch {
		case missing && i <= snapshot && i != last: // restoring a snapshot can leave a gap
			check.lastMissing = i
		case missing:
			return check, fmt.Errorf("log entry %d is missing; %w", i, ErrCorrupt)
		case errors.Is(err, raftentry.ErrMismatch) && (i < snapshot || i == snapshot && i == last):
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
func (s *Stores) discardCorrupt(log *slog.Logger) error {
	index := s.check.lastCorrupt
	if index == 0 {
		return nil
	}
	if err := s.Log.LogStore.DeleteRange(0, index); err != nil {
		return WrapDirError(s.path, "discard a corrupt log entry in the data directory", err)
	}
	log.Warn("discarded a corrupt log entry that a snapshot replaces; check the disk", "index", index)
	return nil
}

// addMissingChecksums rewrites the entries that have no checksum, because a quiet cluster keeps its
// entries for years. A failure, as on a full disk, must not prevent the start.
func (s *Stores) addMissingChecksums(log *slog.Logger) {
	const batchSize = 64 // entries per transaction, which limits the growth of the file
	for indexes := range slices.Chunk(s.check.unprotected, batchSize) {
		if err := s.addChecksums(indexes); err != nil {
			log.Warn("failed to add checksums to the Raft log; retrying at the next start", "error", err)
			return
		}
	}
}

func (s *Stores) addChecksums(indexes []uint64) error {
	var entries []*raft.Log
	for _, index := range indexes {
		e := new(raft.Log)
		if err := s.Log.GetLog(index, e); err != nil {
			return err
		}
		e.Extensions = raftentry.Checksum(e)
		entries = append(entries, e)
	}
	return s.Log.LogStore.StoreLogs(entries)
}
