package election

import (
	"crypto/sha256"
	"slices"
)

// Most renewals repeat the group states of the previous one. With hundreds of groups, that would
// take many datagrams from the sender and from every voter. A list of groups is therefore
// identified by a digest. Once a voter reports that it has cached the list, it is sent only the
// digest, and can confirm the whole list with a single flag.

// A Digest identifies the list of group states in a renewal. It is zero if the renewal has no
// groups.
type Digest [16]byte

// Digest returns the digest of the groups in r, which must be a complete renewal and not one part.
// It hashes the time at which each phase began instead of its duration, so the mere passing of time
// does not change the digest.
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

// Brief returns a copy of r that carries only the digest of its groups, for a voter that has cached
// the list of groups.
func (r Renewal) Brief() Renewal {
	r.Groups = nil
	return r
}

// IsBrief reports whether the renewal identifies its groups only by their digest.
func (r Renewal) IsBrief() bool { return len(r.Groups) == 0 && r.List != Digest{} }

// A List is a cached copy of the group states in another node's renewal.
type List struct {
	digest Digest
	stamp  Instant // when the renewal was sent, on the sender's clock
	groups []GroupState
}

// Add appends the groups from one datagram of a renewal that lists its groups in full, not just by
// digest. A datagram of a different renewal resets the list first.
func (l *List) Add(r Renewal) {
	if l.stamp != r.Stamp.At || l.digest != r.List {
		*l = List{digest: r.List, stamp: r.Stamp.At}
	}
	if r.List != (Digest{}) {
		l.groups = append(l.groups, r.Groups...)
	}
}

// Is reports whether d is nonzero and is the digest of the list.
func (l *List) Is(d Digest) bool { return l.digest == d && d != Digest{} }

// Spell fills in the groups of a digest-only renewal from the cached list. It returns false if the
// digest is that of a different list.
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

// matches reports whether a digest-only renewal refers to this list. With the wrong list, a voter
// would confirm groups that were never requested.
//
//quorate:rule same-list
func (l *List) matches(r Renewal) bool { return l.Is(r.List) }

// Known is the part of an Answer that refers to the renewal's list of groups.
type Known struct {
	List Digest // the digest of the list that the voter has cached; zero if none
	All  bool   // all requested groups are confirmed, and none must wait for another node's lease
}

// About returns a copy of the answer to renewal r with its Known field filled in. cached says
// whether the voter has cached the renewal's list of groups. If so, and if the answer confirms
// every group without making the sender wait for another node's lease, the single flag Known.All
// replaces the per-group replies.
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

// Yes returns the per-group replies of a voter that confirms every group that the renewal requests.
func (r Renewal) Yes() (all []GroupAnswer) {
	for _, g := range r.Groups {
		if g.Asks() {
			all = append(all, GroupAnswer{Group: g.Group, Epoch: g.Epoch, Verdict: Confirmed})
		}
	}
	return all
}
