package vrrpcompat

import (
	"fmt"
	"time"
)

// A Centis is an advertisement interval in hundredths of a second. Version 3 can carry 1 to MaxCentis in 12 bits (RFC 9568,
// section 5.2.7 with erratum 8301). Version 2 can carry 1 to 255 whole seconds, which are 100 to MaxCentisV2 here (RFC 3768,
// section 5.3.7). Zero is invalid.
type Centis uint16

const (
	// Centi is the unit of a Centis.
	Centi = 10 * time.Millisecond
	// MaxCentis is the longest interval that the 12 bits of version 3 can carry.
	MaxCentis Centis = 1<<12 - 1
	// MaxCentisV2 is the longest interval that the byte of version 2 can carry.
	MaxCentisV2 = 255 * centisPerSecond

	centisPerSecond Centis = 100
)

// Duration returns the interval as a time.Duration. It is exact.
func (c Centis) Duration() time.Duration { return time.Duration(c) * Centi }

// CentisOf returns d in hundredths of a second, for version 3. It never rounds, because then the two ends would have different
// intervals. The error names the bounds, or the two nearest intervals that can be sent.
func CentisOf(d time.Duration) (Centis, error) { return IntervalOf(V3, d) }

// IntervalOf returns d as adverts of the version carry it. It does not round either.
func IntervalOf(v Version, d time.Duration) (Centis, error) {
	step, longest := Centi, MaxCentis
	switch v {
	case V3:
	case V2:
		step, longest = centisPerSecond.Duration(), MaxCentisV2
	default:
		return 0, fmt.Errorf("advert interval %s: there is no VRRP %v; use %v or %v", d, v, V2, V3)
	}
	if d < step || d > longest.Duration() {
		return 0, fmt.Errorf("advert interval %s: VRRPv%v carries %s to %s", d, v, step, longest.Duration())
	}
	if rest := d % step; rest != 0 {
		return 0, fmt.Errorf("advert interval %s: VRRPv%v counts in steps of %s; use %s or %s", d, v, step, d-rest, d-rest+step)
	}
	return Centis(d / Centi), nil
}

// fits reports whether adverts of the version can carry the interval.
func (c Centis) isValidFor(v Version) bool {
	if v == V2 {
		return c != 0 && c <= MaxCentisV2 && c%centisPerSecond == 0
	}
	return c != 0 && c <= MaxCentis
}

// wholeSeconds returns the shortest interval of version 2 that is not shorter than this one. A router that sends both versions
// sends the older one as often as the newer one (RFC 9568, section 8.4.2). If it sends more often than once a second, version 2
// adverts still state a second. That does no harm: a backup that waits for three seconds hears more adverts than it expects.
func (c Centis) roundUpToSeconds() Centis {
	return (c + centisPerSecond - 1) / centisPerSecond * centisPerSecond
}
