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

// An ARPForm is one of the two forms of gratuitous ARP. Some receivers accept only one form, so an
// owner should send both.
type ARPForm uint8

const (
	_ ARPForm = iota
	// ARPRequest is an ARP request for the sender's own address, the ARP Announcement of RFC 5227,
	// section 2.3.
	ARPRequest
	// ARPReply is an unsolicited ARP reply (RFC 5944, section 4.6).
	ARPReply
)

// String returns the form's name.
func (f ARPForm) String() string { return enum.Name(f, "form", "request", "reply") }

const macLen = 6

// A MulticastGroup is the multicast group to which an unsolicited Neighbor Advertisement is sent.
type MulticastGroup uint8

const (
	_ MulticastGroup = iota
	// AllNodes is ff02::1. Every node that has a cache entry for the address updates it (RFC 4861,
	// section 7.2.6).
	AllNodes
	// AllRouters is ff02::2. A router that implements RFC 9131 creates a cache entry if it has
	// none, so that it can forward the first inbound packet without address resolution.
	AllRouters
)

// String returns the audience's name.
func (g MulticastGroup) String() string { return enum.Name(g, "audience", "all nodes", "all routers") }

var (
	zeroMAC    = make(net.HardwareAddr, macLen)
	allNodes   = netip.MustParseAddr("ff02::1")
	allRouters = netip.MustParseAddr("ff02::2")
)

// AllNodesMAC returns the multicast MAC address of ff02::1, the destination of Neighbor
// Advertisements to all nodes (RFC 2464, section 7).
func AllNodesMAC() net.HardwareAddr { return multicastMAC(allNodes) }

// multicastMAC returns the MAC address of an IPv6 multicast group.
func multicastMAC(group netip.Addr) net.HardwareAddr {
	return append([]byte{0x33, 0x33}, group.AsSlice()[12:]...)
}

// GratuitousARP returns a broadcast Ethernet frame announcing that the IPv4 address addr is now at
// mac, which must be 6 bytes long. The sender and target protocol addresses are both addr. The
// target MAC address is zero in a request (RFC 5227) and mac in a reply (RFC 5944).
func GratuitousARP(addr netip.Addr, mac net.HardwareAddr, form ARPForm) ([]byte, error) {
	switch form {
	case ARPRequest:
		return arpFrame(ethernet.Broadcast, arp.OperationRequest, mac, addr, zeroMAC, addr)
	case ARPReply:
		return arpFrame(ethernet.Broadcast, arp.OperationReply, mac, addr, mac, addr)
	default:
		return nil, fmt.Errorf("gratuitous ARP for %s: unknown form: %v", addr, form)
	}
}

// ProbeARP returns an Ethernet frame with an ARP probe, which asks for the owner of the IPv4
// address addr without claiming it. The sender protocol address is 0.0.0.0, so no neighbor updates
// its ARP cache (RFC 5227, section 2.1.1). Replies go to mac, which must be 6 bytes long.
func ProbeARP(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	return arpFrame(ethernet.Broadcast, arp.OperationRequest, mac, netip.IPv4Unspecified(), zeroMAC, addr)
}

// UnicastARP returns a unicast Ethernet frame announcing to one neighbor that the IPv4 address addr
// is now at mac. The frame is an ARP request from addr for the neighbor's own address.
//
// Under RFC 826, the receiver of a request records the sender's address before it replies. This has
// three advantages over a reply:
//
//   - Linux applies the update immediately, whereas it can ignore a reply for a second (locktime).
//   - Linux applies it even if gratuitous ARP is disabled (arp_accept, drop_gratuitous_arp),
//     because the request is not gratuitous.
//   - Filters do not drop it, because every host receives such requests all the time.
func UnicastARP(addr netip.Addr, mac net.HardwareAddr, to Neighbour) ([]byte, error) {
	if !addr.Is4() || !to.Addr.Is4() {
		return nil, fmt.Errorf("unicast ARP to %s for %s: both must be IPv4 addresses", to.Addr, addr)
	}
	return arpFrame(to.MAC[:], arp.OperationRequest, mac, addr, zeroMAC, to.Addr)
}

