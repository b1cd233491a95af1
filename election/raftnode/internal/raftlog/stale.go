package raftlog

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A node that installs a leader's snapshot must discard its log, unless the log contains the
// snapshot's last entry (Raft paper, figure 13). hashicorp/raft keeps the last 512 entries in any
// case. They may never have been committed, and when the node leads, it replicates them to a
// follower that is far enough behind.
//
// Such stale entries are recognized from the stored snapshot and log alone, so the same rule covers
// a crash during the installation and the data directories of earlier releases. They are hidden at
// once, which cannot fail, and deleted before anything else is appended.
//
// raft.MonotonicLogStore would delete the log too. But it ignores a failed deletion, does nothing
// at startup, and does not reset the library's cached end of the log.

type position = raftentry.Position

// staleEntries is the state for discarding the entries that a snapshot has made stale.
type staleEntries struct {
	// mu keeps an append from running while stale entries are found or deleted.
	mu syncx.ChanMutex
	// The entries up to this index are stale but still on disk; zero if there are none.
	hiddenThrough atomic.Uint64
	// If the log was discarded beyond the snapshot, hashicorp/raft still believes that it ends at
	// this index. The library corrects that only when it appends. The field is zero otherwise.
	cachedLast atomic.Uint64
	// The last entry of the newest stored snapshot, and of the last restored one. Never nil.
	stored, restored atomic.Pointer[position]
}

func newStaleEntries() *staleEntries {
	s := &staleEntries{mu: syncx.NewChanMutex()}
	s.stored.Store(&position{})
	s.restored.Store(&position{})
	return s
}

// onSnapshot records a durable snapshot. A local snapshot can finish after a newer one from the
// leader, and is then ignored.
func (s *staleEntries) onSnapshot(meta raft.SnapshotMeta) {
	for {
		old := s.stored.Load()
		if meta.Index <= old.Index || s.stored.CompareAndSwap(old, &position{Term: meta.Term, Index: meta.Index}) {
			return
		}
	}
}

// lastStaleIndex returns the index up to which the log is stale, or zero if the log leads up to the
// given end of a snapshot. last is the index of the last log entry.
//
//quorate:rule discard-log-that-snapshot-replaces
func (s *Stores) lastStaleIndex(snapshot position, last uint64) (uint64, error) {
	var e raft.Log
	err := s.Log.GetLog(snapshot.Index, &e)
	switch {
	case err == nil && e.Term == snapshot.Term:
		return 0, nil
	case err == nil:
		return last, nil // this entry conflicts with a committed one, and so do all that follow it
	case !errors.Is(err, raft.ErrLogNotFound):
		return 0, fmt.Errorf("read log entry %d: %w", snapshot.Index, err)
	}
	// Entries after the snapshot may have been appended and acknowledged since it was installed.
	// They must stay, unless their term shows that they cannot follow it.
	err = s.Log.GetLog(snapshot.Index+1, &e)
	switch {
	case err == nil && e.Term < snapshot.Term:
		return last, nil
	case err == nil || errors.Is(err, raft.ErrLogNotFound):
		return snapshot.Index, nil
	}
	return 0, fmt.Errorf("read log entry %d: %w", snapshot.Index+1, err)
}

// hideStale hides the entries that the given end of a snapshot makes stale. It returns the result
// of lastStaleIndex.
func (s *Stores) hideStale(snapshot position) (through uint64, _ error) {
	first, last, err := s.logBounds()
	if err != nil || last == 0 {
		return 0, err
	}
	if through, err = s.lastStaleIndex(snapshot, last); err != nil {
		return 0, err
	}
	if through >= first {
		s.stale.hiddenThrough.Store(through)
	}
	return through, nil
}

// hideStaleAtStartup hides the stale entries of a log that verifyLog has checked. It writes
// nothing. The entries are deleted when Raft restores the snapshot.
func (s *Stores) hideStaleAtStartup(snapshot raft.SnapshotMeta, state *fsm.State) error {
	// The metadata has no checksum, and a corrupt term would make a valid log look stale.
	if state != nil && state.Index == snapshot.Index && state.Term != snapshot.Term {
		return fmt.Errorf("snapshot %s ends in term %d, but its metadata says %d; %s",
			snapshot.ID, state.Term, snapshot.Term, DamagedAdvice)
	}
	s.stale.onSnapshot(snapshot)
	// Nothing connects the entries before a gap to the snapshot.
	s.stale.hiddenThrough.Store(max(s.check.lastMissing, s.check.lastCorrupt))
	if _, err := s.hideStale(*s.stale.stored.Load()); err != nil {
		return err
	}
	s.check.unprotected = slices.DeleteFunc(s.check.unprotected, s.stale.hides)
	return nil
}

