package wire

import (
	"cmp"
	"encoding/binary"
	"net"
	"net/netip"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/vrrpcompat"
)

// A Packet is a received IP packet with protocol 112 (VRRP).
type Packet struct {
	// Device and Index are the name and index of the receiving interface.
	Device string
	Index  int
	Family vrrpcompat.Family
	// Source and Destination are the addresses in the IP header, without zones. Device identifies
	// their link.
	Source, Destination netip.Addr
	// HopLimit is the TTL or hop limit on arrival.
	HopLimit int
	// MAC is the source MAC address. It is empty on interfaces without MAC addresses.
	MAC net.HardwareAddr
	// Arrival is the CLOCK_BOOTTIME reading when the packet was read.
	Arrival election.Instant
	// Payload is the VRRP message, trimmed to the length in the IP header to remove Ethernet
	// padding. It is nil if the message is incomplete.
	Payload []byte
	// Reason is nonzero if the packet must be ignored instead of being decoded and acted on.
	Reason Reason
}

// VRID returns the unverified virtual router ID in the message, or 0 if the message is too short.
func (p *Packet) VRID() vrrpcompat.VRID {
	if len(p.Payload) < 2 {
		return 0
	}
	return vrrpcompat.VRID(p.Payload[1])
}

// A Reason is a cause for ignoring a packet that is found without decoding the VRRP message, such
// as a bad IP header. Its String method returns a stable kebab-case name that is used as a metric
// label. Zero means that the packet is acceptable.
type Reason uint8

const (
	_ Reason = iota
	// ReasonIPHeader means that the IP header has an invalid version, length or checksum.
	ReasonIPHeader
	// ReasonFragment means that the packet is an IPv4 fragment. Routers do not fragment adverts,
	// and a single fragment cannot be validated.
	ReasonFragment
	// ReasonOversize means that the message exceeds the maximum length of an advert.
	ReasonOversize
	// ReasonAH means that an IPsec authentication header precedes the message, as with keepalived's
	// auth_type AH in version 2. The header is not verified, so the message is untrusted. Payload
	// is still set, to identify the router whose auth_type must be changed.
	ReasonAH
	// ReasonDestination means that the packet was sent neither to the family's VRRP group nor to an
	// address of this host. It may be for another program's multicast group, or unicast that this
	// host forwards between other hosts.
	ReasonDestination
	// ReasonOwnPacket means that the network reflected one of this host's own packets.
	ReasonOwnPacket
	// ReasonSpoofed means that the packet has one of this host's addresses as its source, but
	// another host's MAC address. That host has a duplicate address or is forging it.
	ReasonSpoofed
	// ReasonMulticast means that the packet was multicast, but the virtual router has unicast
	// peers.
	ReasonMulticast
	// ReasonUnicast means that the packet was unicast, but the virtual router uses multicast.
	ReasonUnicast
	// ReasonNotPeer means that the packet was unicast from an address that is not a peer of the
	// virtual router.
	ReasonNotPeer

	reasonEnd
)

// String returns the name, such as "own-address-spoofed", or "none".
func (r Reason) String() string {
	if r == 0 {
		return "none"
	}
	return enum.Name(r, "reason", "ip-header", "fragment", "oversize", "ipsec-ah", "destination", "own",
		"own-address-spoofed", "multicast", "unicast", "not-a-peer")
}

// Meta returns the packet's metadata for vrrpcompat.Decode. unicast is the range of hop limits to
// accept if the advert was unicast.
func (p *Packet) Meta(unicast vrrpcompat.HopLimitRange) vrrpcompat.PacketMeta {
	return vrrpcompat.PacketMeta{Source: p.Source, Destination: p.Destination, HopLimit: p.HopLimit, Unicast: unicast}
}

// A Peer is a router to which adverts are sent by unicast.
type Peer struct {
	Addr netip.Addr
	// Hops is the range of TTLs or hop limits accepted from the peer. The zero value means {1,
	// 255}, because unicast may cross routers, and keepalived sends IPv6 with a hop limit of 64.
	// {255, 255} accepts only packets from the same link (RFC 5082).
	Hops vrrpcompat.HopLimitRange
}

