package fence

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// This file builds frames for the sandbox. They have no checksums, which the programs ignore.

const (
	protoHopByHop    = 0
	protoICMP        = 1
	protoTCP         = 6
	protoUDP         = 17
	protoRouting     = 43
	protoFragment    = 44
	protoICMPv6      = 58
	protoDestOptions = 60
	protoVRRP        = 112

	neighborSolicitation  = 135
	neighborAdvertisement = 136

	arpRequest = 1
	arpReply   = 2

	tcpFIN = 1
	tcpSYN = 2
	tcpRST = 4
	tcpACK = 16
)

var (
	etherTypeARP   = []byte{0x08, 0x06}
	etherTypeHello = []byte{0x88, 0xb5}

	ownMAC     = [6]byte{2, 0, 0, 0, 0, 1}
	clientMAC  = [6]byte{2, 0, 0, 0, 0, 2}
	peerMAC    = [6]byte{2, 0, 0, 0, 0, 3}
	virtualMAC = [6]byte{0, 0, 0x5e, 0, 1, 51}
)

// A payload is what follows the Ethernet header.
type payload struct {
	etherType []byte
	data      []byte
}

func (p payload) frame(destination, source [6]byte) []byte {
	return slices.Concat(destination[:], source[:], p.etherType, p.data)
}

func ipPayload(source, destination netip.Addr, protocol byte, body []byte) payload {
	if source.Is4() {
		header := []byte{0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0}
		return payload{etherTypeIPv4, slices.Concat(header, source.AsSlice(), destination.AsSlice(), body)}
	}
	header := []byte{0x60, 0, 0, 0, 0, 0, protocol, 255}
	return payload{etherTypeIPv6, slices.Concat(header, source.AsSlice(), destination.AsSlice(), body)}
}

func tcpHeader(sourcePort, destinationPort uint16, flags byte) []byte {
	header := make([]byte, 20)
	binary.BigEndian.PutUint16(header, sourcePort)
	binary.BigEndian.PutUint16(header[2:], destinationPort)
	header[12] = 5 << 4
	header[13] = flags
	return header
}

// arpPayload returns an ARP packet whose link-layer addresses have macLen bytes.
func arpPayload(op, macLen byte, sender, target netip.Addr) payload {
	header := []byte{0, 1, 0x08, 0, macLen, 4, 0, op}
	mac := make([]byte, macLen)
	return payload{etherTypeARP, slices.Concat(header, mac, sender.AsSlice(), mac, target.AsSlice())}
}

// icmpMessage returns an ICMP or ICMPv6 message. The body follows the eight bytes of the header.
func icmpMessage(messageType byte, body []byte) []byte {
	return slices.Concat([]byte{messageType, 0, 0, 0, 0, 0, 0, 0}, body)
}

func vrrpMessage(priority byte, addrs ...netip.Addr) []byte {
	message := []byte{0x31, 51, priority, byte(len(addrs)), 0, 100, 0, 0}
	for _, a := range addrs {
		message = append(message, a.AsSlice()...)
	}
	return message
}
