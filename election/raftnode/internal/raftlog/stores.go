// Package raftlog keeps Raft's log, term, vote and snapshots on disk.
//
// It wraps the stores of hashicorp/raft. The wrappers checksum each entry, discard the entries that
// a snapshot makes stale, track the voter sets in the log, and report the health of the disk.
// docs/maintainers/raft.md gives the reasons under "Storage".
package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/diskhealth"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/internal/util/memlock"
)

const (
	// FileName is the name of the file in the data directory that holds the log, the term and the vote.
	FileName = "raft.db"

	retainedSnapshots = 2
)

// The keys under which hashicorp/raft stores its term and its last vote.
const (
	KeyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	KeyLastVoteCand = "LastVoteCand"
)

// A Store persists Raft's log entries, term and vote.
type Store interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// A Dir describes the data directory that contains the stores.
type Dir struct {
	Path     string
	Instance fsm.InstanceID
	// HadState reports whether the directory has ever contained Raft state. MarkState records that
	// it does now.
	HadState  bool
	MarkState func() error
	// Witnessed has the last term of the shared witness, and the last index that both the witness
	// and this node have applied. It is zero without a shared witness.
	Witnessed raftentry.Position
}

func (d Dir) logFile() string { return filepath.Join(d.Path, FileName) }

// Stores wraps Raft's persistent stores. It observes their writes to track the voter sets, the
// presence of Raft state, and the health of the disk.
type Stores struct {
	Log       *logStore
	Stable    *stableStore
	Snapshots *snapshotStore
	Voters    *VoterTracker
	Disk      *diskhealth.Monitor

	// These fields describe the stores as they were when they were opened.
	AtStart election.StartupLogPosition
	Cluster fsm.ClusterID // zero if the log belonged to no cluster
	// RaiseIndex is the index of the command that raises the cluster to fsm.MinLevel, or of a later
	// one if a snapshot has replaced it. It is zero if there is none.
	RaiseIndex uint64
	// KnownCommitted is the index of an entry that is known to be committed, or zero.
	KnownCommitted uint64

	// The caller may replace these functions before it starts Raft.
	OnCorrupt func(error)         // called when a corrupt log entry is read
	OnWrite   func(time.Duration) // called with the latency of each write
	MayLead   func() bool         // reports whether the entries being stored may be this node's own

	path      string      // the path of the data directory
	file      fs.FileInfo // the log file when it was opened; nil if the caller supplied a store
	db        io.Closer
	locked    *memlock.File // keeps the log file resident; nil if the file is not locked
	stale     *staleEntries
	check     logCheck
	hasState  atomic.Bool
	markState func() error
	stopped   chan struct{} // closed by Stop

	intactSnapshots string // the result of stampSnapshots when CheckReopen last passed
}

// Open opens Raft's files in the data directory and reads them completely. If db is not nil, it
// replaces the log file.
func Open(d Dir, db Store, logger hclog.Logger, disk *diskhealth.Monitor) (*Stores, error) {
	hasFile := db == nil
	s, err := catchFault(d, func() (_ *Stores, err error) {
		if hasFile {
			if db, err = openLog(d); err != nil {
				return nil, err
			}
		}
		return readStores(d, db, logger, disk)
	})
	if err != nil {
		return nil, err
	}
	if hasFile {
		if s.file, err = os.Stat(d.logFile()); err != nil {
			return nil, errors.Join(wrapLogError(d, err), s.Close())
		}
		s.intactSnapshots = stampSnapshots(d.Path)
	}
	if !s.HasState() {
		return s, nil
	}
	if err := d.MarkState(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// OpenReadOnly is like Open, but neither creates nor modifies the log file.
func OpenReadOnly(d Dir, logger hclog.Logger, disk *diskhealth.Monitor) (*Stores, error) {
	return catchFault(d, func() (*Stores, error) {
		db, err := openLogReadOnly(d)
		if err != nil {
			return nil, err
		}
		return readStores(d, db, logger, disk)
	})
}

// catchFault calls open and turns a memory fault into an error. bbolt maps its file into memory, so
// reading a corrupt or truncated file causes a fault that would crash the process.
func catchFault(d Dir, open func() (*Stores, error)) (s *Stores, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			s = nil
			err = fmt.Errorf("read %s: %v; %s", d.logFile(), fault, DamagedAdvice)
		}
	}()
	return open()
}

