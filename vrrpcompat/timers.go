package vrrpcompat

import "time"

// SkewTime returns how much longer a backup of this priority waits than one of priority 256 would, so that the best one comes
// first. It is (256 - priority) / 256 of the Active router's interval (RFC 9568, section 6.1). It is exact to the nanosecond, and
// half of one is rounded up, because it is safe if a backup claims later.
func SkewTime(p Priority, active Centis) time.Duration {
	shares := (256 - time.Duration(p)) * active.Duration()
	return (shares + 128) / 256
}

// downAdverts is how many adverts in a row a backup misses before it acts.
const downAdverts = 3

// Skew returns the SkewTime for either version. In version 2 it is a share of a second, whatever the interval is (RFC 3768,
// section 6.1).
func (v Version) Skew(p Priority, active Centis) time.Duration {
	if v == V2 {
		active = centisPerSecond
	}
	return SkewTime(p, active)
}

// DownInterval returns how long a backup of this priority waits without an advert before it takes the Active router for lost:
// three of the Active router's intervals, and the skew. In version 3 this is the Active_Down_Interval, and the Active router
// advertises the interval that counts, which may not be the backup's own (RFC 9568, section 6.1). In version 2 it is the
// Master_Down_Interval, and all routers have the same interval (RFC 3768, section 6.1).
func (v Version) DownInterval(p Priority, active Centis) time.Duration {
	return downAdverts*active.Duration() + v.Skew(p, active)
}

// EarliestClaim returns how soon after the loss of its Active router an outside backup of this priority may take that for lost.
// Its timer counts from the last advert that it heard, and the Active router may have been lost a whole interval later, just
// before the next advert. If the priority of the backups is not known, use that of the Active router. A better backup would be
// Active already, and a worse one waits longer.
func (v Version) EarliestClaim(p Priority, active Centis) time.Duration {
	return v.DownInterval(p, active) - active.Duration()
}

// Outruns reports whether such a backup may claim the addresses before a failover inside the cluster is over, which takes at most
// this long. A claim at the very same instant counts.
func (v Version) Outruns(p Priority, active Centis, worst time.Duration) bool {
	return v.EarliestClaim(p, active) <= worst
}

// ShortestInterval returns the shortest advertisement interval of the version with which no outside backup outruns the worst
// failover. It returns false if not even the longest interval is long enough.
func (v Version) ShortestInterval(p Priority, worst time.Duration) (Centis, bool) {
	step, longest := Centis(1), MaxCentis
	if v == V2 {
		step, longest = centisPerSecond, MaxCentisV2
	}
	for c := step; c <= longest; c += step {
		if !v.Outruns(p, c, worst) {
			return c, true
		}
	}
	return 0, false
}
