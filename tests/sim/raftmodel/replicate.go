package raftmodel

// A SendResult is the result of a message from a leader to a follower.
type SendResult uint8

// The possible results.
const (
	_ SendResult = iota
	// NotSent means that the sender is not the leader, or that the receiver is down or not in the
	// leader's configuration.
	NotSent
	// Accepted means that the follower accepted the message.
	Accepted
	// NewerTerm means that the follower has a higher term. The leader steps down if it receives the
	// reply.
	NewerTerm
	// NeedsSnapshot means that the entries which the follower needs are no longer in the leader's
	// log.
	NeedsSnapshot
	// Refused means that the logs have no matching entry, which can happen after a late snapshot.
	Refused
)

// String returns the name of the result for use in traces.
func (s SendResult) String() string {
	return [...]string{"sent(0)", "not sent", "accepted", "newer term", "needs a snapshot", "refused"}[s]
}

// handleTerm performs the term check for a message from a leader. If the result is not Accepted,
// the message must not be processed further.
func (c *Cluster) handleTerm(from int, term uint64, to int, answered bool) SendResult {
	f := c.servers[to]
	if term < f.term {
		if l := c.servers[from]; answered && l.role == leader && l.term == term {
			l.becomeFollower()
			l.term = f.term // hashicorp/raft only steps down; raftnode makes it adopt the term
		}
		return NewerTerm
	}
	if term > f.term || f.role != follower {
		f.becomeFollower()
		f.term = term
	}
	f.leader = from
	return Accepted
}

func (c *Cluster) canSend(l, f int) bool {
	sv := c.servers[l]
	return sv.role == leader && l != f && c.servers[f].up && sv.latest.all().Has(f)
}

// Heartbeat tells f that l is the leader, without sending entries or the commit index. If answered
// is false, the reply is lost.
func (c *Cluster) Heartbeat(l, f int, answered bool) SendResult {
	if !c.canSend(l, f) {
		return NotSent
	}
	return c.handleTerm(l, c.servers[l].term, f, answered)
}

// Replicate sends f the leader's commit index and its entries up to index upTo, or all entries if
// upTo is 0. It includes the round trips needed to find the last matching entry. If answered is
// false, the follower stores the entries but the reply is lost. If the follower already has upTo,
// it only learns the commit index.
func (c *Cluster) Replicate(l, f int, upTo uint64, answered bool) SendResult {
	if !c.canSend(l, f) {
		return NotSent
	}
	sv := c.servers[l]
	if sent := c.handleTerm(l, sv.term, f, answered); sent != Accepted {
		return sent
	}
	if last := sv.last().Index; upTo == 0 || upTo > last {
		upTo = last
	}
	for {
		next := sv.next[f]
		entries, ok := sv.entries(next, upTo)
		prev, known := sv.positionBefore(next)
		if !ok || !known {
			return NeedsSnapshot
		}
		if c.appendEntries(f, prev, entries, sv.commit) {
			if n := len(entries); n > 0 && answered {
				sv.next[f] = entries[n-1].Index + 1
				c.recordMatch(l, f, entries[n-1].Index)
			}
			return Accepted
		}
		lower := max(min(next-1, c.servers[f].last().Index+1), 1)
		if lower == next {
			return Refused
		}
		sv.next[f] = lower
	}
}

// entries returns the entries with an index in [from, to]. It returns false if the range is not
// empty and its first entry is no longer in the log.
func (s *server) entries(from, to uint64) ([]Entry, bool) {
	if from > to {
		return nil, true
	}
	if len(s.log) == 0 || from < s.log[0].Index {
		return nil, false
	}
	first := s.log[0].Index
	return s.log[from-first : to-first+1], true
}

// positionBefore returns the position of the entry that precedes index, and whether the server
// knows it.
func (s *server) positionBefore(index uint64) (Position, bool) {
	if index == 1 {
		return Position{}, true
	}
	if top := s.snapshotPosition(); index-1 == top.Index {
		return top, true
	}
	if e := s.entryAt(index - 1); e != nil {
		return e.Position, true
	}
	return Position{}, false
}

