package config

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vrrpcompat"
)

// ServeTime returns how long the fence of an owner can stay open after its last renewal. The grace
// period of the BPF fence does not count, because that fence closes when the lease expires. The
// result is zero without a lease, as with election: vrrp.
func ServeTime(lease time.Duration, fence FenceKind) time.Duration {
	if lease > 0 && fence == Lifetime {
		return lease + election.GraceWithLifetimeFence
	}
	return lease
}

// ServeTime returns the [ServeTime] of this node.
func (c *Config) ServeTime() time.Duration { return ServeTime(c.Lease, c.Fence) }

// MinAdvertInterval returns the shortest advert interval at which an owner's fence closes before an
// external backup router can time out. serveTime is the result of [ServeTime]. The interval is
// rounded up to the unit of the VRRP version.
func MinAdvertInterval(version vrrpcompat.Version, serveTime time.Duration) time.Duration {
	unit := vrrpcompat.Centi
	if version == vrrpcompat.V2 {
		unit = time.Second
	}
	step := vrrpcompat.DownAdverts * unit
	return (serveTime + step - 1) / step * unit
}

// CheckAdvertInterval checks whether the advert interval of v is shorter than [MinAdvertInterval].
// If so, it returns a description of the problem and a hint. Otherwise both are empty.
func CheckAdvertInterval(v fsm.VRRP, serveTime time.Duration) (text, hint string) {
	version := vrrpcompat.Version(v.Version)
	minInterval := MinAdvertInterval(version, serveTime)
	if v.ID == 0 || v.Interval >= minInterval {
		return "", ""
	}
	hint = fmt.Sprintf("set interval to %s or more, or use a shorter lease", minInterval)
	if version == vrrpcompat.V2 {
		hint += "; version 2 requires the same interval on all routers"
	}
	return fmt.Sprintf("an external backup router takes over %s after the last advert, but an owner whose daemon "+
		"hangs can serve for %s, so both may answer", vrrpcompat.DownAdverts*v.Interval, serveTime), hint
}

// AdvertIntervalWarnings applies [CheckAdvertInterval] to all groups in doc that the node with the
// configuration cfg may own.
func AdvertIntervalWarnings(cfg *Config, doc fsm.Document) (warnings []Problem) {
	for _, g := range doc.Groups {
		if text, hint := CheckAdvertInterval(g.VRRP, cfg.ServeTime()); text != "" && !g.Excludes(cfg.Node) {
			warnings = append(warnings, Problem{Path: "vips." + g.Name + ".vrrp.interval", Text: text, Hint: hint})
		}
	}
	return warnings
}
