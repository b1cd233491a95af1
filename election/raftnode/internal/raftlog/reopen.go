package raftlog

// This file predicts whether the stores of a running node could be opened again. A node keeps running
// on files that were deleted or replaced.

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// SnapshotDir is the name of the directory in which hashicorp/raft stores snapshots.
const SnapshotDir = "snapshots"

// A LossError means that a data directory lacks Raft state that the running node has stored.
type LossError struct {
	Path    string // the log file or the directory of snapshots
	Problem string // what is wrong with it, such as "is missing"
	// Opens is true if Open would succeed nevertheless. The node would then have forgotten votes or
	// log entries.
	Opens bool
	// IsRedundant is true if the log has every entry, so that Path can be deleted.
	IsRedundant bool
}

func (e *LossError) Error() string { return e.Path + " " + e.Problem }

// CheckReopen returns a *LossError unless Open would find all that s has stored in the data directory
// dir. Any other error means that dir could not be examined. Calls must not overlap.
func (s *Stores) CheckReopen(dir string) error {
	if s.file == nil || !s.HasState() {
		return nil
	}
	if err := s.checkSameLog(Dir{Path: dir}); err != nil {
		return err
	}
	// Decoding a snapshot is expensive, so do it only after a change.
	stamp := stampSnapshots(dir)
	if stamp == s.intactSnapshots {
		return nil
	}
	err := s.checkSnapshots(dir)
	if err != nil && stampSnapshots(dir) != stamp {
		return s.checkSnapshots(dir) // Raft was storing a snapshot
	}
	if err == nil {
		s.intactSnapshots = stamp
	}
	return err
}

// checkSameLog returns an error unless the log file in d is the one to which s writes.
func (s *Stores) checkSameLog(d Dir) error {
	loss := &LossError{Path: d.logFile()}
	switch info, err := os.Stat(loss.Path); {
	case errors.Is(err, fs.ErrNotExist):
		loss.Problem = "is missing"
	case err != nil:
		return err
	case !os.SameFile(info, s.file):
		loss.Problem = "is not the file to which the daemon writes"
	case info.Size() == 0:
		loss.Problem = "was emptied"
	case info.Size() < s.file.Size(): // bbolt never shrinks its file
		loss.Problem = "was truncated"
		return loss
	default:
		return nil
	}
	loss.Opens = hasReadableState(d)
	return loss
}

// hasReadableState reports whether d has a log or a snapshot, and neither is visibly corrupt.
func hasReadableState(d Dir) bool {
	hasLog := false
	_, logErr := catchFault(d, func() (_ *Stores, err error) {
		hasLog, err = checkLogFile(d.logFile())
		return nil, err
	})
	snapshot, snapshotErr := newestSnapshotIn(d.Path)
	return logErr == nil && snapshotErr == nil && (hasLog || snapshot.Index > 0)
}

// checkSnapshots returns an error unless the snapshots in dir have all entries that the log of s lacks.
func (s *Stores) checkSnapshots(dir string) error {
	// Raft stores a snapshot before it deletes entries, so read in the opposite order.
	first, last, err := s.logBounds()
	if err != nil {
		return err
	}
	stored := s.stale.stored.Load().Index
	loss := &LossError{Path: filepath.Join(dir, SnapshotDir), Problem: "lacks an intact copy of the newest snapshot"}
	snapshot, err := newestSnapshotIn(dir)
	if _, isPathErr := errors.AsType[*fs.PathError](err); isPathErr && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch {
	case err != nil, first > snapshot.Index+1:
		loss.IsRedundant = first == 1 && last >= stored
		return loss
	case max(last, snapshot.Index) < stored:
		loss.Opens = true
		return loss
	}
	return nil
}

// newestSnapshotIn is like newestSnapshot for the data directory dir.
func newestSnapshotIn(dir string) (none raft.SnapshotMeta, _ error) {
	// Opening the store would create a missing directory.
	entries, err := os.ReadDir(filepath.Join(dir, SnapshotDir))
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if len(entries) == 0 {
		return none, err
	}
	snaps, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, hclog.NewNullLogger())
	if err != nil {
		// The constructor writes a test file. A full or read-only disk says nothing about the snapshots.
		return none, &fs.PathError{Op: "open", Path: filepath.Join(dir, SnapshotDir), Err: err}
	}
	meta, _, err := newestSnapshot(snaps)
	return meta, err
}

// stampSnapshots returns a text that changes with the snapshot files in the data directory dir.
func stampSnapshots(dir string) string {
	var stamp strings.Builder
	// The function records errors instead of returning them.
	_ = fs.WalkDir(os.DirFS(dir), SnapshotDir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			fmt.Fprintln(&stamp, path, err)
		} else if info, err := entry.Info(); err == nil && !info.IsDir() {
			fmt.Fprintln(&stamp, path, info.Size(), info.ModTime().UnixNano())
		}
		return nil
	})
	return stamp.String()
}
