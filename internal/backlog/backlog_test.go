package backlog

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/raftentry"
)

func at(term, index uint64) raftentry.Position { return raftentry.Position{Term: term, Index: index} }

// run returns sealed entries that follow prev, one for each of the given terms.
func run(prev raftentry.Position, terms ...uint64) (entries []Entry) {
	for _, term := range terms {
		e := Entry{Position: at(term, prev.Index+1), PrevTerm: prev.Term, Sealed: []byte{byte(term)}}
		entries = append(entries, e)
		prev = e.Position
	}
	return entries
}

func TestChanges(t *testing.T) {
	plain := Backlog{Floor: 10, Entries: run(at(1, 10), 2, 2, 2)}
	compacted := Backlog{Floor: 10, Snapshot: at(2, 12), Entries: run(at(2, 12), 2)}
	withSnapshot := func(b Backlog, p raftentry.Position) Backlog {
		b, _ = b.WithSnapshot(p)
		return b
	}
	unsealed := run(at(2, 13), 2, 2)
	unsealed[0].Sealed = nil
	for _, tt := range []struct {
		name      string
		got, want Backlog
		complete  bool
	}{
		{"append", plain.Append(run(at(2, 13), 3)), Backlog{Floor: 10, Entries: run(at(1, 10), 2, 2, 2, 3)}, true},
		{"resent entries", plain.Append(run(at(1, 9), 1, 2, 2)), plain, true},
		{"conflict", plain.Append(run(at(2, 11), 3)), Backlog{Floor: 10, Entries: run(at(1, 10), 2, 3)}, true},
		{"gap", compacted.Append(run(at(2, 14), 2)), Backlog{Floor: 10, Entries: run(at(2, 14), 2)}, false},
		{"another leader's log", plain.Append(run(at(3, 13), 3)), Backlog{Floor: 10, Entries: run(at(3, 13), 3)}, false},
		{"unsealed entry", plain.Append(unsealed), Backlog{Floor: 10, Entries: unsealed[1:]}, false},
		{"conflict after the snapshot", compacted.Append(run(at(2, 12), 3)),
			Backlog{Floor: 10, Snapshot: at(2, 12), Entries: run(at(2, 12), 3)}, true},
		{"higher floor", plain.WithFloor(12), Backlog{Floor: 12, Entries: run(at(2, 12), 2)}, true},
		{"lower floor", plain.WithFloor(0), plain, true},
		{"floor reaches the snapshot", compacted.WithFloor(12), Backlog{Floor: 12, Entries: compacted.Entries}, true},
		{"snapshot", withSnapshot(plain, at(2, 12)), compacted, true},
		{"snapshot closes a gap", withSnapshot(Backlog{Floor: 10, Entries: compacted.Entries}, at(2, 12)), compacted, true},
		{"snapshot without a later entry", withSnapshot(plain, at(2, 13)), plain, true},
		{"snapshot of another log", withSnapshot(plain, at(1, 12)), plain, true},
		{"snapshot at the floor", withSnapshot(plain, at(1, 10)), plain, true},
		{"limit", plain.Limit(plain.Size() - 1), Backlog{Floor: 10, Entries: plain.Entries[1:]}, false},
	} {
		if diff := cmp.Diff(tt.want, tt.got); diff != "" {
			t.Errorf("%s: the backlog differs (-want +got):\n%s", tt.name, diff)
		}
		if got := tt.got.Reaches(tt.want.End()); got != tt.complete {
			t.Errorf("%s: Reaches(%+v) = %t, want %t", tt.name, tt.want.End(), got, tt.complete)
		}
	}
}

func TestEmptyBacklogReachesItsFloor(t *testing.T) {
	b := Backlog{Floor: 10}
	if atFloor, above := b.Reaches(at(2, 10)), b.Reaches(at(2, 11)); !atFloor || above {
		t.Errorf("with the floor 10, Reaches(entry 10) = %t and Reaches(entry 11) = %t, want true and false", atFloor, above)
	}
}

// TestRandomChanges applies the requests of leaders that overwrite each other, and skip entries. The backlog
// must remain a bounded piece of one log, and no operation may change an earlier value.
func TestRandomChanges(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var b Backlog
		for range 200 {
			before, copied := b, slices.Clone(b.Entries)
			near := at(1+rng.Uint64N(2), max(b.End().Index, b.Floor, 3)-3+rng.Uint64N(5))
			switch rng.IntN(8) {
			case 0:
				b = b.WithFloor(near.Index)
			case 1:
				b, _ = b.WithSnapshot(near)
			default:
				entries := run(near, near.Term, 2, 2)[:1+rng.IntN(3)]
				entries[0].Sealed = make([]byte, []int{0, 1, 1, 1, MaxEntryData}[rng.IntN(5)])
				b = b.Append(entries)
			}
			if !slices.EqualFunc(copied, before.Entries, func(a, b Entry) bool { return a.Position == b.Position }) {
				t.Fatalf("seed %d: an operation changed the entries of its receiver", seed)
			}
			checkInvariants(t, seed, b)
		}
	}
}

func checkInvariants(t *testing.T, seed uint64, b Backlog) {
	t.Helper()
	if size := b.Size(); size > MaxSize {
		t.Fatalf("seed %d: Size() = %d, want at most %d", seed, size, MaxSize)
	}
	prev := b.Snapshot
	if prev.Index != 0 && (len(b.Entries) == 0 || prev.Index <= b.Floor) {
		t.Fatalf("seed %d: snapshot %+v with floor %d and %d entries, want it above the floor and before an entry",
			seed, prev, b.Floor, len(b.Entries))
	}
	for _, e := range b.Entries {
		if e.Index <= b.Floor || len(e.Sealed) == 0 || prev.Index != 0 && e.Prev() != prev {
			t.Fatalf("seed %d: entry %+v of %d bytes after %+v with floor %d, want a sealed successor above the floor",
				seed, e.Position, len(e.Sealed), prev, b.Floor)
		}
		prev = e.Position
	}
}
