package raftmodel

import (
	"slices"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/raftentry"
)

// A Backlog is a copy of a server's snapshot and log, such as a shared witness keeps for a host that lacks
// them.
type Backlog struct {
	snapshot *Snapshot // nil if the entries begin at index 1
	entries  []Entry   // those after the snapshot
	end      Position
}

// BacklogOf returns a copy of what a server has stored.
func (c *Cluster) BacklogOf(s int) Backlog {
	sv := c.servers[s]
	entries, _ := sv.entries(sv.snapshotPosition().Index+1, sv.last().Index)
	return Backlog{snapshot: c.Snapshot(s), entries: slices.Clone(entries), end: sv.last()}
}

// Adopt replaces the end of the log of s with a backlog of any age, as raftnode does. It reports whether it
// did so, and returns the resulting state machine steps, which are valid until the next operation.
func (c *Cluster) Adopt(s int, b Backlog) (adopted bool, _ []Applied) {
	sv := c.servers[s]
	if !sv.up || sv.leader != noServer || !backlog.MayAdopt(raftentry.Position(sv.last()), raftentry.Position(b.end)) {
		return false, nil
	}
	sv.becomeFollower()
	sv.term = max(sv.term, b.end.Term)
	c.out = c.out[:0]
	var prev Position
	if b.snapshot != nil {
		prev = b.snapshot.Position
	}
	if prev.Index > sv.commit && !sv.coversEntry(prev) {
		if err := c.apply(s, -1); err != nil { // earlier entries are applied first
			return false, c.out
		}
		c.install(s, b.snapshot)
	}
	entries := b.entries
	for len(entries) > 0 && entries[0].Index <= sv.commit {
		prev = entries[0].Position
		entries = entries[1:]
	}
	return c.appendEntries(s, prev, entries, 0), c.out
}
