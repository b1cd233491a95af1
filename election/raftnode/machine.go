package raftnode

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
)

// An Applied says what log entries did, or that a snapshot has replaced the state. A snapshot should never be older than what was
// applied before, because passSnapshot prevents that. If it is, it is passed on all the same, and State.Index shows it.
type Applied struct {
	State    *fsm.State
	Command  fsm.Command // the last command; zero if Restored
	Err      error       // why the command changed nothing; an error of fsm
	Restored bool
}

// A machine applies the library's commits to an fsm.State. The library calls Apply, Restore, Snapshot and StoreConfiguration from
// one goroutine at a time.
type stateMachine struct {
	sink    Sink
	voters  *voterTracker
	state   atomic.Pointer[fsm.State]
	err     error       // set once; from then on the state does not change
	onFatal func(error) // stops the node
}

var _ raft.BatchingFSM = (*stateMachine)(nil)

// Apply applies one committed entry.
func (m *stateMachine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries that were committed together, and notes which of them changed the members. The result of a command
// is nil or the error of fsm. Changes of owner that follow one another become one new state. After the loss of a node there can
// be hundreds of them, and for each state every part of the node looks at all groups.
func (m *stateMachine) ApplyBatch(logs []*raft.Log) []any {
	results, batch := make([]any, len(logs)), []fsm.Entry{}
	flush := func(i int) { // ends a row of changes before log i
		if len(batch) == 0 {
			return
		}
		next, errs := m.state.Load().ApplyAll(batch)
		m.state.Store(next)
		m.sink.Applied(Applied{State: next, Command: batch[len(batch)-1].Command, Err: errs[len(errs)-1]})
		for j, err := range errs {
			results[i-len(batch)+j] = err
		}
		batch = batch[:0]
	}
	for i, l := range logs {
		if l.Type == raft.LogConfiguration {
			flush(i)
			m.voters.onCommit(l.Index)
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

// decode returns false for the first entry that this version does not understand, and for all that follow.
func (m *stateMachine) decode(l *raft.Log) (cmd fsm.Command, ok bool) {
	if m.err != nil {
		return cmd, false
	}
	cmd, err := fsm.DecodeCommand(l.Data)
	if err != nil {
		m.err = fmt.Errorf("apply log entry %d of term %d: %w; a newer version of quorate wrote it: install that version here", l.Index, l.Term, err)
		m.onFatal(m.err)
	}
	return cmd, err == nil
}

// Snapshot returns the present state. That costs nothing, because a state never changes.
func (m *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	if m.err != nil {
		return nil, m.err // the snapshot would lack an entry
	}
	return stateSnapshot{m.state.Load()}, nil
}

// Restore replaces the state by a snapshot.
func (m *stateMachine) Restore(r io.ReadCloser) error {
	state, err := readState(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	m.state.Store(state)
	m.sink.Applied(Applied{State: state, Restored: true})
	return nil
}

type stateSnapshot struct{ state *fsm.State }

// Persist writes the snapshot.
func (f stateSnapshot) Persist(sink raft.SnapshotSink) error {
	b, err := f.state.Encode()
	if err == nil {
		_, err = sink.Write(b)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Release has nothing to release.
func (stateSnapshot) Release() {}
