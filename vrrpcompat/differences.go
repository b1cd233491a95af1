package vrrpcompat

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A ConfigField identifies a setting in which a neighbour conflicts with this node. Its String
// method returns a stable kebab-case name. Zero is invalid.
type ConfigField uint8

const (
	_ ConfigField = iota
	// FieldProtocol means that the neighbour uses CARP with the local VRID, and therefore the same
	// virtual MAC address.
	FieldProtocol
	// FieldPacket means that the neighbour's packets cannot be decoded.
	FieldPacket
	// FieldVRID means that the neighbour advertises some of the local VIPs under a different VRID.
	FieldVRID
	// FieldVRIDCollision means that the neighbour uses the local VRID with none of the local VIPs,
	// so it belongs to a different virtual router.
	FieldVRIDCollision
	// FieldVersion means that the neighbour uses the other VRRP version.
	FieldVersion
	// FieldAuth means that the neighbour's version 2 authentication differs.
	FieldAuth
	// FieldInterval means that the neighbour's advertisement interval differs.
	FieldInterval
	// FieldChecksum means that the neighbour uses a different checksum variant for version 3 over
	// IPv4.
	FieldChecksum
	// FieldAddresses means that the neighbour lacks some of the local VIPs or advertises additional
	// ones.
	FieldAddresses
	// FieldFirstAddress means that the first IPv6 address is link-local on one side only (RFC 9568,
	// section 5.2.9).
	FieldFirstAddress
	// FieldPriority means that the neighbour has the same priority, so the source addresses decide
	// the election.
	FieldPriority

	fieldEnd
)

// String returns the name, such as "vrid-collision".
func (f ConfigField) String() string {
	return enum.Name(f, "field",
		"protocol", "packet", "vrid", "vrid-collision", "version", "auth", "interval", "checksum",
		"addresses", "first-address", "priority")
}

// A ConfigMismatch describes one mismatch between a neighbour and this node.
type ConfigMismatch struct {
	Field ConfigField
	// Here and There are the values on this node and on the neighbour. They never contain a
	// password.
	Here, There string
	// Breaks is true if the mismatch makes one router reject the other's adverts, so that both
	// become Active.
	Breaks bool
	// Advice describes the consequence and how to fix it.
	Advice string
}

// String formats the difference as a single line.
func (m ConfigMismatch) String() string {
	return fmt.Sprintf("%v: local %s, remote %s: %s", m.Field, m.Here, m.There, m.Advice)
}

// Differences returns the mismatches between the virtual router and a neighbour on the same
// interface. p and sum are the priority and checksum variant of the local adverts. The result is
// nil if everything matches or the address families differ. A neighbour with a different VRID is
// reported only if it advertises one of the local VIPs.
func (v *VirtualRouter) Differences(n *Neighbour, p Priority, sum Checksum) (out []ConfigMismatch) {
	addIf := func(cond bool, f ConfigField, here, there any, breaks bool, advice string) {
		if cond {
			out = append(out, ConfigMismatch{f, fmt.Sprint(here), fmt.Sprint(there), breaks, advice})
		}
	}
	same, all := compareSets(n.Addresses, v.Addresses)
	switch {
	case n.Family != v.Family:
		return nil
	case n.VRID != v.VRID:
		addIf(n.Dialect == ProtocolVRRP && same > 0, FieldVRID, v.VRID, n.VRID, true,
			"it advertises some of this group's VIPs under a different id: use the same id on both routers, or "+
				"remove the addresses from one")
		return out
	case n.Dialect == ProtocolCARP:
		addIf(true, FieldProtocol, "VRRP", "CARP", false,
			"both protocols use the same virtual MAC address for this id: change the id of one of them")
		return out
	case n.Dialect == ProtocolUndecodable:
		addIf(true, FieldPacket, "a VRRP advert", n.Reject.Reason, true, n.Reject.Error())
		return out
	case same == 0:
		addIf(true, FieldVRIDCollision, formatAddrs(v.Addresses), formatAddrs(n.Addresses), true,
			"another virtual router uses the VRID: change the VRID of one of them")
		return out
	}
	interval := v.Advert(n.Version, PriorityDefault).Interval
	onlyV2 := n.Version == V2 && v.Version == V2
	addIf(n.Version != v.Version && !(v.AlsoV2 && n.Version == V2), FieldVersion, v.Version, n.Version, true,
		"configure the same version on both routers")
	addIf(n.Version == V2 && n.AuthType != v.Auth.Type, FieldAuth, v.Auth, n.AuthType, true,
		"configure the same value on both routers")
	addIf(n.Version == V2 && n.AuthType == v.Auth.Type && n.auth != v.Auth, FieldAuth, "the configured password",
		"a different password", true, "configure the same value on both routers")
	addIf(n.Interval != interval && onlyV2, FieldInterval, interval.Duration(), n.Interval.Duration(), true,
		"version 2 requires the same interval on all routers")
	addIf(n.Interval != interval && !onlyV2, FieldInterval, interval.Duration(), n.Interval.Duration(), false,
		"a backup adopts the Active router's interval, so the failover time depends on which router is Active")
	addIf(n.Version == V3 && n.Family == IPv4 && n.Checksum != sum && sum != 0, FieldChecksum, sum, n.Checksum, true,
		"keepalived and FRR reject other checksum variants: set checksum: auto in quorate, or v3_checksum_as_v2 in keepalived")
	addIf(!all, FieldAddresses, formatExtraAddrs(slicesx.Difference(v.Addresses, n.Addresses)),
		formatExtraAddrs(slicesx.Difference(n.Addresses, v.Addresses)), true,
		"version 2, and keepalived before 2.3.3 in any version, reject a different address list: configure the same "+
			"list on both routers")
	first := v.Addresses[0]
	theirs := n.Addresses[0]
	onlyOneLinkLocal := first.Is6() && first.IsLinkLocalUnicast() != theirs.IsLinkLocalUnicast()
	addIf(onlyOneLinkLocal, FieldFirstAddress, first, theirs, false,
		"the first address must be link-local (RFC 9568, section 5.2.9), or some routers ignore the advert: list "+
			"the same one first on both routers")
	addIf(n.Priority == p, FieldPriority, p, n.Priority, false,
		"with equal priorities the higher source address wins: change the priority of one of them")
	return out
}

// formatExtraAddrs describes the addresses that only one side advertises.
func formatExtraAddrs(addrs []netip.Addr) string {
	if len(addrs) == 0 {
		return "no additional addresses"
	}
	return formatAddrs(addrs) + " only"
}

// formatAddrs returns the addresses as a comma-separated list, or "none".
func formatAddrs(addrs []netip.Addr) string {
	return cmp.Or(strings.Join(humanize.Strings(addrs), ", "), "none")
}
