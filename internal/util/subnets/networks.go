// Package subnets says to which device of a host an address belongs if nobody names one. The daemon and `quorate check` both go by it, so
// that they name the same.
package subnets

import (
	"iter"
	"net/netip"
	"slices"
)

// Leads reports whether an address of the host, with the length of its network, leads to another address. No address leads to itself: it
// has brought that network along.
func Covers(own netip.Prefix, addr netip.Addr) bool { return own.Addr() != addr && own.Contains(addr) }

// Narrowest returns the devices that have the narrowest network which leads to an address. That may be none, or several from which somebody
// has to choose. own are the host's own addresses with their devices, without those of the loopback device, which lead to nobody.
func LongestMatch[Device comparable](own iter.Seq2[Device, netip.Prefix], addr netip.Addr) (devices []Device) {
	bits := -1
	for device, p := range own {
		if !Covers(p, addr) || p.Bits() < bits {
			continue
		}
		if p.Bits() > bits {
			bits, devices = p.Bits(), nil
		}
		if !slices.Contains(devices, device) {
			devices = append(devices, device)
		}
	}
	return devices
}
