package netipx

import (
	"iter"
	"net/netip"
	"slices"
)

// SubnetCovers reports whether addr is in the subnet of own, which is one of the host's addresses
// with its prefix length. It returns false if own is addr itself, because then the subnet is on the
// interface only as a result of adding addr.
func SubnetCovers(own netip.Prefix, addr netip.Addr) bool {
	return own.Addr() != addr && own.Contains(addr)
}

// LongestMatch returns the interfaces with the most specific subnet that covers addr. The result
// may be empty, or ambiguous if it has several elements. own yields the host's addresses with their
// interfaces, and must exclude the loopback interface, which leads to no other host.
//
// The daemon and `quorate check` both choose the default interface of a VIP with this function.
func LongestMatch[Device comparable](own iter.Seq2[Device, netip.Prefix], addr netip.Addr) (devices []Device) {
	bits := -1
	for device, p := range own {
		if !SubnetCovers(p, addr) || p.Bits() < bits {
			continue
		}
		if p.Bits() > bits {
			bits = p.Bits()
			devices = nil
		}
		if !slices.Contains(devices, device) {
			devices = append(devices, device)
		}
	}
	return devices
}
