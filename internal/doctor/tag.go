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

// A Kind says what a test packet tests.
type Kind uint8

const (
	_          Kind = iota
	Broadcast       // an Ethernet frame to everybody
	FullSize        // the same, as long as the device's MTU allows
	Forged          // the same as Broadcast, from a hardware address that is not the device's
	Multicast4      // UDP to 224.0.0.18
	Multicast6      // UDP to ff02::12
	Protocol4       // protocol 112 to 224.0.0.18
	Protocol6       // protocol 112 to ff02::12
	Small           // a short datagram between the nodes' own ports
	Large           // the same, as long as the longest datagram with leases
	Ping            // a question about the time, between the same ports
	Pong            // the answer to it
	lastKind   = Pong
)

// String returns the kind's word in facts.
func (k Kind) String() string {
	return enum.Name(k, "kind", "broadcast", "full", "forged", "multicast4", "multicast6", "protocol4", "protocol6", "small", "large", "ping", "pong")
}

// A Tag is in every test packet, with its fields in this order.
type Tag struct {
	Kind  Kind
	Nonce uint64         // the number of the survey
	From  fsm.InstanceID // the node that sent it
	Index uint32         // the index of the device that sent it; 0 if it is for no device
	// Asked is when the asking node sent a Ping, by its own clock in nanoseconds. The Pong brings it back, with what the
	// answering clock and its time of day showed.
	Asked, Read, Wall int64
}

// EtherType is reserved for local experiments (IEEE 802, annex H.2). So no protocol uses it.
const EtherType = 0x88b5

// Group4 and Group6 are the multicast groups for VRRP's adverts (RFC 9568, section 5.1). The tests use the same groups.
var (
	Group4 = netip.AddrFrom4([4]byte{224, 0, 0, 18})
	Group6 = netip.MustParseAddr("ff02::12")
)

// Hops is the TTL of test packets of protocol 112. VRRP routers discard them, because an advert must have 255 (RFC 9568, section
// 7.1).
const TestTTL = 254

var tagMagic = []byte("quorate-doctor-1")

// notVRRP stands before the tag in a packet of protocol 112. It has version 0, type 15 and virtual router 0, and no router takes
// that for an advert (RFC 9568, section 7.1).
var invalidVRRPHeader = []byte{0x0f, 0, 0, 0, 0, 0, 0, 0}

// Append appends the tag in the form that it has in a packet.
func (t Tag) Append(b []byte) []byte {
	b, _ = binary.Append(append(b, tagMagic...), binary.BigEndian, t) // it only fails for types without a fixed size
	return b
}

// Message returns the payload of an IP packet with the tag.
func (t Tag) Payload() []byte {
	if t.Kind == Protocol4 || t.Kind == Protocol6 {
		return t.Append(bytes.Clone(invalidVRRPHeader))
	}
	return t.Append(nil)
}

// ParseTag reads what Append wrote, and ignores what follows. It returns false if there is no tag.
func ParseTag(b []byte) (t Tag, ok bool) {
	b, ok = bytes.CutPrefix(b, tagMagic)
	if _, err := binary.Decode(b, binary.BigEndian, &t); !ok || err != nil {
		return Tag{}, false
	}
	return t, t.Kind >= Broadcast && t.Kind <= lastKind
}

// IsProtocolTest reports whether a packet of protocol 112 with this payload is one of our tests, and not from a router.
func IsProtocolTest(payload []byte) bool {
	rest, ok := bytes.CutPrefix(payload, invalidVRRPHeader)
	return ok && bytes.HasPrefix(rest, tagMagic)
}

// Frame returns an Ethernet frame with the tag to everybody, from a hardware address of six bytes. It is filled up to this length
// in bytes, with its header.
func (t Tag) Frame(srcMAC []byte, length int) []byte {
	b := append(bytes.Repeat([]byte{0xff}, 6), srcMAC...)
	b = binary.BigEndian.AppendUint16(b, EtherType)
	b = t.Append(b)
	return append(b, make([]byte, max(0, length-len(b)))...)
}

const etherHeaderLen = 14

// ParseFrame returns the tag of an Ethernet frame. That is one of our own type, or an IP packet to one of VRRP's groups by UDP or
// protocol 112. It returns false if the frame has no tag.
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

// ForgedMAC returns the hardware address from which a node sends its frames of kind Forged. It is a locally administered one, so
// that no maker gives it to a device.
func ForgedMAC(id fsm.InstanceID) []byte { return []byte{0x02, 'q', 'D', id[0], id[1], id[2]} }

// PlantedMAC returns the hardware address that a neighbour entry for a test address has until a node announces that address.
func PlaceholderMAC() []byte { return []byte{0x02, 'q', 'D', 0, 0, 0} }

// testNets are reserved for documentation (RFC 5737), so nobody has an address in them.
var testNets = [...][3]byte{{192, 0, 2}, {198, 51, 100}, {203, 0, 113}}

// firstTest is the last byte of the first test address.
const firstTestHost = 100

// TestAddresses returns the addresses that node number i (0 to MaxNodes-1) of a survey announces as a test. The nonce chooses one
// of the networks for documentation. So if a host uses one of these networks, the next survey tries another one.
func TestAddresses(nonce uint64, i int) (v4, v6 netip.Addr) {
	net := testNets[nonce%uint64(len(testNets))]
	v4 = netip.AddrFrom4([4]byte{net[0], net[1], net[2], byte(firstTestHost + i)})
	b := [16]byte{0: 0x3f, 1: 0xff, 15: byte(1 + i)} // RFC 9637
	binary.BigEndian.PutUint64(b[4:], nonce)
	return v4, netip.AddrFrom16(b)
}

// IsTestAddress reports whether an address may be one of TestAddresses. If it is in no network of a device, a neighbour entry for
// it comes from a survey.
func IsTestAddress(a netip.Addr) bool {
	if a.Is4() {
		b := a.As4()
		return slices.Contains(testNets[:], [3]byte(b[:3])) && b[3] >= firstTestHost && b[3] < firstTestHost+MaxNodes
	}
	b := a.As16()
	return b[0] == 0x3f && b[1] == 0xff && b[2] == 0 && b[3] == 0 && b[12] == 0 && b[13] == 0 && b[14] == 0
}

// Check returns an error if a request from another node is not valid.
func (r Request) Validate() error {
	switch {
	case r.Nonce == 0:
		return errors.New("the survey has no nonce")
	case len(r.Nodes) > MaxNodes:
		return fmt.Errorf("a survey of %d nodes: at most %d take part", len(r.Nodes), MaxNodes)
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