func arpFrame(
	frameDst net.HardwareAddr,
	op arp.Operation,
	srcHW net.HardwareAddr,
	src netip.Addr,
	dstHW net.HardwareAddr,
	dst netip.Addr,
) ([]byte, error) {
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

// UnsolicitedNA returns an Ethernet frame with a Neighbor Advertisement announcing to an audience
// that the IPv6 address addr is now at mac (RFC 4861, section 7.2.6).
//
// The Solicited flag is clear, and the Override flag is set so that receivers update their caches.
// RFC 9131 calls for Override to be clear toward routers if another host might also have the
// address. That does not apply here: only the owner has the VIP, and the router's entry points to
// the previous owner.
//
// router sets the Router flag. It must be true if and only if this host forwards IPv6 on the link,
// because hosts stop using a default router that advertises itself with the flag clear.
func UnsolicitedNA(addr netip.Addr, mac net.HardwareAddr, router bool, to MulticastGroup) ([]byte, error) {
	switch to {
	case AllNodes:
		return naFrame(addr, allNodes, addr, mac, router)
	case AllRouters:
		return naFrame(addr, allRouters, addr, mac, router)
	default:
		return nil, fmt.Errorf("neighbor advertisement for %s: unknown audience: %v", addr, to)
	}
}

// UnsolicitedNAFrom is like UnsolicitedNA for a host's announcement to all nodes, but with the IPv6 source
// address src instead of addr.
func UnsolicitedNAFrom(src, addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	if err := checkTarget(src, mac); err != nil {
		return nil, fmt.Errorf("neighbor advertisement from %s: %w", src, err)
	}
	return naFrame(src, allNodes, addr, mac, false)
}

// UnicastNS returns a unicast Ethernet frame announcing to one neighbor that the IPv6 address addr
// is now at mac. Like UnicastARP it uses a request: a Neighbor Solicitation from addr for the
// neighbor's own address. The receiver records the sender's link-layer address (RFC 4861, section
// 7.2.3), even if it drops unsolicited advertisements (drop_unsolicited_na) or has no cache entry
// yet.
func UnicastNS(addr netip.Addr, mac net.HardwareAddr, to Neighbour) ([]byte, error) {
	if err := checkTarget(addr, mac); err != nil {
		return nil, fmt.Errorf("unicast neighbor solicitation to %s for %s: %w", to.Addr, addr, err)
	}
	if !to.Addr.Is6() || to.Addr.Is4In6() {
		return nil, fmt.Errorf("unicast neighbor solicitation to %s for %s: both must be IPv6 addresses", to.Addr, addr)
	}
	return ndpFrame(to.MAC[:], mac, addr.WithZone(""), to.Addr.WithZone(""), &ndp.NeighborSolicitation{
		TargetAddress: to.Addr.WithZone(""),
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: mac}},
	})
}

func naFrame(src, dst, addr netip.Addr, mac net.HardwareAddr, router bool) ([]byte, error) {
	if err := checkTarget(addr, mac); err != nil {
		return nil, fmt.Errorf("neighbor advertisement for %s: %w", addr, err)
	}
	addr = addr.WithZone("")
	return ndpFrame(multicastMAC(dst), mac, src.WithZone(""), dst, &ndp.NeighborAdvertisement{
		Router:        router,
		Override:      true,
		TargetAddress: addr,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	})
}

// NeighborSolicitation returns an Ethernet frame that probes for the owner of the IPv6 address addr
// without claiming it. As in Duplicate Address Detection, the solicitation is sent from the
// unspecified address to the solicited-node multicast group and has no options (RFC 4862, section
// 5.4.2). The owner replies to all nodes.
func NeighborSolicitation(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	if err := checkTarget(addr, mac); err != nil {
		return nil, fmt.Errorf("neighbor solicitation for %s: %w", addr, err)
	}
	addr = addr.WithZone("")
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return nil, fmt.Errorf("neighbor solicitation for %s: %w", addr, err)
	}
	return ndpFrame(multicastMAC(group), mac, netip.IPv6Unspecified(), group,
		&ndp.NeighborSolicitation{TargetAddress: addr})
}

const (
	ipv6HeaderLen  = 40
	protocolICMPv6 = 58
	ndpHopLimit    = 255 // proves that no router forwarded the packet (RFC 4861, section 3.1)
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
		return fmt.Errorf("MAC address %q has %d bytes, want %d", mac, len(mac), macLen)
	}
	return nil
}
