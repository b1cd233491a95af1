package vipctl

import (
	"cmp"
	"net/netip"

	"github.com/quorate/quorate/fsm"
)

// An Address is a virtual IP address (VIP) on a network interface, together with its settings.
type Address struct {
	Link   string
	Prefix netip.Prefix
	// Spec holds the address settings. For an IPv6 link-local address, Spec.Interface is the name
	// that the cluster configuration uses for Link. For other addresses Spec.Interface is ignored.
	Spec fsm.AddressSpec
}

// ScopedAddr returns the address in a form that is unique on a host. An IPv6 link-local address
// gets its interface as the zone, using the name from the cluster configuration, as in
// fsm.Group.ScopedAddrs. Other addresses are returned without a zone.
func (a Address) ScopedAddr() netip.Addr {
	if addr := a.Prefix.Addr(); fsm.IsIPv6LinkLocal(addr) {
		return addr.WithZone(cmp.Or(a.Spec.Interface, a.Link))
	}
	return a.Prefix.Addr()
}

// SameAs reports whether a and b are the same address on a host. IPv6 link-local addresses must
// also be on the same interface, because only they can exist twice on one host.
func (a Address) SameAs(b Address) bool {
	return a.Prefix.Addr() == b.Prefix.Addr() && (a.Link == b.Link || !fsm.IsIPv6LinkLocal(a.Prefix.Addr()))
}

// String returns the address and its interface, such as "192.0.2.10/24 on eth0".
func (a Address) String() string { return a.Prefix.String() + " on " + a.Link }

// An InterfaceVLAN identifies an interface, or one VLAN of the tagged frames that pass through it.
type InterfaceVLAN struct {
	Index int // interface index
	VLAN  int // VLAN ID, or 0 for untagged frames
}
