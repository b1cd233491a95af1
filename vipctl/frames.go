package vipctl

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/ndp"

	"github.com/quorate/quorate/internal/util/enum"
)

// A Form is one of the two forms of a gratuitous ARP packet. Some receivers accept only one of them, so both are sent.
type Form uint8

const (
	_ Form = iota
	// Request is an ARP request for the sender's own address, the ARP Announcement of RFC 5227, section 2.3.
	Request
	// Reply is an ARP reply without a request (RFC 5944, section 4.6).
	Reply
)

// String returns the form's name.
func (f Form) String() string { return enum.Name(f, "form", "request", "reply") }

const macLen = 6

// An Audience says who receives an unsolicited Neighbor Advertisement.
type Audience uint8

const (
	_ Audience = iota
	// AllNodes is ff02::1. Every node that has an entry for the address corrects it (RFC 4861, section 7.2.6).
	AllNodes
	// AllRouters is ff02::2. A router that follows RFC 9131 creates an entry if it has none, so that it can forward the first
	// packet from outside without a question.
	AllRouters
)

// String returns the audience's name.
func (a Audience) String() string { return enum.Name(a, "audience", "all nodes", "all routers") }

var (
	zeroMAC    = make(net.HardwareAddr, macLen)
	allNodes   = netip.MustParseAddr("ff02::1")
	allRouters = netip.MustParseAddr("ff02::2")
)

// AllNodesMAC returns the Ethernet address for ff02::1, to which Neighbor Advertisements for all nodes are sent (RFC 2464,
// section 7).
func AllNodesMAC() net.HardwareAddr { return multicastMAC(allNodes) }

// groupMAC returns the Ethernet address for an IPv6 multicast group.
func multicastMAC(group netip.Addr) net.HardwareAddr {
	return append([]byte{0x33, 0x33}, group.AsSlice()[12:]...)
}

// GratuitousARP returns an Ethernet frame that tells everybody on the LAN that mac now has the IPv4 address. Sender and target
// protocol address are both addr. The target hardware address is zero in a request (RFC 5227) and mac in a reply (RFC 5944). mac
// must have 6 bytes.
func GratuitousARP(addr netip.Addr, mac net.HardwareAddr, form Form) ([]byte, error) {
	switch form {
	case Request:
		return arpFrame(ethernet.Broadcast, arp.OperationRequest, mac, addr, zeroMAC, addr)
	case Reply:
		return arpFrame(ethernet.Broadcast, arp.OperationReply, mac, addr, mac, addr)
	default:
		return nil, fmt.Errorf("gratuitous ARP for %s: no such form: %v", addr, form)
	}
}

// ProbeARP returns an Ethernet frame that asks who has the IPv4 address, without a claim to it. The sender's protocol address is
// 0.0.0.0, so no neighbour changes its ARP cache (RFC 5227, section 2.1.1). The answer goes to mac, which must have 6 bytes.
func ProbeARP(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	return arpFrame(ethernet.Broadcast, arp.OperationRequest, mac, netip.IPv4Unspecified(), zeroMAC, addr)
}

// TellARP returns an Ethernet frame that tells a single neighbour that mac now has the IPv4 address. The frame is an ARP request
// from addr for the neighbour's own address.
//
// A request has three advantages over a reply. By RFC 826, the receiver of a request records the sender's address before it
// answers. Linux does that at once, while it ignores a reply for a second (locktime), and it does it even if it refuses
// gratuitous ARP (arp_accept, drop_gratuitous_arp), because this is none. And no filter drops such requests, because every host
// receives them all the time.
func TellARP(addr netip.Addr, mac net.HardwareAddr, to Neighbour) ([]byte, error) {
	if !addr.Is4() || !to.Addr.Is4() {
		return nil, fmt.Errorf("tell %s of %s: not two IPv4 addresses", to.Addr, addr)
	}
	return arpFrame(to.MAC[:], arp.OperationRequest, mac, addr, zeroMAC, to.Addr)
}

func arpFrame(frameDst net.HardwareAddr, op arp.Operation, srcHW net.HardwareAddr, src netip.Addr, dstHW net.HardwareAddr, dst netip.Addr) ([]byte, error) {
	if !dst.Is4() {
		return nil, fmt.Errorf("ARP frame for %s: not an IPv4 address", dst)
	}
	if err := checkMAC(srcHW); err != nil {
		return nil, fmt.Errorf("ARP frame for %s: %w", dst, err)
	}
	p, err := arp.NewPacket(op, srcHW, src, dstHW, dst)
	if err != nil {
		return nil, fmt.Errorf("ARP frame for %s: %w", dst, err)
	}
	payload, err := p.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("encode ARP packet for %s: %w", dst, err)
	}
	return ethernetFrame(frameDst, srcHW, ethernet.EtherTypeARP, payload)
}

