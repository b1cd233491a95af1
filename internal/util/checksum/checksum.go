// Package checksum computes the Internet checksum (RFC 1071) used by IPv4, UDP, ICMPv6 and VRRP.
package checksum

import "encoding/binary"

// A Sum accumulates the 16-bit words that a checksum covers. The words may be added in any order.
type Sum uint64

// Add returns s plus the big-endian 16-bit words of b. If b has an odd length, it is padded with a
// zero byte.
func (s Sum) Add(b []byte) Sum {
	for ; len(b) >= 2; b = b[2:] {
		s += Sum(binary.BigEndian.Uint16(b))
	}
	if len(b) == 1 {
		s += Sum(b[0]) << 8
	}
	return s
}

// Checksum returns the value for a packet's checksum field, which must have been zero when the
// packet was summed. To verify a packet, sum it with its checksum field intact: the result is 0 if
// the checksum is correct.
func (s Sum) Checksum() uint16 {
	for s > 0xffff {
		s = s>>16 + s&0xffff
	}
	return ^uint16(s)
}
