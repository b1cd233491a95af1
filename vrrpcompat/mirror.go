package vrrpcompat

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/enum"
)

// checksumHoldTime is how long after a router's last advert its checksum variant takes precedence
// over a different one from another router. If the variant changed with every received advert,
// neither router would reliably accept the local adverts.
const checksumHoldTime = 10 * time.Second

// A Mirror detects which checksum variant external routers use, so that one virtual router can send
// its version 3 IPv4 adverts with the same variant ("checksum: auto"). A keepalived that rejects
// the local checksum soon becomes Active, and its first advert reveals its variant. The Mirror
// keeps the variant after that router stops advertising, because the router stops as soon as it
// accepts the local adverts.
//
// The zero value is ready to use and selects PseudoHeader, the default of keepalived and FRR. With
// unicast, use one Mirror per peer.
type Mirror struct {
	form     Checksum
	from     netip.Addr
	lastSeen election.Instant
}

// A Lesson is the result of Mirror.Learn. Zero is invalid.
type Lesson uint8

const (
	_ Lesson = iota
	// LessonKnown means that the Mirror already uses the other router's checksum variant.
	LessonKnown
	// LessonLearned means that the Mirror has switched to the checksum variant that the other
	// router uses.
	LessonLearned
	// LessonConflict means that another router recently used a different checksum variant, which
	// this node keeps using. No variant suits both routers.
	LessonConflict
)

// String returns "known", "learned" or "conflict".
func (l Lesson) String() string { return enum.Name(l, "lesson", "known", "learned", "conflict") }

// Form returns the checksum variant to send.
func (m *Mirror) Form() Checksum { return cmp.Or(m.form, PseudoHeader) }

// Teacher returns the router from whose adverts the VRRP checksum variant was learned, or false if
// none has been learned yet.
func (m *Mirror) Teacher() (netip.Addr, bool) { return m.from, m.form != 0 }

// Learn records the checksum variant that Decode found in an advert. Call it only for adverts that
// Virtual.Refuse accepts, and not for those from the cluster's other nodes, which learn their
// variant in the same way.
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
