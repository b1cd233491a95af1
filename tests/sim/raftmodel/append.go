package raftmodel

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/fsm"
)

// Errors returned by Append and by configuration changes. In each case nothing was appended.
var (
	// ErrNotLeader means that the server is not the leader.
	ErrNotLeader = errors.New("the server is not the leader")
	// ErrLeadRequired means that the leader has not yet appended the fsm.Lead command, which must
	// be the first command of its term.
	ErrLeadRequired = errors.New("the first command of a term must be Lead")
	// ErrUnstable means that the previous configuration change is not committed, or that the leader
	// has not yet committed an entry of its own term.
	ErrUnstable = errors.New("the configuration is not stable")
	// ErrNoChange means that a configuration change would have no effect or would leave no voters.
	ErrNoChange = errors.New("the configuration change has no effect or leaves no voters")
)

// Append appends cmd to the log of the leader l and returns its position. It does not replicate the
// entry.
func (c *Cluster) Append(l int, cmd fsm.Command) (Position, error) {
	sv := c.servers[l]
	switch {
	case sv.role != leader:
		return Position{}, ErrNotLeader
	case !sv.leadAppended && cmd.Lead == nil:
		return Position{}, ErrLeadRequired
	}
	sv.leadAppended = true
	return c.appendOwn(l, Entry{Kind: KindCommand, Command: &cmd}), nil
}

// AddNonvoter makes the leader l add s as a server that receives the log but does not vote.
func (c *Cluster) AddNonvoter(l, s int) (Position, error) {
	return c.changeConfiguration(l, func(v Configuration) Configuration {
		if !v.Voters.Has(s) {
			v.Nonvoters = v.Nonvoters.With(s)
		}
		return v
	})
}

// AddVoter makes the leader l promote s to a voter. As in raftnode, s must already be a non-voter.
func (c *Cluster) AddVoter(l, s int) (Position, error) {
	return c.changeConfiguration(l, func(v Configuration) Configuration {
		if v.Nonvoters.Has(s) {
			v.Voters = v.Voters.With(s)
			v.Nonvoters = v.Nonvoters.Without(s)
		}
		return v
	})
}

// Demote makes the leader l turn the voter s into a non-voter.
func (c *Cluster) Demote(l, s int) (Position, error) {
	return c.changeConfiguration(l, func(v Configuration) Configuration {
		if v.Voters.Has(s) {
			v.Voters = v.Voters.Without(s)
			v.Nonvoters = v.Nonvoters.With(s)
		}
		return v
	})
}

// Remove makes the leader l remove s from the configuration.
func (c *Cluster) Remove(l, s int) (Position, error) {
	return c.changeConfiguration(l, func(v Configuration) Configuration {
		return Configuration{Voters: v.Voters.Without(s), Nonvoters: v.Nonvoters.Without(s)}
	})
}

// changeConfiguration appends the edited configuration to the log of the leader l. As in Raft, it
// takes effect when it is appended. The match indexes of servers that lose their vote are reset.
func (c *Cluster) changeConfiguration(l int, edit func(Configuration) Configuration) (Position, error) {
	sv := c.servers[l]
	switch {
	case sv.role != leader:
		return Position{}, ErrNotLeader
	case !sv.leadAppended:
		return Position{}, ErrLeadRequired
	case sv.latest.index != sv.committed.index || sv.commit < sv.termStart:
		return Position{}, ErrUnstable
	}
	was := sv.latest.Configuration
	now := edit(was)
	if now == was || now.Voters == 0 {
		return Position{}, fmt.Errorf("changing voters %b and non-voters %b to %b and %b: %w",
			was.Voters, was.Nonvoters, now.Voters, now.Nonvoters, ErrNoChange)
	}
	for gone := was.Voters &^ now.Voters; gone != 0; gone = gone.rest() {
		sv.match[gone.first()] = 0
	}
	at := c.appendOwn(l, Entry{Kind: KindConfiguration, Configuration: now})
	for added := now.all() &^ was.all(); added != 0; added = added.rest() {
		sv.next[added.first()] = at.Index + 1
	}
	c.advanceCommit(l)
	return at, nil
}

// appendOwn appends an entry of the leader's own term.
func (c *Cluster) appendOwn(l int, e Entry) Position {
	sv := c.servers[l]
	e.Position = Position{Term: sv.term, Index: sv.last().Index + 1}
	c.store(l, e)
	c.recordMatch(l, l, e.Index)
	return e.Position
}

// store appends entries to a server's log. It updates the voter set tracker before any other server
// can learn that the entries are stored.
func (c *Cluster) store(s int, entries ...Entry) {
	sv := c.servers[s]
	for i := range entries {
		if entries[i].Kind == KindConfiguration {
			sv.reconfigure(&entries[i])
		}
	}
	sv.log = append(sv.log, entries...)
	c.notifyVoters(s, sv.voterSets.RecordAppend(entries[0].Index, c.voterSetsIn(entries, 0, ^uint64(0))...))
}

// recordMatch records on the leader l that s has its log up to index. Non-voters are ignored,
// including a leader that has no vote.
func (c *Cluster) recordMatch(l, s int, index uint64) {
	sv := c.servers[l]
	if sv.latest.Voters.Has(s) && index > sv.match[s] {
		sv.match[s] = index
		c.advanceCommit(l)
	}
}

// advanceCommit raises the leader's commit index to the highest index stored by a majority of its
// latest configuration, provided that the entry is from the leader's own term.
func (c *Cluster) advanceCommit(l int) {
	sv := c.servers[l]
	var matched [MaxServers]uint64 // in ascending order
	n := 0
	for set := sv.latest.Voters; set != 0; set = set.rest() {
		m := sv.match[set.first()]
		i := n
		for ; i > 0 && matched[i-1] > m; i-- {
			matched[i] = matched[i-1]
		}
		matched[i] = m
		n++
	}
	if index := matched[(n-1)/2]; index >= sv.termStart && index > sv.commit {
		c.commitTo(l, index)
		if !sv.committed.Voters.Has(l) && sv.committed.index == sv.latest.index {
			sv.becomeFollower() // the leader is no longer a voter
		}
	}
}

// commitTo raises a server's commit index and dispatches the entries to its state machine.
func (c *Cluster) commitTo(s int, index uint64) {
	sv := c.servers[s]
	c.safety.recordCommit(s, sv, index)
	sv.commit = index
	if sv.latest.index <= index {
		sv.committed = sv.latest
	}
	if index > sv.dispatched {
		sv.dispatched = index
	}
}

// An Outcome is the status of an entry as known to the leader that appended it.
type Outcome uint8

// The possible outcomes.
const (
	_       Outcome = iota
	Pending         // not yet applied
	Done            // committed and applied by the leader
	Unknown         // leadership was lost; the entry may still be committed
)

// String returns the name of the outcome for use in traces.
func (o Outcome) String() string {
	return [...]string{"outcome(0)", "pending", "done", "unknown"}[o]
}

// Outcome returns the status of the entry that l appended at pos as the leader.
func (c *Cluster) Outcome(l int, pos Position) Outcome {
	sv := c.servers[l]
	switch {
	case sv.role != leader || sv.term != pos.Term:
		return Unknown
	case sv.applied >= pos.Index:
		return Done
	}
	return Pending
}
