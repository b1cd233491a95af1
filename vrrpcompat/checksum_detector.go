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

// A ChecksumDetector detects which checksum variant external routers use, so that one virtual
// router can send its version 3 IPv4 adverts with the same variant ("checksum: auto"). A keepalived
// that rejects the local checksum soon becomes Active, and its first advert reveals its variant.
// The ChecksumDetector keeps the variant after that router stops advertising, because the router
// stops as soon as it accepts the local adverts.
//
// The zero value is ready to use and selects ChecksumPseudoHeader, the default of keepalived and
// FRR. With unicast, use one ChecksumDetector per peer.
type ChecksumDetector struct {
	variant  Checksum
	from     netip.Addr
	lastSeen election.Instant
}

// A DetectResult is the result of ChecksumDetector.Learn. Zero is invalid.
type DetectResult uint8

const (
	_ DetectResult = iota
	// DetectUnchanged means that the ChecksumDetector already uses the other router's checksum
	// variant.
	DetectUnchanged
	// DetectSwitched means that the ChecksumDetector has switched to the checksum variant that the
	// other router uses.
	DetectSwitched
	// DetectConflict means that another router recently used a different checksum variant, which
	// this node keeps using. No variant suits both routers.
	DetectConflict
)

// String returns "known", "learned" or "conflict".
func (r DetectResult) String() string { return enum.Name(r, "lesson", "known", "learned", "conflict") }

// Variant returns the checksum variant to send.
func (d *ChecksumDetector) Variant() Checksum { return cmp.Or(d.variant, ChecksumPseudoHeader) }

// Source returns the router from whose adverts the VRRP checksum variant was learned, or false if
// none has been learned yet.
func (d *ChecksumDetector) Source() (netip.Addr, bool) { return d.from, d.variant != 0 }

// Learn records the checksum variant that Decode found in an advert. Call it only for adverts that
// VirtualRouter.CheckAdvert accepts, and not for those from the cluster's other nodes, which learn
// their variant in the same way.
func (d *ChecksumDetector) Learn(now election.Instant, from netip.Addr, variant Checksum) DetectResult {
	switch {
	case d.variant == variant:
		d.from = from
		d.lastSeen = now
		return DetectUnchanged
	case d.variant != 0 && d.from != from && now.Sub(d.lastSeen) < checksumHoldTime:
		return DetectConflict
	}
	unchanged := d.Variant() == variant
	d.variant = variant
	d.from = from
	d.lastSeen = now
	if unchanged {
		return DetectUnchanged
	}
	return DetectSwitched
}
