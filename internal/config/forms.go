package config

import (
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vrrpcompat"
)

// An access reads and writes a value that the struct of its section has in another form than the file.
type accessor struct {
	get func(section any) any
	set func(section, v any)
}

// through makes an access to a value of type V in the struct S of a section.
func newAccessor[S, V any](get func(S) V, set func(*S, V)) *accessor {
	return &accessor{
		get: func(section any) any { return get(section.(S)) },
		set: func(section, v any) { set(section.(*S), v.(V)) },
	}
}

// A vip is an address of a group, with what the document says about how it stands on a host.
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
	g.Addresses, g.Specs = nil, nil
	for _, v := range vips {
		g.Addresses = append(g.Addresses, v.Address)
		if v.Scope == fsm.ScopeGlobal {
			v.Scope = 0 // the same as for an address without a scope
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

// A router is the VRRP part of a group with the priorities of all nodes. With election: vrrp a file may have these (Render).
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

// A rank is the priority of a VRRP router, or the priorities of all of them by node.
type vrrpPriority struct {
	single int64
	byNode map[string]uint8
}

var priorityAccessor = newAccessor(
	func(r vrrpSettings) vrrpPriority { return vrrpPriority{int64(r.Priority), r.ByNode} },
	func(r *vrrpSettings, v vrrpPriority) { r.Priority, r.ByNode = uint8(v.single), v.byNode })

func defaultVRRPPriority(_ any, e Election) any {
	if e == ElectVRRP {
		return vrrpPriority{single: int64(vrrpcompat.Default)}
	}
	return vrrpPriority{single: DefaultPriority}
}

// bothVersions is the word in the file for version 3 with version 2 beside it.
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
	r.Version, r.AlsoV2 = 3, v == bothVersions
	if v == "2" {
		r.Version = 2
	}
})

var statusAccessor = newAccessor(
	func(h fsm.HTTPCheck) statusRange { return statusRange{int64(h.StatusMin), int64(h.StatusMax)} },
	func(h *fsm.HTTPCheck, s statusRange) { h.StatusMin, h.StatusMax = int(s[0]), int(s[1]) })

func defaultStatus(any, Election) any { return statusRange{200, 299} }

// A logLevel is a log level that prints as its word in the file.
type logLevel slog.Level

// String returns the level in small letters.
func (l logLevel) String() string { return strings.ToLower(slog.Level(l).String()) }

// A logFormat is true if the lines of the log are JSON.
type logFormat bool

// String returns the format's word in the file.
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

// DefaultRenew returns how often an owner asks for more if the file does not say it. Two questions in a row may be lost.
func DefaultRenew(lease time.Duration) time.Duration { return lease / 4 }

// defaultPreempt is off in a cluster, because a group that is served well should stay where it is. In VRRP it is on by default
// (RFC 9568, section 6.1).
func defaultPreempt(_ any, e Election) any { return fsm.Preempt{Yes: e == ElectVRRP} }

func defaultCheckTimeout(section any, _ Election) any {
	return min(500*time.Millisecond, section.(fsm.Check).Interval)
}

// Short returns a duration as a person writes it: 2m and not 2m0s.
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

// PreemptWord returns the value in the form that it has in the file.
func FormatPreempt(p fsm.Preempt) string {
	switch {
	case !p.Yes:
		return "false"
	case p.Delay == 0:
		return "true"
	}
	return FormatDuration(p.Delay)
}
