package fence

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// A generator produces the map contents and frames of one scenario. It draws addresses, ports and
// times from small sets, so that frames often match map entries and times fall on the boundaries.
type generator struct {
	rand *rand.Rand
	// All addresses have the same family.
	vip, otherVIP, alias, client netip.Addr
	// relaying is set if the VIP's connections are probably being relayed, and previousOwner if
	// this host is then the previous owner.
	relaying, previousOwner bool
	// usualPercent is how often usually returns the usual value. A frame takes the longest paths
	// only if nearly all of its values are usual.
	usualPercent int
}

const (
	clientPort = 40000
	vipPort    = 80
)

func newGenerator(r *rand.Rand) *generator {
	g := &generator{rand: r}
	g.usualPercent = pick(g, 75, 90, 95)
	vips := []string{"192.0.2.200", "192.0.2.200", "2001:db8::200", "2001:db8::200", "fe80::200", "febf::200", "fec0::200"}
	g.vip = netip.MustParseAddr(pick(g, vips...))
	g.otherVIP = g.vip.Next()
	g.client = g.otherVIP.Next()
	g.alias = protocol.RelayAlias(g.vip)
	g.relaying = g.chance(60)
	g.previousOwner = g.chance(40)
	return g
}

func (g *generator) chance(percent int) bool { return g.rand.IntN(100) < percent }

func pick[T any](g *generator, values ...T) T { return values[g.rand.IntN(len(values))] }

// usually returns the usual value most of the time, and otherwise one of the others.
func usually[T any](g *generator, usual T, others ...T) T {
	if g.chance(g.usualPercent) {
		return usual
	}
	return pick(g, others...)
}

func (g *generator) anyAddr() netip.Addr { return pick(g, g.vip, g.vip, g.otherVIP, g.alias, g.client) }

func (g *generator) ifindex() uint32 {
	return usually[uint32](g, firstIfindex, secondIfindex, secondIfindex, netns.LoopbackIndex, wideIfindex, hugeIfindex)
}

// mac returns the usual MAC address most of the time. The alternatives include addresses that
// differ from it in one byte only.
func (g *generator) mac(usual [6]byte) [6]byte {
	similar := usual
	similar[g.rand.IntN(6)] ^= 3
	return usually(g, usual, similar, similar, ownMAC, clientMAC, peerMAC, [6]byte{})
}

// around returns a time at or next to the end of a period that began that long before now.
func (g *generator) around(period time.Duration) uint64 {
	return sandboxNow - uint64(period) + uint64(g.rand.IntN(5)) - 2
}

func (g *generator) future() uint64 {
	return usually(g, sandboxNow+uint64(time.Second), g.around(0), 0)
}

func (g *generator) deadline() uint64 {
	return pick(g, 0, sandboxNow+1000, sandboxNow+1001, sandboxNow-1000, 1000, g.around(0), g.around(InboundDropPeriod))
}

func (g *generator) mapEntries() []mapEntry {
	var entries []mapEntry
	add := func(percent int, kind mapKind, key, value any) {
		if g.chance(percent) {
			entries = append(entries, mapEntry{kind, key, value})
		}
	}
	vip := addrKey(g.vip.As16())
	switch {
	case !g.relaying:
		add(50, deadlinesMap, vip, g.deadline())
	case g.previousOwner:
		add(20, deadlinesMap, vip, g.deadline())
	default:
		add(95, deadlinesMap, vip, usually(g, sandboxNow+1001, g.deadline()))
	}
	add(50, deadlinesMap, g.otherVIP.As16(), g.deadline())
	add(5, deadlinesMap, g.alias.As16(), g.deadline())
	for _, family := range []byte{1, 2, 3} {
		key := addrKey{0: 1, 12: 0x5e, 14: family, 15: virtualMAC[5]}
		add(70, deadlinesMap, key, g.deadline())
	}

	owner := func() uint32 { return pick(g, ownerUnknown, firstIfindex, secondIfindex, wideIfindex) }
	add(90, blocklistMap, vip, owner()|usually(g, 0, realServerBit))
	add(60, blocklistMap, g.otherVIP.As16(), owner()|pick(g, 0, realServerBit))
	add(10, blocklistMap, g.alias.As16(), ownerUnknown)

	uplink := func() uplinkEntry {
		return uplinkEntry{MAC: usually(g, ownMAC, virtualMAC, clientMAC), Flags: pick[uint8](g, 0, 0, 1, 2, 3)}
	}
	add(90, uplinksMap, uint32(firstIfindex), uplink())
	add(40, uplinksMap, uint32(secondIfindex), uplink())
	for _, index := range []uint32{netns.LoopbackIndex, firstIfindex, secondIfindex, wideIfindex, hugeIfindex} {
		add(60, internalMap, index, pick[uint8](g, 0, proxyFlag))
	}
	for _, key := range []linkKey{{firstIfindex, 0}, {firstIfindex, 0x807}, {secondIfindex, 0}} {
		timeout := time.Duration(helloTimeout)
		add(40, otherLinksMap, key, linkEntry{pick(g, 0, g.around(timeout)), pick(g, 0, g.around(timeout))})
	}
	if g.relaying {
		entries = append(entries, g.relayEntries()...)
	}
	return entries
}

