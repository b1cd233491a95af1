// Package tcpsegment builds and parses IP packets that carry a TCP segment (RFC 9293), as far as
// needed to probe and reset a connection that has no local socket.
package tcpsegment

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/util/checksum"
)

// TCP flags.
const (
	SYN = 0x02
	RST = 0x04
	ACK = 0x10
)

const (
	ipv4Len, ipv6Len, tcpLen = 20, 40, 20
	protocolTCP              = 6
	hopLimit                 = 64
)

// A Header holds the fields of the IP and TCP headers that identify a segment. Both addresses must
// be of the same family.
type Header struct {
	From, To netip.AddrPort
	Seq, Ack uint32
	Flags    uint8
}

// Packet returns an IP packet with this header, no payload and a window of zero.
func (h Header) Packet() []byte {
	addrs := slices.Concat(h.From.Addr().AsSlice(), h.To.Addr().AsSlice())
	tcp := make([]byte, tcpLen)
	binary.BigEndian.PutUint16(tcp, h.From.Port())
	binary.BigEndian.PutUint16(tcp[2:], h.To.Port())
	binary.BigEndian.PutUint32(tcp[4:], h.Seq)
	binary.BigEndian.PutUint32(tcp[8:], h.Ack)
	tcp[12] = tcpLen / 4 << 4
	tcp[13] = h.Flags
	binary.BigEndian.PutUint16(tcp[16:], checksum.Sum(protocolTCP+tcpLen).Add(addrs).Add(tcp).Checksum())
	if h.From.Addr().Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0, 0, tcpLen, protocolTCP, hopLimit}, addrs, tcp)
	}
	const dontFragment = 0x40
	packet := slices.Concat([]byte{0x45, 0, 0, ipv4Len + tcpLen, 0, 0, dontFragment, 0, hopLimit, protocolTCP, 0, 0},
		addrs, tcp)
	binary.BigEndian.PutUint16(packet[10:], checksum.Sum(0).Add(packet[:ipv4Len]).Checksum())
	return packet
}

// Parse returns the header of an IP packet, which may be truncated after the TCP header. It returns
// false if the packet is not TCP, or is an IPv6 fragment or an IPv4 fragment other than the first.
// It does not verify checksums.
func Parse(packet []byte) (Header, bool) {
	addrs, tcp := split(packet)
	if len(tcp) < tcpLen {
		return Header{}, false
	}
	from, _ := netip.AddrFromSlice(addrs[:len(addrs)/2])
	to, _ := netip.AddrFromSlice(addrs[len(addrs)/2:])
	return Header{
		From:  netip.AddrPortFrom(from, binary.BigEndian.Uint16(tcp)),
		To:    netip.AddrPortFrom(to, binary.BigEndian.Uint16(tcp[2:])),
		Seq:   binary.BigEndian.Uint32(tcp[4:]),
		Ack:   binary.BigEndian.Uint32(tcp[8:]),
		Flags: tcp[13],
	}, true
}

// split returns the source and destination addresses of an IP packet, and its TCP segment, if any.
func split(packet []byte) (addrs, tcp []byte) {
	switch {
	case len(packet) >= ipv4Len && packet[0]>>4 == 4:
		length := int(packet[0]&0x0f) * 4
		offset := binary.BigEndian.Uint16(packet[6:]) & 0x1fff
		if packet[9] == protocolTCP && offset == 0 && length >= ipv4Len && length <= len(packet) {
			return packet[12:ipv4Len], packet[length:]
		}
	case len(packet) >= ipv6Len && packet[0]>>4 == 6:
		next := packet[6]
		rest := packet[ipv6Len:]
		for isOptionsHeader(next) && len(rest) >= 2 {
			next = rest[0]
			rest = rest[min(len(rest), (int(rest[1])+1)*8):]
		}
		if next == protocolTCP {
			return packet[8:ipv6Len], rest
		}
	}
	return nil, nil
}

// isOptionsHeader reports whether next is the hop-by-hop, routing or destination options header.
func isOptionsHeader(next byte) bool { return next == 0 || next == 43 || next == 60 }
