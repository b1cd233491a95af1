package election

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// A VoterSet holds the voters of a configuration entry in the Raft log. Term and Index identify the
// entry. A change that affects only non-voters does not create a new set.
type VoterSet struct {
	Term, Index uint64
	Voters      []fsm.InstanceID // sorted
}

// IsZero reports whether the set has no voters.
func (s VoterSet) IsZero() bool { return len(s.Voters) == 0 }

// Has reports whether id is a voter in the set.
func (s VoterSet) Has(id fsm.InstanceID) bool { return slices.Contains(s.Voters, id) }

// Majority returns the number of voters that form a majority of the set.
//
//quorate:rule majority-exceeds-half
func (s VoterSet) Majority() int { return len(s.Voters)/2 + 1 }

// MajorityMatches reports whether match returns true for a majority of the set. It returns false
// for an empty set.
func (s VoterSet) MajorityMatches(match func(fsm.InstanceID) bool) bool {
	n := 0
	for _, id := range s.Voters {
		if match(id) {
			n++
		}
	}
	return n >= s.Majority()
}

// MajorityValue returns the highest value that a majority of the set reaches or exceeds. valueOf
// returns a voter's value, or false if it has none. The result is zero if the set is empty or fewer
// than a majority have a value.
func MajorityValue[T cmp.Ordered](s VoterSet, valueOf func(fsm.InstanceID) (T, bool)) T {
	values := make([]T, 0, MaxVoters) // the constant capacity keeps the slice on the stack
	for _, id := range s.Voters {
		if v, ok := valueOf(id); ok {
			values = append(values, v)
		}
	}
	if len(values) < s.Majority() {
		var zero T
		return zero
	}
	slices.Sort(values)
	return values[len(values)-s.Majority()]
}

// isNewerThan reports whether s comes after o in Raft's log order: by term, then by index.
func (s VoterSet) isNewerThan(o VoterSet) bool {
	if s.Term != o.Term {
		return s.Term > o.Term
	}
	return s.Index > o.Index
}

// A VoterLog summarises the voter sets in one node's Raft log: the last set, the set before it, and
// whether the node knows that the last set is committed.
type VoterLog struct {
	Last, Previous VoterSet // Previous is zero if the log and its snapshot contain only one set
	LastCommitted  bool
}

// MayVote reports whether a node has a vote, or would regain it if the uncommitted last voter set
// were rolled back.
func (l VoterLog) MayVote(id fsm.InstanceID) bool {
	return l.Last.Has(id) || !l.LastCommitted && l.Previous.Has(id)
}

// RequiredVoterSets returns the voter sets whose majorities a lease holder needs. logs describes
// the holder's own Raft log and the logs reported in all unexpired replies from voters. newest is
// the newest set in any of them, and is zero if no voters are known. previous is the set before it,
// and is zero (not required) if any log shows that newest is committed.
func RequiredVoterSets(logs []VoterLog) (newest, previous VoterSet) {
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

// requiredPredecessor returns the set before newest, or a zero set if any log shows newest as
// committed or no log has an earlier set. If a committed set has an even number of voters, two
// competing successors can have disjoint majorities. An uncommitted set is therefore never
// sufficient by itself (lease.md, V5).
//
//quorate:rule require-previous-voter-set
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

// knownLogs returns all available information about voter sets: the logs from unexpired replies,
// and the node's own log. The node's own log alone may lack later sets.
//
//quorate:rule require-newest-voter-set
func knownLogs(own VoterLog, answered []VoterLog) []VoterLog { return append(answered, own) }
