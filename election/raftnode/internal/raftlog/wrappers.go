package raftlog

// This file has the three stores that hashicorp/raft writes to.

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// writeRetryInterval is the delay between attempts at a write whose failure cannot be returned to
// hashicorp/raft.
const writeRetryInterval = 100 * time.Millisecond

// retryWrite repeats a write whose failure cannot be returned to hashicorp/raft until it succeeds.
// To other nodes that looks like a hung disk, and it is reported as a disk failure. If the node
// stops first, retryWrite terminates the calling goroutine, which has no valid result to return.
func (s *Stores) retryWrite(write func() error) {
	for write() != nil {
		select {
		case <-s.stopped:
			runtime.Goexit()
		case <-time.After(writeRetryInterval):
		}
	}
}

// A logStore wraps Raft's log store to observe its writes and to checksum its entries.
type logStore struct {
	raft.LogStore
	parent *Stores
	// isTruncated is set from the deletion of the log's tail until its replacement is stored.
	isTruncated atomic.Bool
}

func (l *logStore) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs stores entries and reports any new voter set before it returns, and therefore before
// this node acknowledges the entries.
func (l *logStore) StoreLogs(entries []*raft.Log) error {
	entries, err := withChecksums(entries)
	if err != nil {
		return err
	}
	write := func() error { return l.parent.appendEntries(entries) }
	if l.mustRetry(entries) {
		l.parent.retryWrite(write)
	} else if err := write(); err != nil {
		return err
	}
	l.isTruncated.Store(false)
	l.parent.Voters.onStored(entries)
	l.parent.markHasState()
	return nil
}

// mustRetry reports whether an error from storing entries would leave hashicorp/raft with a false
// picture of its log until the next restart. That happens in two cases:
//
//   - A leader adopts its new configuration even if the write has failed. It would then count votes
//     and majorities by a configuration that is in no log.
//   - A follower that has truncated its log notes the new end only after the write. It would reject
//     all further entries, and could be elected for entries that it has deleted.
//
// The library handles every other failure: a leader steps down, and a follower rejects the request.
//
//quorate:rule raft-state-matches-log
func (l *logStore) mustRetry(entries []*raft.Log) bool {
	isConfiguration := len(entries) == 1 && entries[0].Type == raft.LogConfiguration
	return isConfiguration && l.parent.MayLead() || l.isTruncated.Load()
}

func (l *logStore) DeleteRange(first, last uint64) error {
	// Delete nothing if all entries are stale, in which case LastIndex returns zero. After a restart, such a
	// log is recognized by its entry at or just after the snapshot's index. If compaction deleted that
	// entry, the rest would look valid.
	if end, err := l.LastIndex(); err != nil || end == 0 {
		return err
	}
	if err := l.parent.write(func() error { return l.LogStore.DeleteRange(first, last) }); err != nil {
		return err
	}
	if last > l.parent.SnapshotIndex() { // a compaction ends at the snapshot, or before it
		l.isTruncated.Store(true)
	}
	l.parent.Voters.onDeleted(first, last)
	return nil
}

// bootstrapTerm is the term of a cluster's first log entry. A node that has it campaigns for later terms.
//
// This term is never stored, because any log implies it. hashicorp/raft would write it before the
// first entry. If that entry were then lost to a failed write or a power cut, the node would have
// Raft state but no configuration, and could neither form a cluster nor join one.
const bootstrapTerm = 1

// A stableStore wraps Raft's store for the term and the vote to observe its writes.
type stableStore struct {
	raft.StableStore
	parent *Stores
	mu     sync.Mutex
	term   uint64 // the term that is on disk
	// voteTerm is the term of the vote whose candidate hashicorp/raft stores next. Only Raft's main
	// loop uses it.
	voteTerm uint64
}

func (s *stableStore) Set(key, value []byte) error {
	if string(key) == KeyLastVoteCand {
		return s.storeVote(s.voteTerm, value)
	}
	return s.parent.write(func() error { return s.StableStore.Set(key, value) })
}

// storeVote stores the candidate of a vote, and then its term.
//
// hashicorp/raft uses the opposite order. If the second write is lost, the node then seems to have
// voted for its previous candidate in the new term, and repeats that vote without comparing the
// logs. In this order, a lost write leaves the new candidate with a past term. Such a vote has no
// effect, because the node has stored the new term before, and rejects all requests of past terms.
//
//quorate:rule store-vote-whole
func (s *stableStore) storeVote(term uint64, candidate []byte) error {
	err := s.parent.write(func() error { return s.StableStore.Set([]byte(KeyLastVoteCand), candidate) })
	if err != nil {
		return err
	}
	return s.parent.write(func() error { return s.StableStore.SetUint64([]byte(keyLastVoteTerm), term) })
}

// GetUint64 reads a value. The current term of a node with Raft state is at least bootstrapTerm.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.StableStore.GetUint64(key)
	isUnset := value == 0 && (err == nil || isNotFound(err))
	if string(key) == KeyCurrentTerm && isUnset && s.parent.HasState() {
		return bootstrapTerm, nil
	}
	return value, err
}

// isNotFound reports whether a stable store lacks a key. The error can be recognised only by its text.
func isNotFound(err error) bool { return err.Error() == "not found" }

// SetUint64 stores a value. It retries a failed write of the current term, because hashicorp/raft
// would panic.
//
// The term of a vote is held back until Set receives the candidate; see storeVote.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	if string(key) == keyLastVoteTerm {
		s.voteTerm = value
		return nil
	}
	write := func() error {
		return s.parent.write(func() error { return s.StableStore.SetUint64(key, value) })
	}
	if string(key) != KeyCurrentTerm {
		return write()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// hashicorp/raft rewrites the same term at every start.
	if value == s.term || value == bootstrapTerm {
		return nil
	}
	s.parent.retryWrite(write)
	s.term = value
	s.parent.markHasState()
	return nil
}

// A snapshotStore wraps Raft's snapshot store to observe its writes.
type snapshotStore struct {
	raft.SnapshotStore
	parent *Stores
}

func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration,
	configurationIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, c, configurationIndex, t)
	if err != nil {
		s.parent.Disk.RecordFailure(err)
		return nil, err
	}
	meta := raft.SnapshotMeta{Index: index, Term: term, Configuration: c, ConfigurationIndex: configurationIndex}
	return &snapshotSink{SnapshotSink: sink, parent: s.parent, meta: meta}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	parent *Stores
	meta   raft.SnapshotMeta
}

func (s *snapshotSink) Close() error {
	if err := s.parent.trackWrite(s.SnapshotSink.Close); err != nil {
		return err
	}
	s.parent.Voters.onSnapshot(s.meta)
	s.parent.stale.onSnapshot(s.meta)
	s.parent.markHasState()
	return nil
}