func (g *generator) relayEntries() []mapEntry {
	vip := addrKey(g.vip.As16())
	alias := addrKey(g.alias.As16())
	since := coarseTime(vipctl.Boottime(sandboxNow)) - 10
	relay := relayEntry{Until: g.future(), Ifindex: g.ifindex(), PeerMAC: g.mac(peerMAC), Since: since}
	if usually(g, g.previousOwner, true, false) {
		relay.IsPreviousOwner = 1
	}
	entries := []mapEntry{{relaysMap, vip, relay}}
	if g.chance(80) {
		toAlias := aliasEntry{Translated: alias, AckedUntil: g.future(), AckedBy: g.mac(peerMAC)}
		entries = append(entries,
			mapEntry{aliasesMap, vip, toAlias},
			mapEntry{aliasesMap, alias, aliasEntry{Translated: vip}})
	}
	for i := range uint16(6) {
		key := flowKey{Client: g.client.As16(), VIP: vip}
		if i > 0 { // later fragments have no ports, and must not match the entry without ports
			binary.BigEndian.PutUint16(key.ClientPort[:], clientPort+i)
			binary.BigEndian.PutUint16(key.VIPPort[:], vipPort)
		}
		entries = append(entries, mapEntry{flowsMap, key, flowEntry{
			WrittenAt:   usually(g, since, since-1, since+1),
			PreviousMAC: pick(g, peerMAC, clientMAC, [6]byte{}),
			Flags:       pick[uint16](g, 0, 1, 2, 2, 4, 4, 6, 6, 9, uint16(g.rand.IntN(16))),
		}})
	}
	return entries
}

// input returns a frame that is plausible for a random direction, and sometimes damaged.
func (g *generator) input() input {
	in := input{
		Direction:      pick(g, ingress, egress),
		Framing:        usually(g, ethernetFraming, rawIPFraming),
		Ifindex:        g.ifindex(),
		IngressIfindex: pick[uint32](g, 0, 0, secondIfindex),
		PacketType:     usually[uint32](g, unix.PACKET_HOST, unix.PACKET_OTHERHOST, unix.PACKET_BROADCAST),
		Hash:           g.hash(),
	}
	in.Priority = pick[uint32](g, 0, 6, 0x8001_0010)
	if g.chance(50) {
		in.Priority |= netfilter.OwnMark
	}
	if g.chance(8) {
		in.VLAN = pick[uint32](g, 0x807, 0x2807, 9) // the second has a priority
	}
	p := g.payload(in.Direction)
	for g.chance(8) {
		tagType := pick(g, []byte{0x81, 0x00}, []byte{0x88, 0xa8})
		p = payload{tagType, slices.Concat([]byte{0, 7}, p.etherType, p.data)}
	}
	if in.Direction == ingress {
		in.Frame = p.frame(g.mac(ownMAC), g.mac(pick(g, clientMAC, peerMAC, peerMAC, ownMAC)))
	} else {
		ipv6VirtualMAC := virtualMAC
		ipv6VirtualMAC[4] = 2
		in.Frame = p.frame(g.mac(clientMAC), g.mac(usually(g, ownMAC, virtualMAC, ipv6VirtualMAC)))
	}
	if g.chance(10) {
		in.Frame[g.rand.IntN(len(in.Frame))] ^= pick(g, 1<<g.rand.IntN(8), byte(g.rand.Uint32()))
	}
	if g.chance(10) {
		in.Frame = in.Frame[:ethernetHeaderLen+g.rand.IntN(len(in.Frame)-ethernetHeaderLen)]
	}
	if in.Framing == ethernetFraming && g.chance(30) {
		// The linear part ends anywhere in the headers, or just after the Ethernet header.
		in.LinearLen = uint32(min(len(in.Frame), ethernetHeaderLen+pick(g, 0, g.rand.IntN(64), g.rand.IntN(64))))
	}
	return in
}

// hash returns a flow hash, or a mark as mark_value in maps.bpf.h computes it.
func (g *generator) hash() uint32 {
	if g.chance(50) {
		return g.rand.Uint32()
	}
	addr := usually(g, g.vip, g.otherVIP).As16()
	word := func(i int) uint32 { return binary.LittleEndian.Uint32(addr[4*i:]) }
	h := word(0) * 0x9e3779b1
	h = (h ^ h>>15 + word(1)) * 0x85ebca77
	h = (h ^ h>>13 + word(2)) * 0xc2b2ae3d
	h = (h ^ h>>16 + word(3)) * 0x27d4eb2f
	return (h^h>>15)&0xffffff ^ pick[uint32](g, 0, 0, 1, 2) | pick[uint32](g, 0, 0xab000000)
}

