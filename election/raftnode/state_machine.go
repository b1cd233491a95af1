package raftnode

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
)

// An AppliedEvent reports a new state, which results from applying log entries or from restoring a
// snapshot. The node skips old snapshots, so a restored state should never be older than the
// previous one. If it is, it is reported anyway, and State.Index shows the rollback.
type AppliedEvent struct {
	State    *fsm.State
	Command  fsm.Command // the last command applied; zero if Restored is true
	Err      error       // the error from package fsm if the command was rejected
	Restored bool
}

// A stateMachine applies committed entries to an fsm.State. hashicorp/raft calls its methods from
// one goroutine at a time.
type stateMachine struct {
	sink    EventSink
	voters  *raftlog.VoterTracker
	state   atomic.Pointer[fsm.State]
	err     error       // the first fatal error; once it is set, no more commands are applied
	onFatal func(error) // stops the node
	// Called before a snapshot replaces the state. An error cancels the restore.
	onRestore func() error
}

var _ raft.BatchingFSM = (*stateMachine)(nil)

// Apply applies one committed entry.
func (m *stateMachine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries that were committed together, and tells the voter tracker about
// committed membership changes. The result for each command is nil or an error from package fsm.
//
// Consecutive changes of owner are combined into one new state. The loss of a node can cause
// hundreds of them, and every new state makes all parts of the node examine all groups.
func (m *stateMachine) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	batch := []fsm.Entry{}
	flush := func(i int) { // applies the batched entries that precede logs[i]
		if len(batch) == 0 {
			return
		}
		next, errs := m.state.Load().ApplyAll(batch)
		m.state.Store(next)
		m.sink.Applied(AppliedEvent{State: next, Command: batch[len(batch)-1].Command, Err: errs[len(errs)-1]})
		for j, err := range errs {
			results[i-len(batch)+j] = err
		}
		batch = batch[:0]
	}
	for i, l := range logs {
		if l.Type == raft.LogConfiguration {
			flush(i)
			m.voters.OnCommit(l.Index)
			continue
		}
		cmd, ok := m.decode(l)
		if !ok {
			flush(i)
			results[i] = m.err
			continue
		}
		if cmd.Assign == nil || len(batch) > 0 && batch[len(batch)-1].Command.Assign == nil {
			flush(i)
		}
		batch = append(batch, fsm.Entry{Index: l.Index, Term: l.Term, Command: cmd})
	}
	flush(len(logs))
	return results
}

// decode decodes the command in l. It returns false for the first entry that this version does not
// understand, which also stops the node, and for all later entries.
func (m *stateMachine) decode(l *raft.Log) (cmd fsm.Command, ok bool) {
	if m.err != nil {
		return cmd, false
	}
	cmd, err := fsm.DecodeCommand(l.Data)
	if err != nil {
		m.err = fmt.Errorf("apply log entry %d of term %d: %w; it was written by a newer version of quorate: upgrade this node",
			l.Index, l.Term, err)
		m.onFatal(m.err)
	}
	return cmd, err == nil
}

// Snapshot returns the current state. No copy is needed, because states are immutable.
func (m *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	if m.err != nil {
		return nil, m.err // the snapshot would be missing an entry
	}
	return stateSnapshot{m.state.Load()}, nil
}

// Restore replaces the state with the contents of a snapshot.
func (m *stateMachine) Restore(r io.ReadCloser) error {
	state, err := raftlog.ReadState(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if err := m.onRestore(); err != nil {
		return err
	}
	m.state.Store(state)
	m.sink.Applied(AppliedEvent{State: state, Restored: true})
	return nil
}

type stateSnapshot struct{ state *fsm.State }

// Persist writes the snapshot.
func (s stateSnapshot) Persist(sink raft.SnapshotSink) error {
	return raftlog.WriteState(sink, s.state)
}

// Release implements raft.FSMSnapshot and does nothing.
func (stateSnapshot) Release() {}
