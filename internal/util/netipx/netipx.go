// Package netipx provides functions on IP prefixes that net/netip lacks.
package netipx

import "net/netip"

// LastAddr returns the highest address in the valid prefix p. For IPv4 that is the broadcast address.
func LastAddr(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for bit := p.Bits(); bit < 8*len(b); bit++ {
		b[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return last
}

// ReservedAddrs returns the addresses of the subnet p that no host can use. A result is the zero Addr
// if the subnet has no such address: IPv6 has no broadcast, and a subnet of one or two addresses
// reserves none (RFC 3021 and RFC 6164).
func ReservedAddrs(p netip.Prefix) (network, broadcast netip.Addr) {
	if p.Bits() >= p.Addr().BitLen()-1 {
		return network, broadcast
	}
	if p.Addr().Is4() {
		broadcast = LastAddr(p)
	}
	return p.Masked().Addr(), broadcast
}