func readStores(d Dir, db Store, logger hclog.Logger, disk *diskhealth.Monitor) (*Stores, error) {
	snaps, err := raft.NewFileSnapshotStoreWithLogger(d.Path, retainedSnapshots, logger)
	if err != nil {
		return nil, errors.Join(WrapDirError(d.Path, "open the snapshots in the data directory", err), db.Close())
	}
	s, err := New(db, snaps, disk)
	if err != nil {
		return nil, errors.Join(WrapDirError(d.Path, "read the Raft log in the data directory", err), db.Close())
	}
	s.markState = d.MarkState
	s.path = d.Path
	// Earlier releases recorded an index that only the witness had applied. The index therefore
	// counts only if this node's log has reached the witness's term.
	if d.Witnessed.Term <= s.AtStart.LastTerm {
		s.KnownCommitted = d.Witnessed.Index
	}
	if !s.HasState() && d.HadState {
		err := fmt.Errorf("the Raft log in %s is missing, although instance %s had one: a voter that lost its votes "+
			"must not rejoin with the same identity; %s", d.Path, d.Instance, replaceAdvice)
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

// New wraps the given stores, and reads the information that the node needs before Raft starts.
func New(db Store, snaps raft.SnapshotStore, disk *diskhealth.Monitor) (*Stores, error) {
	s := &Stores{
		Voters:    &VoterTracker{},
		Disk:      disk,
		OnCorrupt: func(error) {},
		OnWrite:   func(time.Duration) {},
		MayLead:   func() bool { return false },
		db:        db,
		stale:     newStaleEntries(),
		markState: func() error { return nil },
		stopped:   make(chan struct{}),
	}
	s.Log = &logStore{LogStore: db, parent: s}
	s.Stable = &stableStore{StableStore: db, parent: s}
	s.Snapshots = &snapshotStore{SnapshotStore: snaps, parent: s}
	has, err := raft.HasExistingState(db, db, snaps)
	if err != nil {
		return nil, fmt.Errorf("check for Raft state: %w", err)
	}
	s.hasState.Store(has)
	if s.Stable.term, err = db.GetUint64([]byte(KeyCurrentTerm)); err != nil && !isNotFound(err) {
		return nil, fmt.Errorf("read the term: %w", err)
	}
	return s, s.scan()
}

// Prepare makes the stores ready for a running node. It repairs what it can of the damage that Open
// has found, and keeps the log file resident in memory until the stores are closed.
func (s *Stores) Prepare(log *slog.Logger) error {
	if err := s.discardCorrupt(log); err != nil {
		return err
	}
	if s.file != nil {
		s.addMissingChecksums(log)
		s.locked = memlock.Lock(filepath.Join(s.path, FileName), log)
	}
	return nil
}

// WrapDisk replaces the underlying stores with the results of wrap, for example to simulate a slow disk.
func (s *Stores) WrapDisk(wrap func(raft.LogStore, raft.StableStore) (raft.LogStore, raft.StableStore)) {
	s.Log.LogStore, s.Stable.StableStore = wrap(s.Log.LogStore, s.Stable.StableStore)
}

// RunProbes tests the disk periodically until ctx is done. before, if not nil, is called as a part of
// each test. RunProbes returns at once if the log is not in a file, because hundreds of simulated nodes
// may then share the disk.
func (s *Stores) RunProbes(ctx context.Context, before func()) {
	if s.file == nil {
		return
	}
	probe := diskhealth.Probe{Dir: s.path, Interval: diskhealth.NodeProbeInterval}
	if before != nil {
		probe.Before = func() error {
			before()
			return nil
		}
	}
	s.Disk.RunProbes(ctx, probe)
}

// Stop terminates Raft's goroutines that wait in a store, because they retry a write or have
// read a corrupt entry. It must be called once, before Raft is shut down.
func (s *Stores) Stop() { close(s.stopped) }

// Close closes the log file.
func (s *Stores) Close() error { return errors.Join(s.db.Close(), s.locked.Close()) }

// Path returns the path of the data directory.
func (s *Stores) Path() string { return s.path }

// HasState reports whether Raft has ever stored anything.
func (s *Stores) HasState() bool { return s.hasState.Load() }

// markHasState records that Raft has stored something.
func (s *Stores) markHasState() {
	if s.hasState.Swap(true) {
		return
	}
	// Ignore the error: the marker file, which records that this node has Raft state, is only a
	// second line of defence against a lost log. If the disk is failing, Raft's own next write
	// fails too.
	_ = s.trackWrite(s.markState)
}

// write runs one write to the log file under the disk monitor, and locks any new pages in memory.
func (s *Stores) write(write func() error) error {
	return s.trackWrite(func() error {
		defer s.locked.Extend()
		began := time.Now()
		if err := write(); err != nil {
			return err
		}
		s.Disk.RecordSyncs(protocol.SyncsPerWrite, time.Since(began))
		return nil
	})
}

// trackWrite runs one write under the disk monitor, and records its latency.
func (s *Stores) trackWrite(write func() error) error {
	began := time.Now()
	err := s.Disk.TrackWrite(write)
	s.OnWrite(time.Since(began))
	return err
}

// logBounds returns the first and the last index of the log.
func (s *Stores) logBounds() (first, last uint64, err error) {
	if first, err = s.Log.FirstIndex(); err != nil {
		return 0, 0, fmt.Errorf("find the first log entry: %w", err)
	}
	if last, err = s.Log.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("find the last log entry: %w", err)
	}
	return first, last, nil
}

// LastPosition returns the position at which the log ends, or the newest snapshot if no entry follows it.
func (s *Stores) LastPosition() (position, error) {
	snapshot := *s.stale.stored.Load()
	_, last, err := s.logBounds()
	if err != nil || last <= snapshot.Index {
		return snapshot, err
	}
	var e raft.Log
	if err := s.Log.GetLog(last, &e); err != nil {
		return position{}, fmt.Errorf("read log entry %d: %w", last, err)
	}
	return position{Term: e.Term, Index: last}, nil
}

// HasEntriesThrough reports whether the log or a snapshot has all entries of a leader's log up to the
// position p. applied is the index of the last entry that Raft has applied.
//
// Applied entries are committed, and committed entries are identical on all nodes, so it is enough to
// have applied p. Otherwise, a log that has an entry with the same index and term also has all earlier
// entries. This relies on intact logs, which is why a node that has lost its log cannot rejoin under
// its old instance ID.
func (s *Stores) HasEntriesThrough(p position, applied uint64) bool {
	if p.Index <= applied {
		return true
	}
	var e raft.Log
	err := s.Log.GetLog(p.Index, &e)
	return err == nil && e.Term == p.Term
}

// SnapshotIndex returns the index of the last entry in the newest snapshot, or zero if there is none.
func (s *Stores) SnapshotIndex() uint64 { return s.stale.stored.Load().Index }

// WasLeader reports whether the node led the newest term that it knew when it was opened. That is
// the case if it voted for itself in that term and its log has entries from that term.
func (s *Stores) WasLeader(self raft.ServerAddress) bool {
	term, err := s.Stable.GetUint64([]byte(keyLastVoteTerm))
	if err != nil { // the node has never voted, or the disk is unreadable
		return false
	}
	candidate, err := s.Stable.Get([]byte(KeyLastVoteCand))
	votedForSelf := err == nil && raft.ServerAddress(candidate) == self
	return votedForSelf && term == s.Stable.term && term == s.AtStart.LastTerm
}
