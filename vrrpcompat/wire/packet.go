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

// A Packet is one IP packet of protocol 112 that was received.
type Packet struct {
	// Device is the name of the device on which the Transport listens, and Index is its number.
	Device string
	Index  int
	Family vrrpcompat.Family
	// Source and Destination are the addresses in the IP header, without zones. Device says to which link they belong.
	Source, Destination netip.Addr
	// HopLimit is the TTL or hop limit at arrival.
	HopLimit int
	// MAC is the Ethernet source. It is empty on devices without Ethernet addresses.
	MAC net.HardwareAddr
	// Arrival is when the packet was read, by CLOCK_BOOTTIME.
	Arrival election.Instant
	// Payload is the VRRP message. It is as long as the IP header says, without Ethernet padding. It is nil if the message is not
	// complete.
	Payload []byte
	// Reason says why the packet must not be decoded and acted on. It is zero if it may be.
	Reason Reason
}

// VRID returns the virtual router id in the message, which was not verified, or 0 if the message is too short to have one.
func (p *Packet) VRID() vrrpcompat.VRID {
	if len(p.Payload) < 2 {
		return 0
	}
	return vrrpcompat.VRID(p.Payload[1])
}

// A Reason says why a packet must not be acted on, by what is outside the VRRP message. String returns a short kebab-case name
// that serves as a metric label and never changes. Zero means that there is no such reason.
type Reason uint8

const (
	_ Reason = iota
	// ReasonIPHeader means that the IP header is damaged or does not match the packet, by its version, lengths or checksum.
	ReasonIPHeader
	// ReasonFragment means that it is a part of an IPv4 packet. No router fragments adverts, and a part alone cannot be judged.
	ReasonFragment
	// ReasonOversize means that the message is longer than any advert can be.
	ReasonOversize
	// ReasonAH means that an IPsec authentication header comes before the message, as in version 2 with keepalived's auth_type
	// AH. That header is not verified, so the message is not trusted. The Payload shows which router needs another auth_type.
	ReasonAH
	// ReasonDestination means that the packet was sent neither to the family's VRRP group nor to an address of this host. It may
	// be for another program's group, or unicast between other hosts that this one forwards.
	ReasonDestination
	// ReasonOwn means that it is this host's own packet, and the network has returned it.
	ReasonOwn
	// ReasonSpoofed means that the packet has an address of this host as its source, and the hardware address of another one.
	// That host has the same address, or forges it.
	ReasonSpoofed
	// ReasonMulticast means that it was sent to the group, and the virtual router has unicast peers.
	ReasonMulticast
	// ReasonUnicast means that it was sent only to this host, and the virtual router uses multicast.
	ReasonUnicast
	// ReasonNotPeer means that it is unicast from an address that is not one of the virtual router's peers.
	ReasonNotPeer

	reasonEnd
)

// String returns the name, such as "own-address-spoofed", or "none".
func (r Reason) String() string {
	if r == 0 {
		return "none"
	}
	return enum.Name(r, "reason", "ip-header", "fragment", "oversize", "ipsec-ah", "destination", "own", "own-address-spoofed",
		"multicast", "unicast", "not-a-peer")
}

// Meta returns what vrrpcompat.Decode needs to know about the packet. unicast has the hop limits that are accepted if the advert
// was sent only to this host.
func (p *Packet) Meta(unicast vrrpcompat.Hops) vrrpcompat.Meta {
	return vrrpcompat.Meta{Source: p.Source, Destination: p.Destination, HopLimit: p.HopLimit, Unicast: unicast}
}

// A Peer is a router that gets adverts by unicast.
type Peer struct {
	Addr netip.Addr
	// Hops has the TTLs or hop limits with which its packets may arrive. The zero value stands for {1, 255}, because unicast may
	// cross routers, and keepalived sends IPv6 with 64. {255, 255} only admits packets from the same link (RFC 5082).
	Hops vrrpcompat.Hops
}

// Admit says how a virtual router with these peers has to decode the packet, or why it must not. Without peers it uses multicast,
// and with peers unicast. A packet that came in the other way is not for it. A packet that has a Reason already keeps that.
// Decode checks whether the hop limit is within the bounds of the Meta.
func (p *Packet) Admit(peers []Peer) (none vrrpcompat.Meta, reason Reason) {
	multicast := p.Destination == p.Family.Group()
	switch {
	case p.Reason != 0:
		return none, p.Reason
	case multicast && len(peers) > 0:
		return none, ReasonMulticast
	case multicast:
		return p.Meta(vrrpcompat.Hops{}), 0
	case len(peers) == 0:
		return none, ReasonUnicast
	}
	for _, peer := range peers {
		if peer.Addr.WithZone("") == p.Source {
			return p.Meta(cmp.Or(peer.Hops, vrrpcompat.Hops{Min: 1, Max: vrrpcompat.HopLimit})), 0
		}
	}
	return none, ReasonNotPeer
}

const (
	ipv4HeaderLen = 20
	ipv6HeaderLen = 40

	// bufferLen has room for the longest advert behind the longest header, and for one more byte.
	bufferLen = vrrpcompat.MaxLen + 61
)

// parse reads the IP header at the start of b into p. length is that of the whole packet, which is more than len(b) if the packet
// did not fit. Bytes beyond the length in the header are padding of the link.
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
	header, total := int(b[0]&0x0f)*4, int(binary.BigEndian.Uint16(b[2:]))
	if b[0]>>4 != 4 || header < ipv4HeaderLen || total < header || total > length || len(b) < header ||
		checksum.Sum(0).Add(b[:header]).Checksum() != 0 { // the kernel has not verified that yet for packets that are read here
		return ReasonIPHeader
	}
	p.Source, p.Destination = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:]))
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

// protocolAH is the IPsec authentication header (RFC 4302).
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
	p.Source, p.Destination = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:]))
	p.HopLimit = int(b[7])
	if total > len(b) || total-ipv6HeaderLen > vrrpcompat.MaxLen {
		return ReasonOversize
	}
	p.Payload = b[ipv6HeaderLen:total]
	return 0
}
