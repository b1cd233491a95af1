package lab

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"
)

// buildRequests returns the codec for probing target from this host, and one request frame per
// sender ID.
func (h *Host) buildRequests(target netip.Addr, index int) (c codec, frames [senderIDs][]byte, err error) {
	if target.Is4() {
		c = newARPCodec(h.MAC, target, index)
	} else {
		c = newNDPCodec(h.MAC, target, index)
		if err := h.addSenders6(index); err != nil {
			return nil, frames, err
		}
	}
	for id := range frames {
		if frames[id], err = c.request(id); err != nil {
			return nil, frames, err
		}
	}
	return c, frames, nil
}

// ProbeRequests holds a probe's request frames, for an observer that captures the replies on the
// replying host. See [Host.Capture].
type ProbeRequests struct {
	Frames [senderIDs][]byte // to be sent in rotation from the host
	codec  codec
}

// NewProbeRequests builds the requests for probing target from this host.
func (h *Host) NewProbeRequests(target netip.Addr) (*ProbeRequests, error) {
	c, frames, err := h.buildRequests(target, 0)
	return &ProbeRequests{frames, c}, err
}

// MatchReply returns the index of the request that frame replies to. ok is false if the frame is
// not a reply to any of the requests.
func (r *ProbeRequests) MatchReply(frame []byte) (id int, ok bool) {
	_, id, ok = r.codec.parse(frame)
	return id, ok && id >= 0
}

// senderMAC returns the source MAC address for a sender ID. All hosts share one kernel neighbour
// table, which has space for only a few dozen sender IP addresses. Combining each of those with
// several MAC addresses yields enough IDs to match a reply that is seconds late to its request. The
// probe's socket receives frames sent to any of these MAC addresses.
func senderMAC(self MAC, id int) MAC {
	self[0] ^= byte(id/senderIPs) << 2 // skips the multicast and locally administered bits
	return self
}

// senderID returns the sender ID for a reply's destination MAC and IP addresses, or -1 if there is
// none.
func senderID(self, mac MAC, ip netip.Addr, sender func(id int) netip.Addr) int {
	for first := 0; first < senderIDs; first += senderIPs {
		if senderMAC(self, first) != mac {
			continue
		}
		for id := first; id < first+senderIPs; id++ {
			if sender(id) == ip {
				return id
			}
		}
	}
	return -1
}

// arpCodec probes with ARP requests. Its sender addresses start at 10.0.0.128 and need not be
// configured on any host, because an ARP reply goes directly to the MAC address in the request.
type arpCodec struct {
	self       MAC
	target     netip.Addr
	firstOctet byte // last octet of the first sender address
}

func newARPCodec(self MAC, target netip.Addr, index int) arpCodec {
	return arpCodec{self, target, byte(firstSender + senderIPs*index)}
}

func (c arpCodec) protocol() int { return unix.ETH_P_ARP }

func (c arpCodec) sender(id int) netip.Addr {
	b := c.target.As4()
	b[3] = c.firstOctet + byte(id%senderIPs)
	return netip.AddrFrom4(b)
}

func (c arpCodec) request(id int) ([]byte, error) {
	from := senderMAC(c.self, id)
	pkt, err := arp.NewPacket(arp.OperationRequest, from[:], c.sender(id), make(net.HardwareAddr, 6), c.target)
	if err != nil {
		return nil, fmt.Errorf("build ARP request: %w", err)
	}
	body, err := pkt.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("encode ARP request: %w", err)
	}
	f := ethernet.Frame{
		Destination: ethernet.Broadcast,
		Source:      from[:],
		EtherType:   ethernet.EtherTypeARP,
		Payload:     body,
	}
	return f.MarshalBinary()
}

func (c arpCodec) parse(frame []byte) (MAC, int, bool) {
	var f ethernet.Frame
	var pkt arp.Packet
	if f.UnmarshalBinary(frame) != nil || pkt.UnmarshalBinary(f.Payload) != nil || pkt.SenderIP != c.target {
		return MAC{}, 0, false
	}
	mac := toMAC(pkt.SenderHardwareAddr)
	if mac == c.self {
		return MAC{}, 0, false
	}
	if pkt.Operation != arp.OperationReply {
		return mac, -1, true
	}
	return mac, senderID(c.self, toMAC(pkt.TargetHardwareAddr), pkt.TargetIP, c.sender), true
}