// appendEntries handles an AppendEntries request on the follower s: it checks prev, stores the
// entries and advances the commit index. It returns false if prev does not match.
//
// The model differs from hashicorp/raft in two ways. First, hashicorp/raft commits up to the end of
// the follower's log, whereas the model commits only the entries that this request has shown to
// match. That is the rule in the Raft paper, and it is equivalent because hashicorp/raft always
// sends enough entries to truncate a conflicting tail. Second, the model assumes, correctly, that
// entries covered by the follower's snapshot match the leader's. hashicorp/raft does not need this,
// because it retains several hundred entries after taking a snapshot.
func (c *Cluster) appendEntries(s int, prev Position, entries []Entry, leaderCommit uint64) bool {
	sv := c.servers[s]
	snapIndex := sv.snapshotPosition().Index
	if prev.Index > snapIndex && !sv.hasEntry(prev) {
		return false
	}
	matched := prev.Index
	for len(entries) > 0 && entries[0].Index <= max(sv.logEnd(), snapIndex) {
		if own := sv.entryAt(entries[0].Index); own != nil && own.Term != entries[0].Term {
			c.truncateLog(s, own.Index)
			break
		}
		matched = entries[0].Index
		entries = entries[1:]
	}
	if n := len(entries); n > 0 {
		c.store(s, entries...)
		matched = entries[n-1].Index
	}
	if index := min(leaderCommit, matched); index > sv.commit {
		c.commitTo(s, index)
	}
	return true
}

// hasEntry reports whether the entry at p is in the server's log, or is the last entry of its
// snapshot.
func (s *server) hasEntry(p Position) bool {
	if s.last() == p {
		return true
	}
	e := s.entryAt(p.Index)
	return e != nil && e.Term == p.Term
}

func (s *server) logEnd() uint64 {
	if n := len(s.log); n > 0 {
		return s.log[n-1].Index
	}
	return 0
}

// truncateLog deletes the entries from index on, which an earlier leader appended but never
// committed.
func (c *Cluster) truncateLog(s int, index uint64) {
	sv := c.servers[s]
	last := sv.logEnd()
	sv.log = sv.log[:index-sv.log[0].Index]
	c.notifyVoters(s, sv.voterSets.RecordDeletion(index, last))
	if index <= sv.latest.index {
		sv.latest = sv.committed
	}
}

// InstallSnapshot delivers to f a snapshot that l sent in the given term. It returns the resulting
// state machine steps, which are valid until the next operation. The caller may pass any snapshot
// that the leader had in that term, including an old one, to simulate a delayed message. Neither
// hashicorp/raft nor the model checks whether the snapshot is outdated. The state and the applied
// index roll back to it and stay there until the next commit, while the log and the commit index
// are unaffected (lease.md, section 3, detail 6).
//
// In hashicorp/raft the configuration rolls back too, even if the log holds a later one. After
// further membership changes this can violate Raft's safety (see TestMutants), so the model does it
// only if LostConfigurations is set.
//
// A log that does not continue from the snapshot is discarded, as in raftnode.
func (c *Cluster) InstallSnapshot(l int, term uint64, f int, snap *Snapshot, answered bool) (SendResult, []Applied) {
	sv := c.servers[f]
	if !sv.up || l == f {
		return NotSent, nil
	}
	if sent := c.handleTerm(l, term, f, answered); sent != Accepted {
		return sent, nil
	}
	c.out = c.out[:0]
	if err := c.apply(f, -1); err != nil { // earlier entries are applied first
		return Refused, c.out
	}
	c.install(f, snap)
	if from := c.servers[l]; answered && from.role == leader && from.term == term {
		from.next[f] = snap.Index + 1
		c.recordMatch(l, f, snap.Index)
	}
	return Accepted, c.out
}

func (c *Cluster) install(s int, snap *Snapshot) {
	sv := c.servers[s]
	c.storeSnapshot(s, snap)
	sv.restore(snap)
	c.out = append(c.out, Applied{State: snap.State, Restored: true, Position: snap.Position})
	c.dropDivergentLog(s, snap)
	if !c.LostConfigurations {
		sv.readConfigurations()
	}
	c.compactLog(s, snap.Index)
}

// dropDivergentLog discards the server's log if it conflicts with snap or ends before it.
func (c *Cluster) dropDivergentLog(s int, snap *Snapshot) {
	sv := c.servers[s]
	if len(sv.log) == 0 || snap.Index < sv.log[0].Index {
		return
	}
	if e := sv.entryAt(snap.Index); e == nil || e.Term != snap.Term {
		first, last := sv.log[0].Index, sv.logEnd()
		sv.log = sv.log[:0]
		c.notifyVoters(s, sv.voterSets.RecordDeletion(first, last))
	}
}