// UnsolicitedNA returns an Ethernet frame with a Neighbor Advertisement that tells an audience that mac now has the IPv6 address
// (RFC 4861, section 7.2.6). Override is set, so that receivers change their caches. Solicited is clear, because nobody asked.
// RFC 9131 wants Override clear towards routers if another host might have the address too. The owner of a virtual IP is the only
// one that has it, and the entry of a router names the previous owner.
//
// router is the Router flag. It must say whether this host forwards IPv6 on the link, because a host stops using a default router
// that advertises itself with the flag clear.
func UnsolicitedNA(addr netip.Addr, mac net.HardwareAddr, router bool, to Audience) ([]byte, error) {
	switch to {
	case AllNodes:
		return naFrame(allNodes, addr, mac, router)
	case AllRouters:
		return naFrame(allRouters, addr, mac, router)
	default:
		return nil, fmt.Errorf("neighbor advertisement for %s: no such audience: %v", addr, to)
	}
}

// TellNS returns an Ethernet frame that tells a single neighbour that mac now has the IPv6 address. Like TellARP, it uses a
// question: a Neighbor Solicitation from addr for the neighbour's own address. The receiver records the link-layer address of the
// sender (RFC 4861, section 7.2.3), even if it refuses unsolicited advertisements (drop_unsolicited_na) or has no entry yet.
func TellNS(addr netip.Addr, mac net.HardwareAddr, to Neighbour) ([]byte, error) {
	if err := checkTarget(addr, mac); err != nil {
		return nil, fmt.Errorf("tell %s of %s: %w", to.Addr, addr, err)
	}
	if !to.Addr.Is6() || to.Addr.Is4In6() {
		return nil, fmt.Errorf("tell %s of %s: not two IPv6 addresses", to.Addr, addr)
	}
	return ndpFrame(to.MAC[:], mac, addr.WithZone(""), to.Addr.WithZone(""), &ndp.NeighborSolicitation{
		TargetAddress: to.Addr.WithZone(""),
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: mac}},
	})
}

func naFrame(dst, addr netip.Addr, mac net.HardwareAddr, router bool) ([]byte, error) {
	if err := checkTarget(addr, mac); err != nil {
		return nil, fmt.Errorf("neighbor advertisement for %s: %w", addr, err)
	}
	addr = addr.WithZone("")
	return ndpFrame(multicastMAC(dst), mac, addr, dst, &ndp.NeighborAdvertisement{
		Router:        router,
		Override:      true,
		TargetAddress: addr,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	})
}

// NeighborSolicitation returns an Ethernet frame that asks who has the IPv6 address, without a claim to it. Like a frame of
// Duplicate Address Detection, it goes from the unspecified address to the solicited-node group and has no option (RFC 4862,
// section 5.4.2). The owner answers to all nodes.
func NeighborSolicitation(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	if err := checkTarget(addr, mac); err != nil {
		return nil, fmt.Errorf("neighbor solicitation for %s: %w", addr, err)
	}
	addr = addr.WithZone("")
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return nil, fmt.Errorf("neighbor solicitation for %s: %w", addr, err)
	}
	return ndpFrame(multicastMAC(group), mac, netip.IPv6Unspecified(), group, &ndp.NeighborSolicitation{TargetAddress: addr})
}

const (
	ipv6HeaderLen  = 40
	protocolICMPv6 = 58
	ndpHopLimit    = 255 // proves that no router forwarded it (RFC 4861, section 3.1)
)

func ndpFrame(dstHW, srcHW net.HardwareAddr, src, dst netip.Addr, m ndp.Message) ([]byte, error) {
	msg, err := ndp.MarshalMessageChecksum(m, src, dst)
	if err != nil {
		return nil, fmt.Errorf("encode neighbor discovery message: %w", err)
	}
	head := []byte{6 << 4, 0, 0, 0, byte(len(msg) >> 8), byte(len(msg)), protocolICMPv6, ndpHopLimit}
	return ethernetFrame(dstHW, srcHW, ethernet.EtherTypeIPv6, slices.Concat(head, src.AsSlice(), dst.AsSlice(), msg))
}

func ethernetFrame(dst, src net.HardwareAddr, et ethernet.EtherType, payload []byte) ([]byte, error) {
	f := ethernet.Frame{Destination: dst, Source: src, EtherType: et, Payload: payload}
	b, err := f.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("encode Ethernet frame: %w", err)
	}
	return b, nil
}

func checkTarget(addr netip.Addr, mac net.HardwareAddr) error {
	if !addr.Is6() || addr.Is4In6() {
		return fmt.Errorf("%s is not an IPv6 address", addr)
	}
	return checkMAC(mac)
}

func checkMAC(mac net.HardwareAddr) error {
	if len(mac) != macLen {
		return fmt.Errorf("hardware address %q has %d bytes, an Ethernet address has %d", mac, len(mac), macLen)
	}
	return nil
}
