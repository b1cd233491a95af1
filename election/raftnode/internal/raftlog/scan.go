package raftlog

// This file reads the snapshots and the log before Raft starts.

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// scan reads the newest intact snapshot and the log, to determine the voter sets, the cluster ID,
// s.RaiseIndex and where the log ends at startup (s.AtStart).
func (s *Stores) scan() error {
	meta, state, err := newestSnapshot(s.Snapshots.SnapshotStore)
	if err != nil {
		return err
	}
	s.AtStart = election.StartupLogPosition{LastTerm: meta.Term}
	if state != nil {
		// Use the index of the last command, not that of the snapshot. The snapshot can end with
		// entries that are not commands. Those never advance State.Index, so the node would wait
		// forever to catch up.
		s.AtStart.LastCommand = state.Index
		s.Cluster = state.Cluster
		if state.Level >= fsm.MinLevel {
			s.RaiseIndex = state.Index
		}
	}
	first, last, err := s.logBounds()
	if err != nil {
		return err
	}
	if err := s.checkContiguous(meta.Index, first, last); err != nil {
		return err
	}
	if s.check, err = s.verifyLog(meta.Index, first, last); err != nil {
		return err
	}
	if err := s.hideStaleAtStartup(meta, state); err != nil {
		return err
	}
	restored := state == nil
	for i := first; i <= last; i++ {
		if !restored && i > meta.Index {
			s.Voters.onSnapshot(meta)
			restored = true
		}
		e := new(raft.Log)
		if err := s.Log.GetLog(i, e); errors.Is(err, raft.ErrLogNotFound) {
			continue // the entry is stale, or in the gap before a snapshot
		} else if err != nil {
			return fmt.Errorf("read log entry %d: %w", i, err)
		}
		s.Voters.onStored([]*raft.Log{e})
		if i > meta.Index && e.Type == raft.LogCommand {
			s.AtStart.LastCommand = i
			s.scanCommand(e)
		}
		s.AtStart.LastTerm = max(s.AtStart.LastTerm, e.Term)
	}
	if !restored {
		s.Voters.onSnapshot(meta)
	}
	return nil
}

// scanCommand sets s.Cluster or s.RaiseIndex if the command in e is the first to determine it.
func (s *Stores) scanCommand(e *raft.Log) {
	if !s.Cluster.IsZero() && s.RaiseIndex != 0 {
		return
	}
	switch cmd, err := fsm.DecodeCommand(e.Data); {
	case err != nil: // the node stops at the entry if it is ever committed
	case cmd.Form != nil && s.Cluster.IsZero():
		s.Cluster = cmd.Form.Cluster
	case cmd.Raise != nil && cmd.Raise.Level >= fsm.MinLevel && s.RaiseIndex == 0:
		s.RaiseIndex = e.Index
	}
}

// checkContiguous returns an error if entries are missing: either there is a gap between the newest
// intact snapshot and the log, or a corrupt snapshot covered entries that neither of them has. Raft
// would find a gap only when applying the log, and would then crash the process at every start. A
// voter that has lost entries could also elect a leader that never had them.
func (s *Stores) checkContiguous(snapshot, first, last uint64) error {
	list, err := s.Snapshots.SnapshotStore.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	var maxSnapshotIndex uint64
	for _, m := range list {
		maxSnapshotIndex = max(maxSnapshotIndex, m.Index)
	}
	if first <= snapshot+1 && max(last, snapshot) >= maxSnapshotIndex {
		return nil
	}
	return fmt.Errorf("a snapshot is corrupt or missing: the newest valid one ends at entry %d, the log has entries "+
		"%d to %d, and this node previously had %d. The node cannot rejoin with the same identity; %s",
		snapshot, first, last, max(maxSnapshotIndex, last), replaceAdvice)
}

// newestSnapshot returns the snapshot that Raft will restore at startup, or zero values if there is
// none.
func newestSnapshot(snaps raft.SnapshotStore) (none raft.SnapshotMeta, _ *fsm.State, _ error) {
	list, err := snaps.List()
	if err != nil {
		return none, nil, fmt.Errorf("list snapshots: %w", err)
	}
	var errs []error
	for _, m := range list {
		meta, state, err := readSnapshot(snaps, m.ID)
		if err == nil {
			return *meta, state, nil
		}
		// Falling back to an older snapshot would lose everything committed since.
		if errors.Is(err, fsm.ErrNewerVersion) {
			return none, nil, err
		}
		errs = append(errs, err)
	}
	if errs == nil {
		return none, nil, nil
	}
	// The snapshot may be intact, but could not be read.
	if _, isIOError := errors.AsType[syscall.Errno](errs[0]); isIOError {
		return none, nil, errs[0]
	}
	return none, nil, fmt.Errorf("no valid snapshot: %w; %s", errs[0], DamagedAdvice)
}

func readSnapshot(snaps raft.SnapshotStore, id string) (*raft.SnapshotMeta, *fsm.State, error) {
	meta, r, err := snaps.Open(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	defer r.Close()
	state, err := ReadState(r)
	if err != nil {
		return nil, nil, fmt.Errorf("read snapshot %s: %w", id, err)
	}
	return meta, state, nil
}

// ReadState decodes the contents of a snapshot.
func ReadState(r io.Reader) (*fsm.State, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	return fsm.DecodeState(b)
}

// WriteState writes a snapshot of state to sink, and closes or cancels sink.
func WriteState(sink raft.SnapshotSink, state *fsm.State) error {
	b, err := state.Encode()
	if err == nil {
		_, err = sink.Write(b)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}