func (g *generator) payload(dir direction) payload {
	if dir == egress && g.chance(85) {
		return pick(g, g.fromVIP, g.fromVIP, g.fromVIP, g.claim, g.claim, g.advert)()
	}
	return pick(g, g.fromVIP, g.toVIP, g.toVIP, g.toVIP, g.aliased, g.aliased, g.parcel, g.parcel,
		g.claim, g.claim, g.advert, g.hello)()
}

func (g *generator) tcpFlags() byte {
	return pick[byte](g, tcpACK, tcpACK, tcpSYN, tcpSYN|tcpACK, tcpRST, tcpRST|tcpACK, tcpFIN|tcpACK, 0)
}

func (g *generator) clientPort() uint16 { return clientPort + 1 + uint16(g.rand.IntN(7)) }

func (g *generator) segmentToClient(source netip.Addr) payload {
	segment := tcpHeader(vipPort, g.clientPort(), g.tcpFlags())
	protocol := usually[byte](g, protoTCP, protoUDP, protoICMPv6)
	return g.ip(source, usually(g, g.client, g.vip, g.anyAddr()), protocol, segment)
}

func (g *generator) fromVIP() payload { return g.segmentToClient(usually(g, g.vip, g.anyAddr())) }

func (g *generator) aliased() payload { return g.segmentToClient(g.alias) }

func (g *generator) toVIP() payload {
	source := usually(g, g.client, g.anyAddr())
	destination := usually(g, g.vip, g.anyAddr())
	if g.chance(70) {
		segment := tcpHeader(g.clientPort(), vipPort, g.tcpFlags())
		return g.ip(source, destination, usually[byte](g, protoTCP, protoUDP), segment)
	}
	protocol := usually[byte](g, protoICMP, protoICMPv6)
	if g.vip.Is6() {
		protocol = usually[byte](g, protoICMPv6, protoICMP)
	}
	quoted := g.fromVIP().data
	if g.chance(30) {
		quoted = quoted[:len(quoted)-pick(g, 12, 16, 17)] // 8, 4 or 3 bytes of the TCP header remain
	}
	return g.ip(source, destination, protocol, icmpMessage(pick[byte](g, 0, 2, 3, 4, 5, 11, 12, 128), quoted))
}

// ip returns an IP packet, sometimes with options, extension headers or a fragment offset.
func (g *generator) ip(source, destination netip.Addr, protocol byte, body []byte) payload {
	if source.Is4() {
		options := usually(g, 0, 4, 40)
		p := ipPayload(source, destination, protocol, slices.Concat(make([]byte, options), body))
		p.data[0] += byte(options / 4)
		binary.BigEndian.PutUint16(p.data[6:], usually[uint16](g, 0x4000, 0x2000, 0x0001, 0x1000))
		return p
	}
	for range usually(g, 0, 1, 1, 1, 1, 2, 5, 6) {
		kind := pick[byte](g, protoHopByHop, protoRouting, protoDestOptions, protoFragment, protoFragment)
		header := make([]byte, 8)
		if kind == protoFragment {
			header[1] = usually[byte](g, 0, 1) // reserved, and not a length
			binary.BigEndian.PutUint16(header[2:], pick[uint16](g, 0, 1, 8, 0x8000))
		} else if g.chance(30) {
			header = make([]byte, 16)
			header[1] = 1
		}
		header[0] = protocol
		body = slices.Concat(header, body)
		protocol = kind
	}
	return ipPayload(source, destination, protocol, body)
}

// claim returns an ARP packet or a Neighbor Discovery message.
func (g *generator) claim() payload {
	if g.vip.Is4() {
		return arpPayload(pick[byte](g, arpRequest, arpReply), usually[byte](g, 6, 20, 0), g.anyAddr(), g.anyAddr())
	}
	messageType := pick[byte](g, neighborSolicitation, neighborAdvertisement, neighborAdvertisement, 134)
	message := icmpMessage(messageType, g.anyAddr().AsSlice())
	return ipPayload(pick(g, g.client, g.anyAddr()), pick(g, g.client, g.anyAddr()), protoICMPv6, message)
}

func (g *generator) advert() payload {
	addrs := make([]netip.Addr, g.rand.IntN(7))
	for i := range addrs {
		addrs[i] = pick(g, g.client, g.client, g.anyAddr())
	}
	message := vrrpMessage(usually[byte](g, 100, 0), addrs...)
	message[0] = usually[byte](g, 0x31, 0x21, 0x32)
	message[3] = usually(g, message[3], 0, 1, 255)
	return g.ip(usually(g, g.client, g.vip), g.client, protoVRRP, message)
}

func (g *generator) parcel() payload {
	probeAck := func() payload {
		vip := usually(g, g.vip, g.otherVIP).As16()
		return payload{data: slices.Concat([]byte{0xf0, 0, 0, 0}, vip[:])}
	}
	return payload{etherTypeParcel, pick(g, g.fromVIP, g.fromVIP, g.fromVIP, g.claim, probeAck)().data}
}

func (g *generator) hello() payload {
	return payload{etherTypeHello, []byte(usually(g, "qH", "qh") + "payload")}
}
