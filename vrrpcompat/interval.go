package vrrpcompat

import (
	"fmt"
	"time"
)

// A Centis is an advertisement interval in centiseconds. Version 3 encodes 1 to MaxCentis in 12
// bits (RFC 9568, section 5.2.7, with erratum 8301). Version 2 encodes 1 to 255 whole seconds,
// which correspond to 100 to MaxCentisV2 (RFC 3768, section 5.3.7). Zero is invalid.
type Centis uint16

const (
	// Centi is one centisecond, the unit of Centis.
	Centi = 10 * time.Millisecond
	// MaxCentis is the maximum interval in version 3, whose field has 12 bits.
	MaxCentis Centis = 1<<12 - 1
	// MaxCentisV2 is the maximum interval in version 2, whose field has 8 bits.
	MaxCentisV2 = 255 * centisPerSecond

	centisPerSecond Centis = 100
)

// Duration converts the interval to a time.Duration without loss of precision.
func (c Centis) Duration() time.Duration { return time.Duration(c) * Centi }

// IntervalOf converts d to an interval of version v. It never rounds, because the two ends would
// then use different intervals. If d cannot be encoded, the error gives the valid range or the two
// nearest valid intervals.
func IntervalOf(v Version, d time.Duration) (Centis, error) {
	step := Centi
	longest := MaxCentis
	switch v {
	case V3:
	case V2:
		step = centisPerSecond.Duration()
		longest = MaxCentisV2
	default:
		return 0, fmt.Errorf("advert interval %s: unsupported VRRP %v; use %v or %v", d, v, V2, V3)
	}
	if d < step || d > longest.Duration() {
		return 0, fmt.Errorf("advert interval %s: VRRPv%v supports %s to %s", d, v, step, longest.Duration())
	}
	if rest := d % step; rest != 0 {
		return 0, fmt.Errorf("advert interval %s: VRRPv%v counts in steps of %s; use %s or %s",
			d, v, step, d-rest, d-rest+step)
	}
	return Centis(d / Centi), nil
}

// isValidFor reports whether the interval can be encoded in version v.
func (c Centis) isValidFor(v Version) bool {
	if v == V2 {
		return c != 0 && c <= MaxCentisV2 && c%centisPerSecond == 0
	}
	return c != 0 && c <= MaxCentis
}

// roundUpToSeconds rounds the interval up to whole seconds, as version 2 requires. A router that
// sends both versions sends them at the same rate (RFC 9568, section 8.4.2), so its version 2
// adverts may state a longer interval than the real one. That is harmless: a backup only receives
// more adverts than it expects.
func (c Centis) roundUpToSeconds() Centis {
	return (c + centisPerSecond - 1) / centisPerSecond * centisPerSecond
}
