package election

import "slices"

// A VoterSetTracker tracks the voter sets in one node's Raft log and snapshots as entries are
// stored, truncated, committed and compacted. Leases depend only on the last two sets and their log
// positions, which View returns (lease.md, V5 and section 3, detail 7).
//
// The zero value represents an empty log. A VoterSetTracker is not safe for concurrent use, and a
// copy must not be modified alongside the original. The methods that update it report whether the
// view has changed.
type VoterSetTracker struct {
	sets      []VoterSet // in log order; consecutive sets have different voters
	committed uint64     // highest index known to be committed
	view      VoterLog
}

// RecordAppend records that entries were written to the log, starting at index first. sets holds
// the configuration changes among them in log order, each with sorted voters. The new entries
// replace any previous ones from first on, whether or not RecordDeletion was called for those.
func (t *VoterSetTracker) RecordAppend(first uint64, sets ...VoterSet) bool {
	t.dropUncommitted(first, ^uint64(0))
	for _, s := range sets {
		t.appendSet(s)
	}
	return t.updateView()
}

// appendSet records the voter set s, unless its Raft log entry is already known or it has the same
// voters as the previous set.
func (t *VoterSetTracker) appendSet(s VoterSet) {
	if n := len(t.sets); n > 0 && (t.sets[n-1].Index >= s.Index || slices.Equal(t.sets[n-1].Voters, s.Voters)) {
		return
	}
	t.sets = append(t.sets, s)
}

// RecordDeletion records that the entries from first to last were removed from the Raft log.
// Committed voter sets in that range remain in effect, because they were only compacted into a
// snapshot. Uncommitted ones were truncated in favour of another leader's log, and are dropped.
func (t *VoterSetTracker) RecordDeletion(first, last uint64) bool {
	t.dropUncommitted(first, last)
	return t.updateView()
}

func (t *VoterSetTracker) dropUncommitted(first, last uint64) {
	t.sets = slices.DeleteFunc(t.sets, func(s VoterSet) bool {
		return s.Index > t.committed && s.Index >= first && s.Index <= last
	})
}

// Commit records that all entries up to index are committed.
func (t *VoterSetTracker) Commit(index uint64) bool {
	if index <= t.committed {
		return false
	}
	t.committed = index
	return t.updateView()
}

// RecordSnapshot records a durable snapshot whose last entry has the given term and index. set is
// the snapshot's configuration, from the entry at set.Index. set.Term is ignored, because snapshots
// do not store it.
//
// Everything in a snapshot is committed. A snapshot from the leader can contain a set that this
// node's log never had, or had in a different form. Such a set is recorded with the snapshot's
// term. That term may be later than the real one, which is harmless: any set that can still be
// committed comes after the snapshot's index, in that term or a later one.
//
// A snapshot that is older than the known commit index, for example from a delayed message, is
// ignored.
func (t *VoterSetTracker) RecordSnapshot(term, index uint64, set VoterSet) bool {
	if index < t.committed {
		return false
	}
	after := slices.IndexFunc(t.sets, func(s VoterSet) bool { return s.Index > index })
	if after < 0 {
		after = len(t.sets)
	}
	// Drop any voter set that follows the snapshot's index but has an earlier term than the
	// snapshot. It is on a branch of the log that diverged before the end of the snapshot, so it
	// can never be committed.
	later := slices.DeleteFunc(slices.Clone(t.sets[after:]), func(s VoterSet) bool { return s.Term < term })
	before := t.sets[:after]
	if n := len(before); !set.IsZero() && (n == 0 || !slices.Equal(before[n-1].Voters, set.Voters)) {
		before = []VoterSet{{Term: term, Index: set.Index, Voters: set.Voters}}
	}
	t.sets = append(slices.Clip(before), later...)
	t.committed = index
	return t.updateView()
}

// View returns the voter sets that the log currently has. The caller must not modify their Voters
// slices.
func (t *VoterSetTracker) View() VoterLog { return t.view }

// updateView drops the old voter sets that the lease rules no longer need, recomputes the summary
// that View returns, and reports whether that summary has changed.
func (t *VoterSetTracker) updateView() bool {
	for len(t.sets) > 2 && t.sets[1].Index <= t.committed && t.sets[2].Index <= t.committed {
		t.sets = slices.Clone(t.sets[1:])
	}
	old := t.view
	t.view = VoterLog{}
	if n := len(t.sets); n > 0 {
		t.view.Last = t.sets[n-1]
		t.view.LastCommitted = t.sets[n-1].Index <= t.committed
		if n > 1 {
			t.view.Previous = t.sets[n-2]
		}
	}
	return !t.view.Equal(old)
}

// Equal reports whether l and o have the same voter sets and commit status.
func (l VoterLog) Equal(o VoterLog) bool {
	return l.LastCommitted == o.LastCommitted && l.Last.equal(o.Last) && l.Previous.equal(o.Previous)
}

func (s VoterSet) equal(o VoterSet) bool {
	return s.Term == o.Term && s.Index == o.Index && slices.Equal(s.Voters, o.Voters)
}
