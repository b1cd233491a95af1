// Package backlog defines the part of the Raft log that a shared witness stores for a host that lacks
// it, and the messages that carry this part to and from the witness.
//
// The leader seals each entry with a key that the witness does not have, so the witness can neither
// read, forge nor change what it stores. docs/maintainers/backlog.md describes the protocol.
package backlog

import (
	"slices"

	"github.com/quorate/quorate/internal/raftentry"
)

// Limits in bytes. Those for entries apply to Backlog.Size.
const (
	// MaxSize limits the entries of one cluster. The witness discards the oldest ones beyond it.
	MaxSize = 1 << 20
	// CompactSize is the size above which the witness asks the leader for a snapshot.
	CompactSize = 128 << 10
	// GuaranteedSize is available to each cluster, whatever the others use, and also on a nearly full
	// disk. It suffices for dozens of failovers.
	GuaranteedSize = 16 << 10
	// MaxEntryData limits the data of an entry that the leader seals. Only a snapshot can carry a larger
	// entry to the witness.
	MaxEntryData = 256 << 10
	// MaxSnapshotSize limits a snapshot after it has been compressed and sealed.
	MaxSnapshotSize = 8 << 20

	// entryOverhead is what each entry costs in addition to its sealed data. It also limits the
	// number of entries.
	entryOverhead = 128
)

// An Entry is a sealed log entry. The seal covers all fields.
type Entry struct {
	raftentry.Position
	// PrevTerm is the term of the preceding entry. By Raft's log matching property, it ties the entry
	// to the whole log before it.
	PrevTerm uint64
	Sealed   []byte // the encrypted type and data; empty if the leader has sent no sealed copy
}

// Prev returns the position of the preceding entry.
func (e Entry) Prev() raftentry.Position {
	return raftentry.Position{Term: e.PrevTerm, Index: e.Index - 1}
}

func (e Entry) size() int { return len(e.Sealed) + entryOverhead }

// A Snapshot is a sealed snapshot. The seal covers its position.
type Snapshot struct {
	raftentry.Position // of the last entry that the snapshot contains; zero if there is no snapshot
	Sealed             []byte
}

// A Backlog is the end of one leader's log. Its methods never modify it, so copies may share memory.
type Backlog struct {
	// Floor is an index up to which the log is committed and stored on every host.
	Floor uint64
	// Snapshot is the position of a snapshot that the first entry follows, or zero. A snapshot is never
	// kept without an entry, because a host needs that entry to replace a longer, conflicting log.
	Snapshot raftentry.Position
	// Entries are above Floor, and each follows the previous one.
	Entries []Entry
}

// End returns the position of the last entry, or zero if there is none.
func (b Backlog) End() raftentry.Position {
	if len(b.Entries) == 0 {
		return raftentry.Position{}
	}
	return b.Entries[len(b.Entries)-1].Position
}

// Size returns the approximate number of bytes that the entries take in memory or on disk.
func (b Backlog) Size() (n int) {
	for _, e := range b.Entries {
		n += e.size()
	}
	return n
}

// Equal reports whether two backlogs of one cluster have the same content. Two logs that end at the same
// position are identical, so the entries need no comparison.
func (b Backlog) Equal(o Backlog) bool {
	return b.Floor == o.Floor && b.Snapshot == o.Snapshot && len(b.Entries) == len(o.Entries) && b.End() == o.End()
}

// Reaches reports whether the backlog can bring the log of every host up to last.
func (b Backlog) Reaches(last raftentry.Position) bool {
	if len(b.Entries) == 0 {
		return b.Floor >= last.Index
	}
	return b.End() == last && b.Entries[0].Index == b.base()+1
}

// base returns the index up to which no entry is needed.
func (b Backlog) base() uint64 { return max(b.Floor, b.Snapshot.Index) }

// countThrough returns the number of entries up to and including index.
func (b Backlog) countThrough(index uint64) int {
	if len(b.Entries) == 0 || index < b.Entries[0].Index {
		return 0
	}
	return int(min(index-b.Entries[0].Index+1, uint64(len(b.Entries))))
}

// Has reports whether the entry at p is among the entries.
func (b Backlog) Has(p raftentry.Position) bool {
	n := b.countThrough(p.Index)
	return n > 0 && b.Entries[n-1].Position == p
}

// withEntries replaces the entries. It keeps the snapshot only if they follow it.
func (b Backlog) withEntries(entries []Entry) Backlog {
	if len(entries) == 0 {
		return Backlog{Floor: b.Floor}
	}
	if entries[0].Prev() != b.Snapshot {
		b.Snapshot = raftentry.Position{}
	}
	b.Entries = entries
	return b
}

// withoutOldest removes the first n entries, and releases their memory.
func (b Backlog) withoutOldest(n int) Backlog {
	if n == 0 {
		return b
	}
	return b.withEntries(slices.Clone(b.Entries[n:]))
}

// WithFloor returns the backlog without what every host has. The floor never decreases.
func (b Backlog) WithFloor(floor uint64) Backlog {
	b.Floor = max(b.Floor, floor)
	if b.Snapshot.Index <= b.Floor {
		b.Snapshot = raftentry.Position{}
	}
	return b.withoutOldest(b.countThrough(b.Floor))
}

// WithSnapshot returns the backlog with a snapshot in place of the entries up to p. It returns false,
// and the unchanged backlog, unless an entry follows p and some host may lack p.
func (b Backlog) WithSnapshot(p raftentry.Position) (_ Backlog, ok bool) {
	n := b.countThrough(p.Index)
	if p.Index <= b.base() || n == len(b.Entries) || b.Entries[n].Prev() != p {
		return b, false
	}
	b.Snapshot = p
	return b.withoutOldest(n), true
}

// Append returns the backlog with consecutive entries of a leader's log, which replace any that conflict
// with them. The older entries are discarded after a gap or an unsealed entry, or beyond MaxSize.
func (b Backlog) Append(entries []Entry) Backlog {
	for len(entries) > 0 && (entries[0].Index <= b.base() || b.Has(entries[0].Position)) {
		entries = entries[1:]
	}
	if len(entries) == 0 {
		return b
	}
	kept := slices.Clone(b.Entries[:b.countThrough(entries[0].Index-1)])
	if !b.Has(entries[0].Prev()) {
		kept = nil
	}
	for _, e := range entries {
		kept = append(kept, e)
		if len(e.Sealed) == 0 {
			kept = nil
		}
	}
	return b.withEntries(kept).Limit(MaxSize)
}

// Limit returns the backlog without as many of its oldest entries as exceed the given size.
func (b Backlog) Limit(size int) Backlog {
	n := 0
	for excess := b.Size() - size; excess > 0; n++ {
		excess -= b.Entries[n].size()
	}
	return b.withoutOldest(n)
}

// MayAdopt reports whether a host whose log ends at own may replace its end with a backlog that ends at
// end. Only a more up-to-date log is certain to contain every entry that the host has helped to commit.
// An older backlog is genuine too, and the witness may replay it at any time.
//
//quorate:rule adopt-only-newer-log
func MayAdopt(own, end raftentry.Position) bool {
	return own.Before(end)
}