// ndpCodec probes with neighbour solicitations. Replies are sent to the sender's IP address, so the
// sender addresses must be configured on the probe's host.
type ndpCodec struct {
	self   MAC
	target netip.Addr
	index  int
}

func newNDPCodec(self MAC, target netip.Addr, index int) ndpCodec {
	return ndpCodec{self, target, index}
}

func (c ndpCodec) sender(id int) netip.Addr { return sender6(c.index, id%senderIPs) }

func sender6(index, n int) netip.Addr { return numberedIPv6(0xa5+uint16(index), n) }

// addSenders6 configures the sender addresses of an IPv6 probe on the host.
func (h *Host) addSenders6(index int) error {
	eth0 := namedLink("eth0")
	for n := range senderIPs {
		addr := lanAddr(sender6(index, n))
		if err := h.nl.AddrReplace(eth0, addr); err != nil {
			return fmt.Errorf("add the probe's sender address %v to %s: %w", addr.IPNet, h.Name, err)
		}
	}
	return nil
}

func (c ndpCodec) protocol() int { return unix.ETH_P_IPV6 }

const (
	ipv6Header = 40
	protoICMP6 = 58
)

func (c ndpCodec) request(id int) ([]byte, error) {
	src := c.sender(id)
	from := senderMAC(c.self, id)
	dst, err := ndp.SolicitedNodeMulticast(c.target)
	if err != nil {
		return nil, fmt.Errorf("find the multicast group of %s: %w", c.target, err)
	}
	ns := &ndp.NeighborSolicitation{
		TargetAddress: c.target,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: from[:]}},
	}
	icmp, err := ndp.MarshalMessageChecksum(ns, src, dst)
	if err != nil {
		return nil, fmt.Errorf("encode neighbour solicitation: %w", err)
	}
	ip := make([]byte, ipv6Header, ipv6Header+len(icmp))
	ip[0] = 6 << 4
	binary.BigEndian.PutUint16(ip[4:], uint16(len(icmp)))
	ip[6] = protoICMP6
	// RFC 4861, section 7.1.1, requires a hop limit of 255.
	ip[7] = ndp.HopLimit
	copy(ip[8:], src.AsSlice())
	copy(ip[24:], dst.AsSlice())
	group := dst.As16()
	// RFC 2464, section 7: the destination is 33:33 plus the last four bytes of the multicast
	// group.
	f := ethernet.Frame{
		Destination: net.HardwareAddr{0x33, 0x33, group[12], group[13], group[14], group[15]},
		Source:      from[:],
		EtherType:   ethernet.EtherTypeIPv6,
		Payload:     append(ip, icmp...),
	}
	return f.MarshalBinary()
}

func (c ndpCodec) parse(frame []byte) (MAC, int, bool) {
	var f ethernet.Frame
	if f.UnmarshalBinary(frame) != nil || len(f.Payload) < ipv6Header || f.Payload[6] != protoICMP6 {
		return MAC{}, 0, false
	}
	length := int(binary.BigEndian.Uint16(f.Payload[4:]))
	if len(f.Payload) < ipv6Header+length {
		return MAC{}, 0, false
	}
	msg, err := ndp.ParseMessage(f.Payload[ipv6Header : ipv6Header+length])
	if err != nil {
		return MAC{}, 0, false
	}
	na, ok := msg.(*ndp.NeighborAdvertisement)
	if !ok || na.TargetAddress != c.target {
		return MAC{}, 0, false
	}
	mac := toMAC(f.Source)
	for _, o := range na.Options {
		if lla, ok := o.(*ndp.LinkLayerAddress); ok && lla.Direction == ndp.Target {
			mac = toMAC(lla.Addr)
		}
	}
	if !na.Solicited {
		return mac, -1, true
	}
	dst := netip.AddrFrom16([16]byte(f.Payload[24:ipv6Header]))
	return mac, senderID(c.self, toMAC(f.Destination), dst, c.sender), true
}
