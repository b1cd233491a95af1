// Package checksum computes the checksum of the Internet (RFC 1071), which IPv4, UDP, ICMPv6 and VRRP have in common.
package checksum

import "encoding/binary"

// A Sum is that of all 16-bit words that a checksum covers. Their order makes no difference.
type Sum uint64

// Add adds the words of b. If their last one lacks a byte, that is 0.
func (s Sum) Add(b []byte) Sum {
	for ; len(b) >= 2; b = b[2:] {
		s += Sum(binary.BigEndian.Uint16(b))
	}
	if len(b) == 1 {
		s += Sum(b[0]) << 8
	}
	return s
}

// Checksum returns what goes into the field for it, which has to be 0 in the sum. It is 0 if the field was among the words, and right.
func (s Sum) Checksum() uint16 {
	for s > 0xffff {
		s = s>>16 + s&0xffff
	}
	return ^uint16(s)
}
