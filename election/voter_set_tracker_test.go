package election

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// A referenceLog is a Raft log that is never compacted. It is the model for a VoterSetTracker.
type referenceLog struct {
	rng       *rand.Rand
	term      uint64
	terms     []uint64 // of the entries, by index - 1
	sets      []VoterSet
	committed uint64
}

func (log *referenceLog) end() uint64 { return uint64(len(log.terms)) }

// store appends some entries and returns the sets in them.
func (log *referenceLog) store() []VoterSet {
	var sets []VoterSet
	for range 1 + log.rng.IntN(3) {
		log.terms = append(log.terms, log.term)
		if log.rng.IntN(3) == 0 {
			sets = append(sets, VoterSet{Term: log.term, Index: log.end(), Voters: log.someVoters()})
		}
	}
	log.sets = append(log.sets, sets...)
	return sets
}

// someVoters returns one of only three sets, so that consecutive sets are sometimes equal.
func (log *referenceLog) someVoters() []fsm.InstanceID {
	return []fsm.InstanceID{{1}, {2}, {3}, {4}}[:2+log.rng.IntN(3)]
}

// truncate starts a later term whose leader lacks some uncommitted entries, and returns the first
// index that was removed.
func (log *referenceLog) truncate() uint64 {
	log.term++
	first := log.randomTailIndex() + 1
	log.terms = log.terms[:first-1]
	log.sets = slices.DeleteFunc(log.sets, func(s VoterSet) bool { return s.Index >= first })
	return first
}

// randomTailIndex returns an index between the commit index and the last index, inclusive.
func (log *referenceLog) randomTailIndex() uint64 {
	return log.committed + log.rng.Uint64N(log.end()-log.committed+1)
}

// committedSet returns the last committed voter set.
func (log *referenceLog) committedSet() VoterSet {
	var set VoterSet
	for _, s := range log.sets {
		if s.Index <= log.committed {
			set = s
		}
	}
	return set
}

// view returns the last two distinct voter sets, each with the position at which it first appeared.
func (log *referenceLog) view() VoterLog {
	made := slices.CompactFunc(slices.Clone(log.sets), func(a, b VoterSet) bool {
		return slices.Equal(a.Voters, b.Voters)
	})
	var l VoterLog
	if n := len(made); n > 0 {
		l.Last = made[n-1]
		l.LastCommitted = made[n-1].Index <= log.committed
		if n > 1 {
			l.Previous = made[n-2]
		}
	}
	return l
}

// step applies one random operation to the log and to the tracker. It returns the name of the
// operation, and whether the tracker reported a change.
func (log *referenceLog) step(tracker *VoterSetTracker) (string, bool) {
	switch end := log.end(); log.rng.IntN(8) {
	case 0:
		return "a truncation", tracker.RecordDeletion(log.truncate(), end)
	case 1:
		first := log.truncate()
		return "an overwrite without truncation", tracker.RecordAppend(first, log.store()...)
	case 2:
		log.committed = log.randomTailIndex()
		return "a commit", tracker.Commit(log.committed)
	case 3:
		if log.committed == 0 {
			break
		}
		changed := tracker.RecordSnapshot(log.terms[log.committed-1], log.committed, log.committedSet())
		return "a compaction", tracker.RecordDeletion(1, log.committed) || changed
	case 4:
		if log.committed == 0 {
			break
		}
		old := log.committed - 1
		changed := tracker.Commit(old)
		return "an outdated commit and snapshot",
			tracker.RecordSnapshot(log.term, old, VoterSet{Index: old, Voters: log.someVoters()}) || changed
	}
	first := log.end() + 1
	return "an append", tracker.RecordAppend(first, log.store()...)
}

// After any sequence of stores, replacements, truncations, commits and compactions, the view
// matches a reference log that is never compacted. A change is reported exactly when the view
// changes.
func TestVoterSetTracker(t *testing.T) {
	for seed := range uint64(200) {
		var tracker VoterSetTracker
		log := referenceLog{rng: rand.New(rand.NewPCG(seed, 3)), term: 1}
		for range 200 {
			was := tracker.View()
			what, changed := log.step(&tracker)
			got, want := tracker.View(), log.view()
			if !got.Equal(want) {
				t.Fatalf("seed %d: View() after %s:\n got %+v\nwant %+v", seed, what, got, want)
			}
			if changed == got.Equal(was) {
				t.Fatalf("seed %d: %s reports changed = %v, want %v: the view went from %+v to %+v",
					seed, what, changed, !changed, was, got)
			}
		}
	}
}
