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
type machine struct {
	sink   Sink
	voters *voterLog
	state  atomic.Pointer[fsm.State]
	failed error       // set once; from then on the state does not change
	fail   func(error) // stops the node
}

var _ raft.BatchingFSM = (*machine)(nil)

// Apply applies one committed entry.
func (m *machine) Apply(l *raft.Log) any { return m.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies entries that were committed together, and notes which of them changed the members. The result of a command
// is nil or the error of fsm. Changes of owner that follow one another become one new state. After the loss of a node there can
// be hundreds of them, and for each state every part of the node looks at all groups.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	results, row := make([]any, len(logs)), []fsm.Entry{}
	end := func(i int) { // ends a row of changes before log i
		if len(row) == 0 {
			return
		}
		next, errs := m.state.Load().ApplyAll(row)
		m.state.Store(next)
		m.sink.Applied(Applied{State: next, Command: row[len(row)-1].Command, Err: errs[len(errs)-1]})
		for j, err := range errs {
			results[i-len(row)+j] = err
		}
		row = row[:0]
	}
	for i, l := range logs {
		if l.Type == raft.LogConfiguration {
			end(i)
			m.voters.commit(l.Index)
			continue
		}
		cmd, ok := m.decode(l)
		if !ok {
			end(i)
			results[i] = m.failed
			continue
		}
		if cmd.Assign == nil || len(row) > 0 && row[len(row)-1].Command.Assign == nil {
			end(i)
		}
		row = append(row, fsm.Entry{Index: l.Index, Term: l.Term, Command: cmd})
	}
	end(len(logs))
	return results
}

// decode returns false for the first entry that this version does not understand, and for all that follow.
func (m *machine) decode(l *raft.Log) (cmd fsm.Command, ok bool) {
	if m.failed != nil {
		return cmd, false
	}
	cmd, err := fsm.DecodeCommand(l.Data)
	if err != nil {
		m.failed = fmt.Errorf("apply log entry %d of term %d: %w; a newer version of quorate wrote it: install that version here", l.Index, l.Term, err)
		m.fail(m.failed)
	}
	return cmd, err == nil
}

// Snapshot returns the present state. That costs nothing, because a state never changes.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.failed != nil {
		return nil, m.failed // the snapshot would lack an entry
	}
	return frozen{m.state.Load()}, nil
}

// Restore replaces the state by a snapshot.
func (m *machine) Restore(r io.ReadCloser) error {
	state, err := readState(r)
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	m.state.Store(state)
	m.sink.Applied(Applied{State: state, Restored: true})
	return nil
}

type frozen struct{ state *fsm.State }

// Persist writes the snapshot.
func (f frozen) Persist(sink raft.SnapshotSink) error {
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
func (frozen) Release() {}
