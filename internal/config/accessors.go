package config

import (
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vrrpcompat"
)

// An accessor gets and sets the value of a key whose representation in the section's struct differs
// from that in the file.
type accessor struct {
	get func(section any) any
	set func(section, v any)
}

// newAccessor returns an accessor for a value of type V in a section struct of type S.
func newAccessor[S, V any](get func(S) V, set func(*S, V)) *accessor {
	return &accessor{
		get: func(section any) any { return get(section.(S)) },
		set: func(section, v any) { set(section.(*S), v.(V)) },
	}
}

// A vip is one entry of a group's addresses key: the VIP and its per-address settings.
type vip struct {
	Address netip.Prefix
	fsm.AddressSpec
}

var addressesAccessor = newAccessor(func(g fsm.Group) []vip {
	var out []vip
	for _, p := range g.Addresses {
		out = append(out, vip{p, g.Specs[p.Addr()]})
	}
	return out
}, func(g *fsm.Group, vips []vip) {
	g.Addresses = nil
	g.Specs = nil
	for _, v := range vips {
		g.Addresses = append(g.Addresses, v.Address)
		if v.Scope == fsm.ScopeGlobal {
			v.Scope = 0 // global is the default scope, which is stored as zero
		}
		if v.AddressSpec == (fsm.AddressSpec{}) {
			continue
		}
		if g.Specs == nil {
			g.Specs = map[netip.Addr]fsm.AddressSpec{}
		}
		g.Specs[v.Address.Addr()] = v.AddressSpec
	}
})

var advertiseAccessor = newAccessor(
	func(v vip) bool { return !v.Unadvertised },
	func(v *vip, advertise bool) { v.Unadvertised = !advertise })

var resetAccessor = newAccessor(
	func(g fsm.Group) bool { return !g.KeepConnections },
	func(g *fsm.Group, reset bool) { g.KeepConnections = !reset })

// vrrpSettings is the vrrp section of a group, together with the per-node priorities that the
// section may contain with election: vrrp (see Render).
type vrrpSettings struct {
	fsm.VRRP
	ByNode map[string]uint8
}

var vrrpAccessor = newAccessor(func(g fsm.Group) vrrpSettings {
	if g.VRRP.ID != 0 && g.VRRP.Priority == 0 {
		return vrrpSettings{g.VRRP, g.Priority}
	}
	return vrrpSettings{VRRP: g.VRRP}
}, func(g *fsm.Group, r vrrpSettings) { g.VRRP = r.VRRP })

// A vrrpPriority is the value of vrrp.priority: either a single number or a map by node name.
type vrrpPriority struct {
	single int64
	byNode map[string]uint8
}

var priorityAccessor = newAccessor(
	func(r vrrpSettings) vrrpPriority { return vrrpPriority{int64(r.Priority), r.ByNode} },
	func(r *vrrpSettings, v vrrpPriority) {
		r.Priority = uint8(v.single)
		r.ByNode = v.byNode
	})

func defaultVRRPPriority(_ any, e Election) any {
	if e == ElectVRRP {
		return vrrpPriority{single: int64(vrrpcompat.PriorityDefault)}
	}
	return vrrpPriority{single: DefaultPriority}
}

// bothVersions is the value of vrrp.version that runs VRRPv2 alongside VRRPv3.
const bothVersions = "both"

var versionAccessor = newAccessor(func(r vrrpSettings) stringChoice {
	switch {
	case r.AlsoV2:
		return bothVersions
	case r.Version == 2:
		return "2"
	}
	return "3"
}, func(r *vrrpSettings, v stringChoice) {
	r.Version = 3
	r.AlsoV2 = v == bothVersions
	if v == "2" {
		r.Version = 2
	}
})

var statusAccessor = newAccessor(
	func(h fsm.HTTPCheck) statusRange { return statusRange{int64(h.StatusMin), int64(h.StatusMax)} },
	func(h *fsm.HTTPCheck, s statusRange) {
		h.StatusMin = int(s[0])
		h.StatusMax = int(s[1])
	})

func defaultStatus(any, Election) any { return statusRange{200, 299} }

// A logLevel is a slog.Level that is formatted as in the configuration file.
type logLevel slog.Level

// String returns the level's name in lower case.
func (l logLevel) String() string { return strings.ToLower(slog.Level(l).String()) }

// A logFormat is true for JSON logs and false for text logs.
type logFormat bool

// String returns the value of log.format that selects f.
func (f logFormat) String() string {
	if f {
		return "json"
	}
	return "text"
}

func defaultLease(section any, _ Election) any {
	if section.(Config).Fence == Lifetime {
		return defaultLeaseLifetime
	}
	return DefaultLease
}

func defaultRenew(section any, _ Election) any { return DefaultRenew(section.(Config).Lease) }

// DefaultRenew returns the default renewal interval for a lease. It lets the lease survive two
// consecutive lost renewals.
func DefaultRenew(lease time.Duration) time.Duration { return lease / renewalsPerLease }

const renewalsPerLease = 4

// AdvisedRenew returns the renewal interval that import and init write for a lease. It does not
// grow beyond maxAdvisedRenew, because an owner survives only a pause of lease minus renew.
func AdvisedRenew(lease time.Duration) time.Duration {
	return min(DefaultRenew(lease), maxAdvisedRenew)
}

const maxAdvisedRenew = 250 * time.Millisecond

// The limits of keep_connections_on_failover.
const (
	minKeepOnFailover = time.Second
	maxKeepOnFailover = time.Minute
)

// defaultPreempt disables preemption in a cluster, because a group with a healthy owner should not
// move. With election: vrrp, preemption is enabled by default (RFC 9568, section 6.1).
func defaultPreempt(_ any, e Election) any { return fsm.Preempt{Yes: e == ElectVRRP} }

// defaultKeepConnections enables the relay for a group with keep_connections_on_failover, which
// depends on it.
func defaultKeepConnections(section any, _ Election) any {
	if section.(fsm.Group).KeepOnFailover > 0 {
		return 10 * time.Minute
	}
	return nil
}

func defaultCheckTimeout(section any, _ Election) any {
	return min(500*time.Millisecond, section.(fsm.Check).Interval)
}

func defaultStartPeriod(section any, _ Election) any {
	if section.(fsm.Check).OwnerOnly {
		return 30 * time.Second
	}
	return time.Duration(0)
}

// FormatDuration formats d without trailing zero units, for example as 2m instead of 2m0s.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// FormatPreempt formats p as a value of the preempt key: false, true or a delay.
func FormatPreempt(p fsm.Preempt) string {
	switch {
	case !p.Yes:
		return "false"
	case p.Delay == 0:
		return "true"
	}
	return FormatDuration(p.Delay)
}
