package raftmodel

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/fsm"
)

// Applied is the result of applying one command or snapshot to a server's state machine.
type Applied struct {
	State    *fsm.State   // shared with other servers; do not modify
	Command  *fsm.Command // nil if Restored
	Err      error        // why the command was rejected
	Restored bool         // the state was replaced by a snapshot
	Position Position     // position of the command, or of the snapshot's last entry
}

// ErrGap means that the next entry to apply is no longer in the log, which can happen after a late
// snapshot. hashicorp/raft panics in this case, so the caller should crash and restart the server.
var ErrGap = errors.New("an entry to apply was compacted away")

// Apply applies up to n committed entries to the state machine of s, or all of them if n is
// negative. Entries of every kind count towards n, but only commands appear in the result. The
// result is valid until the next operation on the Cluster.
func (c *Cluster) Apply(s int, n int) ([]Applied, error) {
	c.out = c.out[:0]
	err := c.apply(s, n)
	return c.out, err
}

func (c *Cluster) apply(s, n int) error {
	sv := c.servers[s]
	for ; n != 0 && sv.applied < sv.dispatched; n-- {
		e := sv.entryAt(sv.applied + 1)
		if e == nil {
			return fmt.Errorf("entry %d: %w", sv.applied+1, ErrGap)
		}
		sv.applied = e.Index
		switch e.Kind {
		case KindCommand:
			sv.lastSeen = e.Position
			st := c.applyCached(sv.state, e)
			sv.state = st.to
			c.out = append(c.out, Applied{State: st.to, Command: e.Command, Err: st.err, Position: e.Position})
		case KindConfiguration:
			sv.lastSeen = e.Position
			c.notifyVoters(s, sv.voterSets.Commit(e.Index))
		}
	}
	return nil
}

// applyCached applies the command in e to a state, reusing the result if another server has already
// done the same.
func (c *Cluster) applyCached(from *fsm.State, e *Entry) applyResult {
	for uint64(len(c.applyCache)) <= e.Index {
		c.applyCache = append(c.applyCache, applyResult{})
	}
	st := &c.applyCache[e.Index]
	if st.from != from || st.command != e.Command || st.pos != e.Position {
		*st = applyResult{from: from, command: e.Command, pos: e.Position}
		st.to, st.err = from.Apply(e.Index, e.Term, *e.Command)
	}
	return *st
}

// StoredState returns the result of applying every log entry of server s, committed or not, to its
// newest snapshot, like raftnode.Node.ReadStoredState.
func (c *Cluster) StoredState(s int) *fsm.State {
	st := c.empty
	var last Position
	if snap := c.Snapshot(s); snap != nil {
		st = snap.State
		last = snap.Position
	}
	for _, e := range c.servers[s].log {
		if e.Kind == KindCommand && e.Index > last.Index && e.Term >= last.Term {
			st, _ = st.Apply(e.Index, e.Term, *e.Command) // a rejected command changes nothing
		}
	}
	return st
}
