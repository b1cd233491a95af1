package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
)

// Replay applies every log entry, committed or not, to the state in the newest snapshot. It returns the
// resulting state and the position of the last entry.
func (s *Stores) Replay() (*fsm.State, position, error) {
	meta, state, err := newestSnapshot(s.Snapshots.SnapshotStore)
	end := position{Term: meta.Term, Index: meta.Index}
	if state == nil {
		state = &fsm.State{}
	}
	if err != nil {
		return state, end, err
	}
	_, last, err := s.logBounds()
	if err != nil {
		return state, end, err
	}
	for i := end.Index + 1; i <= last; i++ {
		var e raft.Log
		if err := s.Log.GetLog(i, &e); err != nil {
			return state, end, fmt.Errorf("read log entry %d: %w", i, err)
		}
		if e.Term < end.Term {
			break // a leftover from a term before the snapshot's, which was never committed
		}
		if e.Type == raft.LogCommand {
			cmd, err := fsm.DecodeCommand(e.Data)
			if err != nil {
				return state, end, fmt.Errorf("log entry %d of term %d: %w; it was written by a newer version of "+
					"quorate: upgrade this node", e.Index, e.Term, err)
			}
			// Ignore the error: a command that is rejected here is rejected on every node.
			state, _ = state.Apply(e.Index, e.Term, cmd)
		}
		end = position{Term: e.Term, Index: e.Index}
	}
	return state, end, nil
}

// ReplaceWith writes a snapshot that has the given state and a single voter, and then deletes the log.
// end is the position that Replay has returned.
//
// The snapshot ends one index after the log, because replaying the log does not produce its state. If
// ReplaceWith is interrupted between the two steps, the log is therefore stale.
func (s *Stores) ReplaceWith(state *fsm.State, voter raft.Server, end position) error {
	if err := s.deleteStale(); err != nil {
		return err
	}
	const version, configurationIndex = 1, 1 // the same values as in raft.RecoverCluster
	only := raft.Configuration{Servers: []raft.Server{voter}}
	_, addresses := raft.NewInmemTransport(voter.Address) // used only to encode addresses
	sink, err := s.Snapshots.SnapshotStore.Create(version, end.Index+1, end.Term, only, configurationIndex, addresses)
	if err != nil {
		return fmt.Errorf("create the snapshot of the recovered cluster: %w", err)
	}
	if err := WriteState(sink, state); err != nil {
		return err
	}
	first, last, err := s.logBounds()
	if err != nil {
		return err
	}
	if err := s.Log.LogStore.DeleteRange(first, last); err != nil {
		return fmt.Errorf("truncate the log that the snapshot replaces: %w", err)
	}
	return nil
}
