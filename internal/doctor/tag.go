package doctor

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/enum"
)

// A Kind identifies the type of a test packet.
type Kind uint8

const (
	_          Kind = iota
	Broadcast       // an Ethernet broadcast frame
	FullSize        // a broadcast frame padded to the interface's MTU
	Forged          // a broadcast frame from a MAC address other than the interface's
	Multicast4      // UDP to 224.0.0.18
	Multicast6      // UDP to ff02::12
	Protocol4       // IP protocol 112 (VRRP) to 224.0.0.18
	Protocol6       // IP protocol 112 (VRRP) to ff02::12
	Small           // a short datagram on the cluster port
	Large           // a datagram on the cluster port, as long as the largest lease datagram
	Ping            // a request for the peer's clock readings, on the cluster port
	Pong            // the reply to a Ping
	lastKind   = Pong
)

// String returns the name of the kind as used in PacketCount.
func (k Kind) String() string {
	return enum.Name(k, "kind", "broadcast", "full", "forged", "multicast4", "multicast6", "protocol4", "protocol6",
		"small", "large", "ping", "pong")
}

// A Tag identifies a test packet. Its fields are encoded in the order in which they are declared.
type Tag struct {
	Kind  Kind
	Nonce uint64         // identifies the probe
	From  fsm.InstanceID // the sending node
	Index uint32         // index of the sending interface; 0 if not tied to an interface
	// These times are in nanoseconds. Asked is the sender's clock reading when it sent a Ping, and
	// the Pong echoes it. In a Pong, the Read field holds the responder's clock reading and Wall
	// its wall-clock time.
	Asked, Read, Wall int64
}

// EtherType is the type of the Ethernet test frames. It is reserved for local experiments (IEEE
// 802, annex H.2), so no standard protocol uses it.
const EtherType = 0x88b5

// Group4 and Group6 are the multicast groups of VRRP adverts (RFC 9568, section 5.1). Multicast
// test packets are sent to the same groups.
var (
	Group4 = netip.AddrFrom4([4]byte{224, 0, 0, 18})
	Group6 = netip.MustParseAddr("ff02::12")
)

// TestTTL is the TTL or hop limit of multicast test packets. VRRP routers discard such packets,
// because an advert must have a TTL of 255 (RFC 9568, section 7.1).
const TestTTL = 254

var tagMagic = []byte("quorate-doctor-1")

// invalidVRRPHeader precedes the tag in a test packet of IP protocol 112. It has version 0, type 15
// and virtual router ID 0, so no router accepts the packet as an advert (RFC 9568, section 7.1).
var invalidVRRPHeader = []byte{0x0f, 0, 0, 0, 0, 0, 0, 0}

// Append appends the wire encoding of the tag to b.
func (t Tag) Append(b []byte) []byte {
	// Fails only for types without a fixed size.
	b, _ = binary.Append(append(b, tagMagic...), binary.BigEndian, t)
	return b
}

// Payload returns the payload of an IP or UDP test packet that carries the tag.
func (t Tag) Payload() []byte {
	if t.Kind == Protocol4 || t.Kind == Protocol6 {
		return t.Append(bytes.Clone(invalidVRRPHeader))
	}
	return t.Append(nil)
}

// ParseTag decodes a tag written by Append and ignores trailing bytes. It returns false if b does
// not start with a valid tag.
func ParseTag(b []byte) (t Tag, ok bool) {
	b, ok = bytes.CutPrefix(b, tagMagic)
	if _, err := binary.Decode(b, binary.BigEndian, &t); !ok || err != nil {
		return Tag{}, false
	}
	return t, t.Kind >= Broadcast && t.Kind <= lastKind
}

// IsProtocolTest reports whether the payload of an IP protocol 112 packet is a doctor test packet
// rather than a router's advert.
func IsProtocolTest(payload []byte) bool {
	rest, ok := bytes.CutPrefix(payload, invalidVRRPHeader)
	return ok && bytes.HasPrefix(rest, tagMagic)
}

// Frame returns an Ethernet broadcast frame that carries t, the identifier of a test packet. srcMAC
// must be six bytes long. The frame is padded to length bytes, including the Ethernet header.
func (t Tag) Frame(srcMAC []byte, length int) []byte {
	b := append(bytes.Repeat([]byte{0xff}, 6), srcMAC...)
	b = binary.BigEndian.AppendUint16(b, EtherType)
	b = t.Append(b)
	return append(b, make([]byte, max(0, length-len(b)))...)
}

const etherHeaderLen = 14

