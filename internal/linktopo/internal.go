package linktopo

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A Host is what is known about a host's interfaces.
type Host struct {
	// Links holds the interfaces to classify, and the masters of those that have one.
	Links     []netlink.Link
	Addresses []Address    // except for IPv6 link-local ones
	Uplinks   map[int]bool // by index, the interfaces that are known to lead to other hosts
	VIPs      []netip.Addr // sorted
}

// An Address is an IP address with its prefix length, on the interface with the given index.
type Address struct {
	Index  int
	Prefix netip.Prefix
}

// Internal returns the interfaces that are known to lead only to the host itself, or to its own
// containers and virtual machines. Only through those may the host send from a VIP without a lease,
// so an interface is omitted in case of doubt.
func (h Host) Internal() []netlink.Link {
	isBridge := map[int]bool{}
	for _, l := range h.Links {
		isBridge[l.Attrs().Index] = l.Type() == "bridge"
	}
	inside := HostInternal(h.Links)
	onLAN := h.linksInVIPSubnets()
	isInternal := map[int]bool{}
	for _, l := range h.Links {
		index := l.Attrs().Index
		isInternal[index] = looksInternal(l, inside) && !h.Uplinks[index] && !onLAN[index]
	}

	var internal []netlink.Link
	for _, l := range h.Links {
		a := l.Attrs()
		// An interface that is down may not have been configured yet.
		isUp := a.RawFlags&unix.IFF_UP != 0
		bridgeLeadsOut := isBridge[a.MasterIndex] && !isInternal[a.MasterIndex]
		if a.RawFlags&unix.IFF_LOOPBACK != 0 || isUp && isInternal[a.Index] && !bridgeLeadsOut {
			internal = append(internal, l)
		}
	}
	return internal
}

// looksInternal reports whether the type of an interface, and those of its ports, show that it
// stays inside the host. inside is the result of HostInternal. A NIC never does, not even as a
// port, so the fence blocks it if it joins an internal bridge.
//
//quorate:rule internal-only-if-known
func looksInternal(l netlink.Link, inside map[int]bool) bool {
	return inside[l.Attrs().Index] && (l.Type() == "bridge" || isVirtualType(l))
}

// isVirtualType reports whether an interface is of a type that connects containers or virtual
// machines, or leads nowhere.
func isVirtualType(l netlink.Link) bool {
	return slices.Contains([]string{"veth", "dummy", "ifb", "nlmon", "tuntap", "tun", "netkit"}, l.Type())
}

// linksInVIPSubnets returns the indexes of the interfaces that have a VIP, or an address in a VIP's
// subnet. Such an interface is on that VIP's LAN, whatever its type.
//
//quorate:rule vip-subnet-is-never-internal
func (h Host) linksInVIPSubnets() map[int]bool {
	found := map[int]bool{}
	for _, a := range h.Addresses {
		if a.SubnetContainsAny(h.VIPs) {
			found[a.Index] = true
		}
	}
	return found
}

// SubnetContainsAny reports whether the subnet of a contains one of the sorted addresses.
func (a Address) SubnetContainsAny(sorted []netip.Addr) bool {
	next, _ := slices.BinarySearchFunc(sorted, a.Prefix.Masked().Addr(), netip.Addr.Compare)
	return next < len(sorted) && a.Prefix.Contains(sorted[next])
}
