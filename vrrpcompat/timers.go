package vrrpcompat

import "time"

// SkewTime returns the extra delay that makes the backup with the highest priority take over first:
// (256 - p) / 256 of the Active router's interval (RFC 9568, section 6.1). The result is rounded to
// the nearest nanosecond. Halves are rounded up, because a later takeover is the safe direction.
func SkewTime(p Priority, active Centis) time.Duration {
	shares := (256 - time.Duration(p)) * active.Duration()
	return (shares + 128) / 256
}

// DownAdverts is the number of consecutive adverts that a backup must miss before it takes over.
const DownAdverts = 3

// Skew returns the skew time for the version. In version 2 it is a fraction of one second,
// regardless of the interval (RFC 3768, section 6.1).
func (v Version) Skew(p Priority, active Centis) time.Duration {
	if v == V2 {
		active = centisPerSecond
	}
	return SkewTime(p, active)
}

// DownInterval returns how long a backup with priority p waits without an advert before it declares
// the Active router down: three intervals plus the skew time. In version 3 this is the
// Active_Down_Interval, which is based on the interval that the Active router advertises and not on
// the backup's own (RFC 9568, section 6.1). In version 2 it is the Master_Down_Interval, and all
// routers use the same interval (RFC 3768, section 6.1).
func (v Version) DownInterval(p Priority, active Centis) time.Duration {
	return DownAdverts*active.Duration() + v.Skew(p, active)
}

// EarliestTakeover returns the minimum time between the failure of the Active router and a takeover
// by an external backup with priority p. It is one interval less than DownInterval, because the
// backup's timer runs from the last advert, and the failure may occur just before the next one. If
// the backups' priorities are unknown, pass that of the Active router: a better backup would
// already be Active, and a worse one waits longer.
func (v Version) EarliestTakeover(p Priority, active Centis) time.Duration {
	return v.DownInterval(p, active) - active.Duration()
}

// BackupTakesOverWithin reports whether an external backup with priority p could take over the VIPs
// before a failover within the cluster has finished. worst is the maximum duration of that
// failover. A takeover at the very instant that it finishes also counts.
func (v Version) BackupTakesOverWithin(p Priority, active Centis, worst time.Duration) bool {
	return v.EarliestTakeover(p, active) <= worst
}
