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
func Leads(own netip.Prefix, to netip.Addr) bool { return own.Addr() != to && own.Contains(to) }

// Narrowest returns the devices that have the narrowest network which leads to an address. That may be none, or several from which somebody
// has to choose. own are the host's own addresses with their devices, without those of the loopback device, which lead to nobody.
func Narrowest[Device comparable](own iter.Seq2[Device, netip.Prefix], to netip.Addr) (devices []Device) {
	bits := -1
	for device, p := range own {
		if !Leads(p, to) || p.Bits() < bits {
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
