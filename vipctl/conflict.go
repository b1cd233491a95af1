package vipctl

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/ndp"

	"github.com/quorate/quorate/internal/util/checksum"
)

// ParseConflict parses a received Ethernet frame in which the sender claims an IP address. It
// returns that address and a copy of the MAC address that the sender gives for it.
//
// Two kinds of frame claim an address: an ARP request or reply whose sender address is not 0.0.0.0
// (RFC 5227, section 2.4), and a Neighbor Advertisement that is valid according to RFC 4861,
// section 7.1.2. For any other frame, such as a probe, ok is false.
func ParseConflict(frame []byte) (addr netip.Addr, mac net.HardwareAddr, ok bool) {
	var f ethernet.Frame
	switch {
	case f.UnmarshalBinary(frame) != nil:
	case f.EtherType == ethernet.EtherTypeARP:
		addr, mac = parseARP(f.Payload)
	case f.EtherType == ethernet.EtherTypeIPv6:
		addr, mac = parseNA(f.Payload, f.Source)
	}
	if !addr.IsValid() || addr.IsUnspecified() || addr.IsMulticast() {
		return netip.Addr{}, nil, false
	}
	return addr, mac, true
}

// parseARP returns the sender's IP and MAC address from an ARP request or reply, or the zero
// address if b is neither.
func parseARP(b []byte) (none netip.Addr, _ net.HardwareAddr) {
	var p arp.Packet
	if err := p.UnmarshalBinary(b); err != nil {
		return none, nil
	}
	isEthernet := p.HardwareType == 1 && p.HardwareAddrLength == macLen
	isIPv4 := p.ProtocolType == uint16(ethernet.EtherTypeIPv4) && p.IPLength == 4
	isRequestOrReply := p.Operation == arp.OperationRequest || p.Operation == arp.OperationReply
	if !isEthernet || !isIPv4 || !isRequestOrReply {
		return none, nil
	}
	return p.SenderIP, p.SenderHardwareAddr
}

// parseNA returns the target address and its MAC address from the IPv6 packet b, or the zero
// address if b is not a valid Neighbor Advertisement. The MAC address defaults to source.
func parseNA(b []byte, source net.HardwareAddr) (none netip.Addr, _ net.HardwareAddr) {
	if len(b) < ipv6HeaderLen || b[0]>>4 != 6 || b[6] != protocolICMPv6 || b[7] != ndpHopLimit {
		return none, nil
	}
	n := int(binary.BigEndian.Uint16(b[4:]))
	msg := b[ipv6HeaderLen:]
	if n > len(msg) {
		return none, nil
	}
	msg = msg[:n] // strip Ethernet padding
	// The checksum includes the pseudo-header (RFC 8200, section 8.1).
	sum := checksum.Sum(protocolICMPv6 + len(msg)).Add(b[8:ipv6HeaderLen]).Add(msg)
	if len(msg) < 24 || msg[1] != 0 || sum.Checksum() != 0 {
		return none, nil
	}
	m, err := ndp.ParseMessage(msg)
	na, isNA := m.(*ndp.NeighborAdvertisement)
	if err != nil || !isNA {
		return none, nil
	}
	if toMulticast := b[24] == 0xff; toMulticast && na.Solicited {
		return none, nil
	}
	mac := slices.Clone(source)
	for _, o := range na.Options {
		if l, isLL := o.(*ndp.LinkLayerAddress); isLL && l.Direction == ndp.Target && len(l.Addr) == macLen {
			mac = slices.Clone(l.Addr)
		}
	}
	return na.TargetAddress, mac
}