// ParseFrame extracts the Tag that identifies a test packet from an Ethernet frame. The frame must
// either be of type EtherType, or contain a UDP or VRRP (protocol 112) packet addressed to a VRRP
// multicast group. ParseFrame returns false if the frame has no Tag.
func ParseFrame(b []byte) (t Tag, ok bool) {
	if len(b) < etherHeaderLen {
		return t, false
	}
	packet := b[etherHeaderLen:]
	switch binary.BigEndian.Uint16(b[12:]) {
	case EtherType:
		t, ok = ParseTag(packet)
		return t, ok && t.Kind <= Forged
	case 0x0800:
		if len(packet) < 20 || packet[0]>>4 != 4 || netip.AddrFrom4([4]byte(packet[16:20])) != Group4 {
			return t, false
		}
		n := int(packet[0]&15) * 4
		if n < 20 || n > len(packet) {
			return t, false
		}
		return parsePayload(packet[9], packet[n:], Multicast4, Protocol4)
	case 0x86dd:
		if len(packet) < 40 || packet[0]>>4 != 6 || netip.AddrFrom16([16]byte(packet[24:40])) != Group6 {
			return t, false
		}
		return parsePayload(packet[6], packet[40:], Multicast6, Protocol6)
	}
	return t, false
}

const (
	protocolUDP  = 17
	protocolVRRP = 112
	udpHeaderLen = 8
)

func parsePayload(protocol byte, b []byte, udp, vrrp Kind) (t Tag, ok bool) {
	switch {
	case protocol == protocolUDP && len(b) >= udpHeaderLen:
		t, ok = ParseTag(b[udpHeaderLen:])
		return t, ok && t.Kind == udp
	case protocol == protocolVRRP && IsProtocolTest(b):
		t, ok = ParseTag(b[len(invalidVRRPHeader):])
		return t, ok && t.Kind == vrrp
	}
	return t, false
}

// ForgedMAC returns the source MAC address for the test frames that a node deliberately sends from
// an address other than its interface's. The address is locally administered, so it cannot collide
// with one assigned by a vendor.
func ForgedMAC(id fsm.InstanceID) []byte { return []byte{0x02, 'q', 'D', id[0], id[1], id[2]} }

// PlaceholderMAC returns the initial MAC address of the neighbour entry for a test address. The
// announcement of the test address should overwrite it.
func PlaceholderMAC() []byte { return []byte{0x02, 'q', 'D', 0, 0, 0} }

// testNets are the /24 networks reserved for documentation (RFC 5737), which no host should use.
var testNets = [...][3]byte{{192, 0, 2}, {198, 51, 100}, {203, 0, 113}}

// firstTestHost is the last octet of the first IPv4 test address.
const firstTestHost = 100

// TestAddresses returns the addresses that the node with index i (0 to MaxNodes-1) announces during
// a probe. The nonce selects the documentation network, so if a host happens to use that network, a
// later probe can pick another.
func TestAddresses(nonce uint64, i int) (v4, v6 netip.Addr) {
	net := testNets[nonce%uint64(len(testNets))]
	v4 = netip.AddrFrom4([4]byte{net[0], net[1], net[2], byte(firstTestHost + i)})
	b := [16]byte{0: 0x3f, 1: 0xff, 15: byte(1 + i)} // the documentation prefix of RFC 9637
	binary.BigEndian.PutUint64(b[4:], nonce)
	return v4, netip.AddrFrom16(b)
}

// TestSource returns the link-local address from which the IPv6 test address a is announced. No host has a route
// to a itself, so a firewall that filters by reverse path would drop a packet from there.
func TestSource(a netip.Addr) netip.Addr {
	b := a.As16()
	copy(b[:], []byte{0xfe, 0x80, 7: 0})
	return netip.AddrFrom16(b)
}

// IsTestAddress reports whether a could have been returned by TestAddresses. If such an address is
// in none of an interface's subnets, a neighbour entry for it was created by a probe.
func IsTestAddress(a netip.Addr) bool {
	if a.Is4() {
		b := a.As4()
		return slices.Contains(testNets[:], [3]byte(b[:3])) && b[3] >= firstTestHost && b[3] < firstTestHost+MaxNodes
	}
	b := a.As16()
	// Bytes 4 to 11 hold the nonce, and byte 15 identifies the node.
	return [4]byte(b[:4]) == [4]byte{0x3f, 0xff, 0, 0} && [3]byte(b[12:15]) == [3]byte{}
}

// Validate returns an error if a request received from another node is invalid.
func (r Request) Validate() error {
	switch {
	case r.Nonce == 0:
		return errors.New("the probe request has no nonce")
	case len(r.Nodes) > MaxNodes:
		return fmt.Errorf("cannot probe %d nodes: the maximum is %d", len(r.Nodes), MaxNodes)
	}
	for _, p := range r.Nodes {
		if _, err := fsm.ParseInstanceID(p.Instance); err != nil {
			return err
		}
		if _, err := netip.ParseAddrPort(p.Address); err != nil {
			return fmt.Errorf("the address of node %s: %w", p.Name, err)
		}
	}
	return ValidateProbeDuration(r.Duration)
}
