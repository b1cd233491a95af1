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
	const flushAt = 2048 // a small buffer spares the garbage collector when there are many groups
	hash := sha256.New()
	w := wireCodec{buf: append(make([]byte, 0, min(64*len(r.Groups), 2*flushAt)), r.Stamp.Boot[:]...)}
	for _, g := range r.Groups {
		if len(w.buf) >= flushAt {
			hash.Write(w.buf)
			w.buf = w.buf[:0]
		}
		w.groupWithoutSince(&g)
		began := ^uint64(0)
		if g.Since != 0 {
			began = uint64(r.Stamp.At.Add(-g.Since))
		}
		codeInt(&w, 8, &began)
	}
	hash.Write(w.buf)
	return Digest(hash.Sum(nil))
}

// Compact returns a copy of r that carries only the digest of its groups, for a voter that has
// cached the list of groups.
func (r Renewal) Compact() Renewal {
	r.Groups = nil
	return r
}

// IsCompact reports whether the renewal identifies its groups only by their digest.
func (r Renewal) IsCompact() bool { return len(r.Groups) == 0 && r.List != Digest{} }

// A GroupListCache is a cached copy of the group states in another node's renewal.
type GroupListCache struct {
	digest Digest
	stamp  Instant // when the renewal was sent, on the sender's clock
	groups []GroupState
}

// Add appends the groups from one datagram of a renewal that lists its groups in full, not just by
// digest. A datagram of a different renewal resets the list first.
func (c *GroupListCache) Add(r Renewal) {
	if c.stamp != r.Stamp.At || c.digest != r.List {
		*c = GroupListCache{digest: r.List, stamp: r.Stamp.At}
	}
	if r.List != (Digest{}) {
		c.groups = append(c.groups, r.Groups...)
	}
}

// HasDigest reports whether d is nonzero and is the digest of the list.
func (c *GroupListCache) HasDigest(d Digest) bool { return c.digest == d && d != Digest{} }

// Expand fills in the groups of a digest-only renewal from the cached list. It returns false if the
// digest is that of a different list.
func (c *GroupListCache) Expand(r Renewal) (Renewal, bool) {
	if !c.matches(r) {
		return r, false
	}
	r.Groups = slices.Clone(c.groups)
	for i := range r.Groups {
		if g := &r.Groups[i]; g.Since != 0 {
			g.Since += r.Stamp.At.Sub(c.stamp)
		}
	}
	return r, true
}

// matches reports whether a digest-only renewal refers to this list. With the wrong list, a voter
// would confirm groups that were never requested.
//
//quorate:rule digest-matches-cached-list
func (c *GroupListCache) matches(r Renewal) bool { return c.HasDigest(r.List) }

// GroupListStatus is the part of an Answer that refers to the renewal's list of groups.
type GroupListStatus struct {
	List Digest // the digest of the list that the voter has cached; zero if none
	All  bool   // all requested groups are confirmed, and none must wait for another node's lease
}

// WithGroupListStatus returns a copy of the answer to renewal r with its Known field filled in.
// cached says whether the voter has cached the renewal's list of groups. If so, and if the answer
// confirms every group without making the sender wait for another node's lease, the single flag
// Known.All replaces the per-group replies.
func (a Answer) WithGroupListStatus(r Renewal, cached bool) Answer {
	if !cached {
		return a
	}
	a.Known.List = r.List
	if whole := r.Parts == 1; whole && slices.Equal(a.Groups, r.ConfirmAll()) {
		a.Groups = nil
		a.Known.All = true
	}
	return a
}

// ConfirmAll returns the per-group replies of a voter that confirms every group that the renewal
// requests.
func (r Renewal) ConfirmAll() (all []GroupAnswer) {
	for _, g := range r.Groups {
		if g.RequestsLease() {
			if all == nil {
				all = make([]GroupAnswer, 0, len(r.Groups))
			}
			all = append(all, GroupAnswer{Group: g.Group, Epoch: g.Epoch, Verdict: VerdictConfirmed})
		}
	}
	return all
}