// OnRestore discards the entries that the newest snapshot makes stale. It is called when the state
// machine adopts that snapshot. Until then Raft may still need them, because a restore can fail.
func (s *Stores) OnRestore() error {
	s.stale.mu.Lock()
	defer s.stale.mu.Unlock()
	snapshot := s.stale.stored.Load()
	through, err := s.hideStale(*snapshot)
	if err != nil {
		return err
	}
	s.stale.restored.Store(snapshot)
	if through > snapshot.Index {
		s.stale.cachedLast.Store(through)
		s.Voters.onDeleted(snapshot.Index+1, through)
	}
	_ = s.deleteStale() // the disk monitor reports a failure, and the next append retries
	return nil
}

// deleteStale deletes the hidden entries in one transaction. While Raft runs, the caller must hold
// s.stale.mu.
func (s *Stores) deleteStale() error {
	through := s.stale.hiddenThrough.Load()
	if through == 0 {
		return nil
	}
	first, err := s.Log.LogStore.FirstIndex()
	if err == nil && first != 0 && first <= through {
		err = s.write(func() error { return s.Log.LogStore.DeleteRange(first, through) })
	}
	if err != nil {
		return fmt.Errorf("delete the log entries up to %d, which a snapshot replaces: %w", through, err)
	}
	s.stale.hiddenThrough.Store(0)
	return nil
}

// appendEntries writes entries to the log, after deleting any stale ones. At the next start, new
// entries could otherwise be mistaken for a part of the stale log.
func (s *Stores) appendEntries(entries []*raft.Log) error {
	s.stale.mu.Lock()
	defer s.stale.mu.Unlock()
	// Refuse an entry whose predecessor was discarded, and exists only in hashicorp/raft's cached end of the
	// log. Only a leader would append there, and a node with such a stale log can win an election only if
	// another voter has lost its log.
	if len(entries) > 0 && s.stale.isCachedOnly(entries[0].Index-1) {
		return fmt.Errorf("append log entry %d: the entry before it conflicts with a snapshot", entries[0].Index)
	}
	if err := s.deleteStale(); err != nil {
		return err
	}
	if err := s.write(func() error { return s.Log.LogStore.StoreLogs(entries) }); err != nil {
		return err
	}
	s.stale.cachedLast.Store(0)
	return nil
}

// hides reports whether a stored entry at index must be treated as deleted.
func (s *staleEntries) hides(index uint64) bool { return index <= s.hiddenThrough.Load() }

// isCachedOnly reports whether hashicorp/raft expects an entry at index although it has been
// discarded. The library caches where the log ends, and installing a snapshot does not reset that
// cache.
func (s *staleEntries) isCachedOnly(index uint64) bool {
	return index > s.restored.Load().Index && index <= s.cachedLast.Load()
}

// FirstIndex returns the index of the first entry that is not stale, or zero if there is none.
func (l *logStore) FirstIndex() (uint64, error) {
	hidden := l.parent.stale.hiddenThrough.Load()
	if hidden == 0 {
		return l.LogStore.FirstIndex()
	}
	if last, err := l.LastIndex(); err != nil || last == 0 {
		return 0, err
	}
	return hidden + 1, nil
}

// LastIndex returns the index of the last entry that is not stale, or zero if there is none.
func (l *logStore) LastIndex() (uint64, error) {
	hidden := l.parent.stale.hiddenThrough.Load()
	last, err := l.LogStore.LastIndex()
	if err != nil || last <= hidden {
		return 0, err
	}
	return last, nil
}

// ContinuesSnapshot reports whether a request continues exactly where the restored snapshot ends.
func (s *Stores) ContinuesSnapshot(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry != 0 && position{Term: a.PrevLogTerm, Index: a.PrevLogEntry} == *s.stale.restored.Load()
}
