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
