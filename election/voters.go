package election

import (
	"slices"

	"github.com/quorate/quorate/fsm"
)

// A VoterSet has the voters of a configuration entry in the Raft log. Term and Index say where in the log it is. A
// change that only concerns nodes without a vote makes no new set.
type VoterSet struct {
	Term, Index uint64
	Voters      []fsm.InstanceID // sorted
}

// IsZero reports whether there is no set.
func (s VoterSet) IsZero() bool { return len(s.Voters) == 0 }

// Has reports whether id votes in the set.
func (s VoterSet) Has(id fsm.InstanceID) bool { return slices.Contains(s.Voters, id) }

// Majority returns how many voters of the set can decide.
//
//quorate:rule majority
func (s VoterSet) Majority() int { return len(s.Voters)/2 + 1 }

// Most reports whether a majority of the set is so. A set without voters has none.
func (s VoterSet) Most(match func(fsm.InstanceID) bool) bool {
	n := 0
	for _, id := range s.Voters {
		if match(id) {
			n++
		}
	}
	return n >= s.Majority()
}

// newer reports whether the set is newer, in the order of Raft's log entries.
func (s VoterSet) isNewerThan(o VoterSet) bool {
	if s.Term != o.Term {
		return s.Term > o.Term
	}
	return s.Index > o.Index
}

// A VoterLog is what one node's Raft log says about the voters. It has the last set, the one before it, and whether the
// node knows that the last one is committed.
type VoterLog struct {
	Last, Previous VoterSet // Previous is zero if the log, with its snapshot, has only one set
	LastCommitted  bool
}

// Required returns the sets of which a holder needs a majority each. These are the newest set that its own log or an
// unexpired answer names and, unless somebody knows that this one is committed, the set before it. A zero set is not
// required. Without a newest set nobody knows of any voters.
func Required(logs []VoterLog) (newest, previous VoterSet) {
	for _, l := range logs {
		if l.Last.isNewerThan(newest) {
			newest = l.Last
		}
	}
	if newest.IsZero() {
		return newest, previous
	}
	return newest, requiredPredecessor(newest, logs)
}

// uncommittedOver returns the set before the newest one, unless somebody knows that the newest is committed, or nobody
// knows of one before. If a committed set has an even number of voters, two sets that follow it need not have a common
// voter in their majorities. So an uncommitted set never counts alone (lease.md, V5).
//
//quorate:rule predecessor
func requiredPredecessor(newest VoterSet, logs []VoterLog) (previous VoterSet) {
	for _, l := range logs {
		if l.Last.isNewerThan(newest) || newest.isNewerThan(l.Last) {
			continue
		}
		if l.LastCommitted {
			return VoterSet{}
		}
		if !l.Previous.IsZero() {
			previous = l.Previous
		}
	}
	return previous
}

// knownLogs returns everything that is known about the voter sets: the own log, and what the unexpired answers say. The
// own log alone may lack later sets.
//
//quorate:rule sets-of-answers
func knownLogs(own VoterLog, answered []VoterLog) []VoterLog { return append(answered, own) }
