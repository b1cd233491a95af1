package election

import (
	"crypto/sha256"
	"slices"
)

// Most renewals say the same about every group as the one before. With hundreds of groups that would take many
// datagrams, from the node that asks and from each voter. So a list of groups has a digest. A voter that keeps the list
// says so. From then on it gets only the digest, and can say yes to the whole list in one word.

// A Digest identifies what a renewal says about its groups. It is zero if the renewal says nothing about any.
type Digest [16]byte

// Digest returns the digest of a renewal that is not split. For what has lasted for some time it uses the instant when
// that began, so a list stays the same while only time passes.
func (r Renewal) Digest() (d Digest) {
	if len(r.Groups) == 0 {
		return d
	}
	w := wireCodec{buf: append(make([]byte, 0, 64*len(r.Groups)), r.Stamp.Boot[:]...)}
	for _, g := range r.Groups {
		w.groupWithoutSince(&g)
		began := ^uint64(0)
		if g.Since != 0 {
			began = uint64(r.Stamp.At.Add(-g.Since))
		}
		codeInt(&w, 8, &began)
	}
	sum := sha256.Sum256(w.buf)
	return Digest(sum[:])
}

// Brief returns the renewal in the form for a voter that keeps its list.
func (r Renewal) Brief() Renewal {
	r.Groups = nil
	return r
}

// IsBrief reports whether the renewal names its groups by the digest alone.
func (r Renewal) IsBrief() bool { return len(r.Groups) == 0 && r.List != Digest{} }

// A List is what a node keeps of another node's renewal.
type List struct {
	digest Digest
	stamp  Instant // of the renewal
	groups []GroupState
}

// Add adds a part of a renewal that has its groups in full.
func (l *List) Add(r Renewal) {
	if l.stamp != r.Stamp.At || l.digest != r.List {
		*l = List{digest: r.List, stamp: r.Stamp.At}
	}
	if r.List != (Digest{}) {
		l.groups = append(l.groups, r.Groups...)
	}
}

// Is reports whether the list has this digest.
func (l *List) Is(d Digest) bool { return l.digest == d && d != Digest{} }

// Spell returns a brief renewal with its groups. It returns false if they belong to another list.
func (l *List) Spell(r Renewal) (Renewal, bool) {
	if !l.matches(r) {
		return r, false
	}
	r.Groups = slices.Clone(l.groups)
	for i := range r.Groups {
		if g := &r.Groups[i]; g.Since != 0 {
			g.Since += r.Stamp.At.Sub(l.stamp)
		}
	}
	return r, true
}

// isMeant reports whether a brief renewal is about this list. With another list a voter would confirm groups for which
// nobody has asked.
//
//quorate:rule same-list
func (l *List) matches(r Renewal) bool { return l.Is(r.List) }

// A Known is what an answer says about the list that the question named.
type Known struct {
	List Digest // the list that the voter keeps; zero if it keeps none
	All  bool   // every group for which the list asks is confirmed, and nothing blocks any of them
}

// About adds to the answer whether the voter keeps the renewal's list. If it does, and can say yes to all groups, the
// answer says so in one word.
func (a Answer) About(r Renewal, cached bool) Answer {
	if !cached {
		return a
	}
	a.Known.List = r.List
	if whole := r.Parts == 1; whole && slices.Equal(a.Groups, r.Yes()) {
		a.Groups, a.Known.All = nil, true
	}
	return a
}

// Yes returns the answers of a voter that confirms all groups for which the renewal asks.
func (r Renewal) Yes() (all []GroupAnswer) {
	for _, g := range r.Groups {
		if g.Asks() {
			all = append(all, GroupAnswer{Group: g.Group, Epoch: g.Epoch, Verdict: Confirmed})
		}
	}
	return all
}