// Admit returns the metadata with which a virtual router that has the given peers should decode the
// packet, or the reason to ignore the packet. A virtual router without peers accepts only
// multicast, and one with peers accepts only unicast from them. If p.Reason is already set, Admit
// returns it. The hop limit is checked later, by vrrpcompat.Decode.
func (p *Packet) Admit(peers []Peer) (none vrrpcompat.PacketMeta, reason Reason) {
	multicast := p.Destination == p.Family.Group()
	switch {
	case p.Reason != 0:
		return none, p.Reason
	case multicast && len(peers) > 0:
		return none, ReasonMulticast
	case multicast:
		return p.Meta(vrrpcompat.HopLimitRange{}), 0
	case len(peers) == 0:
		return none, ReasonUnicast
	}
	for _, peer := range peers {
		if peer.Addr.WithZone("") == p.Source {
			return p.Meta(cmp.Or(peer.Hops, vrrpcompat.HopLimitRange{Min: 1, Max: vrrpcompat.HopLimit})), 0
		}
	}
	return none, ReasonNotPeer
}

const (
	ipv4HeaderLen = 20
	ipv6HeaderLen = 40

	// bufferLen fits the largest advert after the largest IP header (60 bytes), plus one byte.
	bufferLen = vrrpcompat.MaxLen + 61
)

// parse parses the IP header at the start of b into p. length is the size of the whole packet,
// which exceeds len(b) if the packet was truncated. Bytes beyond the length in the header are
// link-layer padding.
func (p *Packet) parse(b []byte, length int) Reason {
	if p.Family == vrrpcompat.IPv4 {
		return p.parseIPv4(b, length)
	}
	return p.parseIPv6(b, length)
}

func (p *Packet) parseIPv4(b []byte, length int) Reason {
	if len(b) < ipv4HeaderLen {
		return ReasonIPHeader
	}
	header := int(b[0]&0x0f) * 4
	total := int(binary.BigEndian.Uint16(b[2:]))
	headerFits := header >= ipv4HeaderLen && header <= len(b)
	totalFits := total >= header && total <= length
	if b[0]>>4 != 4 || !headerFits || !totalFits {
		return ReasonIPHeader
	}
	// Packet sockets receive packets before the kernel verifies this checksum.
	if checksum.Sum(0).Add(b[:header]).Checksum() != 0 {
		return ReasonIPHeader
	}
	p.Source = netip.AddrFrom4([4]byte(b[12:]))
	p.Destination = netip.AddrFrom4([4]byte(b[16:]))
	p.HopLimit = int(b[8])
	const moreOrOffset = 0x3fff
	switch {
	case binary.BigEndian.Uint16(b[6:])&moreOrOffset != 0:
		return ReasonFragment
	case total > len(b) || total-header > vrrpcompat.MaxLen:
		return ReasonOversize
	}
	p.Payload = b[header:total]
	if b[9] == protocolAH {
		return p.skipAH()
	}
	return 0
}

// protocolAH is the IP protocol number of the IPsec authentication header (RFC 4302).
const protocolAH = 51

// skipAH removes the authentication header from the payload.
func (p *Packet) skipAH() Reason {
	b := p.Payload
	p.Payload = nil
	if len(b) < 2 || len(b) < (int(b[1])+2)*4 || b[0] != vrrpcompat.Protocol {
		return ReasonIPHeader
	}
	p.Payload = b[(int(b[1])+2)*4:]
	return ReasonAH
}

func (p *Packet) parseIPv6(b []byte, length int) Reason {
	if len(b) < ipv6HeaderLen {
		return ReasonIPHeader
	}
	total := ipv6HeaderLen + int(binary.BigEndian.Uint16(b[4:]))
	if b[0]>>4 != 6 || total > length {
		return ReasonIPHeader
	}
	p.Source = netip.AddrFrom16([16]byte(b[8:]))
	p.Destination = netip.AddrFrom16([16]byte(b[24:]))
	p.HopLimit = int(b[7])
	if total > len(b) || total-ipv6HeaderLen > vrrpcompat.MaxLen {
		return ReasonOversize
	}
	p.Payload = b[ipv6HeaderLen:total]
	return 0
}
