package election

import "slices"

// A VoterTrail follows the voter sets in one node's Raft log and snapshots, while entries are stored, cut off,
// committed and compacted. For leases only the last two sets count, with their positions in the log (lease.md, V5 and
// section 3, wording 7). They are its View.
//
// The zero value is the trail of an empty log. A VoterTrail has no lock: it belongs to one caller at a time, and a copy
// must not be changed beside the original. Its methods report whether they changed the view.
type VoterTrail struct {
	sets      []VoterSet // in the order of the log, each with other voters than the one before
	committed uint64     // highest index known to be committed
	view      VoterLog
}

// Stored notes that the log now has entries from index first on. sets are the changes of configuration among them, in
// order. They replace what was there, whether or not that was reported as deleted before. The voters of each set are
// sorted.
func (t *VoterTrail) Stored(first uint64, sets ...VoterSet) bool {
	t.dropUncommitted(first, ^uint64(0))
	for _, s := range sets {
		t.appendSet(s)
	}
	return t.updateView()
}

// append adds a set unless the entry changed non-voters only.
func (t *VoterTrail) appendSet(s VoterSet) {
	if n := len(t.sets); n > 0 && (t.sets[n-1].Index >= s.Index || slices.Equal(t.sets[n-1].Voters, s.Voters)) {
		return
	}
	t.sets = append(t.sets, s)
}

// Deleted notes that the log no longer has the entries from first to last. If they are committed they stay in force,
// because the log was compacted there. Otherwise they were cut off, because another leader has decided otherwise.
func (t *VoterTrail) Deleted(first, last uint64) bool {
	t.dropUncommitted(first, last)
	return t.updateView()
}

func (t *VoterTrail) dropUncommitted(first, last uint64) {
	t.sets = slices.DeleteFunc(t.sets, func(s VoterSet) bool {
		return s.Index > t.committed && s.Index >= first && s.Index <= last
	})
}

// Commit notes that all entries up to index are committed.
func (t *VoterTrail) Commit(index uint64) bool {
	if index <= t.committed {
		return false
	}
	t.committed = index
	return t.updateView()
}

// Snapshot notes a durable snapshot whose last entry is at index, of that term, and whose configuration comes from the
// entry at set.Index. set.Term is ignored, because no snapshot has it.
//
// Everything in a snapshot is committed. A snapshot from the leader can have a set that this node's log never had, or
// had in another form. Such a set is entered with the snapshot's own term. That may be later than its real one, and
// does no harm: any set that can still be committed after it is behind the snapshot's index, in that term or a later
// one.
//
// A snapshot that is older than what is known, which a late message can bring, changes nothing.
func (t *VoterTrail) Snapshot(term, index uint64, set VoterSet) bool {
	if index < t.committed {
		return false
	}
	after := slices.IndexFunc(t.sets, func(s VoterSet) bool { return s.Index > index })
	if after < 0 {
		after = len(t.sets)
	}
	// A set that is behind the snapshot but has an earlier term is in a log that went another way before the snapshot's
	// end. It can never be committed.
	later := slices.DeleteFunc(slices.Clone(t.sets[after:]), func(s VoterSet) bool { return s.Term < term })
	before := t.sets[:after]
	if n := len(before); !set.IsZero() && (n == 0 || !slices.Equal(before[n-1].Voters, set.Voters)) {
		before = []VoterSet{{Term: term, Index: set.Index, Voters: set.Voters}}
	}
	t.sets = append(slices.Clip(before), later...)
	t.committed = index
	return t.updateView()
}

// View returns what the log says now about the voters. The caller must not change them.
func (t *VoterTrail) View() VoterLog { return t.view }

// changed forgets the sets that no rule needs any more, and reports whether the view has changed.
func (t *VoterTrail) updateView() bool {
	for len(t.sets) > 2 && t.sets[1].Index <= t.committed && t.sets[2].Index <= t.committed {
		t.sets = slices.Clone(t.sets[1:])
	}
	old := t.view
	t.view = VoterLog{}
	if n := len(t.sets); n > 0 {
		t.view.Last, t.view.LastCommitted = t.sets[n-1], t.sets[n-1].Index <= t.committed
		if n > 1 {
			t.view.Previous = t.sets[n-2]
		}
	}
	return !t.view.Equal(old)
}

// Equal reports whether two logs say the same.
func (l VoterLog) Equal(o VoterLog) bool {
	return l.LastCommitted == o.LastCommitted && l.Last.equal(o.Last) && l.Previous.equal(o.Previous)
}

func (s VoterSet) equal(o VoterSet) bool {
	return s.Term == o.Term && s.Index == o.Index && slices.Equal(s.Voters, o.Voters)
}
