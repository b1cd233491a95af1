package vrrpcompat

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/enum"
)

// mirrorHold is how long the form of checksum of one router is kept against that of another one, from when the first was last
// heard. If the form changed with each advert that is heard, neither router would accept ours.
const checksumHoldTime = 10 * time.Second

// A Mirror chooses the form of checksum for the version 3 adverts that one virtual router sends over IPv4. It is the form that
// the routers outside use ("checksum: auto"). If a keepalived refuses our adverts because of their checksum, it soon claims to be
// Active, and its first advert shows its form. The Mirror does not forget that form when the router falls silent, because it
// falls silent as soon as it accepts our adverts.
//
// The zero value is ready and uses PseudoHeader, the default of keepalived and FRR. With unicast there is one Mirror for each
// peer.
type Mirror struct {
	form     Checksum
	from     netip.Addr
	lastSeen election.Instant
}

// A Lesson says what a Mirror has learned from an advert. Zero is invalid.
type Lesson uint8

const (
	_ Lesson = iota
	// LessonKnown means that the form is in use already.
	LessonKnown
	// LessonLearned means that the form was new, and is used from now on.
	LessonLearned
	// LessonConflict means that another router was heard a moment ago that uses another form, and that one stays. No form can
	// suit both routers.
	LessonConflict
)

// String returns "known", "learned" or "conflict".
func (l Lesson) String() string { return enum.Name(l, "lesson", "known", "learned", "conflict") }

// Form returns the form to send.
func (m *Mirror) Form() Checksum { return cmp.Or(m.form, PseudoHeader) }

// Teacher returns the router from which the form was learned, and false if none was heard yet.
func (m *Mirror) Teacher() (netip.Addr, bool) { return m.from, m.form != 0 }

// Learn notes the form of checksum that Decode found in an advert. It is only for adverts that Virtual.Refuse accepts, and not
// for those of the cluster's other nodes, which learn their form in the same way.
func (m *Mirror) Learn(now election.Instant, from netip.Addr, form Checksum) Lesson {
	switch {
	case m.form == form:
		m.from, m.lastSeen = from, now
		return LessonKnown
	case m.form != 0 && m.from != from && now.Sub(m.lastSeen) < checksumHoldTime:
		return LessonConflict
	}
	known := m.Form() == form
	m.form, m.from, m.lastSeen = form, from, now
	if known {
		return LessonKnown
	}
	return LessonLearned
}
