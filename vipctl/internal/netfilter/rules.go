package netfilter

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/nftable"
)

// The marks are bits of a packet's priority (skb->priority). Unlike the firewall mark, the priority
// affects neither routing nor tunnels, and few programs use its upper bits. The marks are cleared
// again before the packets of a VIP's owner reach a queueing discipline.
const (
	// OwnMark tells the fence that this host has generated the packet, or has rewritten its source
	// address. It is OWN_MARK in origin.bpf.h.
	OwnMark = 0x4000_0000
	// forwardedMark tells the chain "outgoing" that the packet had its source address on arrival.
	// NAT may change that address, so the mark must be removed from packets of any source. It is
	// therefore one rare value of a whole byte, where a single bit would match half of all classes.
	forwardedMark, forwardedMask = 0xbd00_0000, 0xff00_0000
)

const (
	// register is the only register that the rules use.
	register = unix.NFT_REG_1
	// coveredSet is the name of the set of interfaces that have the fence.
	coveredSet = "covered"
)

// arpContent returns the table of the arp family, or nil if there is no IPv4 VIP. Its output hook
// sees only this host's packets.
func arpContent(cfg Config) *nftable.Content {
	const (
		in, out = 0, 1 // NF_ARP_IN and NF_ARP_OUT in include/uapi/linux/netfilter_arp.h
		lengths = 4    // offset of the one-byte link-layer and protocol address lengths
		// Offsets of the IPv4 addresses in ARP with 6-byte MAC addresses (RFC 826).
		sender, target = 14, 24
	)
	vips := addressSet("addresses", nftables.TypeIPAddr, cfg.ARP)
	if len(vips.Keys) == 0 {
		return nil
	}
	isEthernet := payloadIs(expr.PayloadBaseNetworkHeader, lengths, 6, 4)
	toVIP := slices.Concat(isEthernet, addressIn(vips, target))
	fromVIP := slices.Concat(isEthernet, addressIn(vips, sender))
	return &nftable.Content{
		Sets: []nftable.Set{nftable.InterfaceSet(coveredSet, cfg.Covered), vips},
		Chains: []nftable.Chain{
			{Name: "input", Hook: in, Rules: [][]expr.Any{
				slices.Concat(toVIP, dropUnlessCovered(expr.MetaKeyIIF)),
			}},
			{Name: "outgoing", Hook: out, Priority: nftable.LatePriority, Rules: [][]expr.Any{
				slices.Concat(fromVIP, dropUnlessCovered(expr.MetaKeyOIF)),
				slices.Concat(fromVIP, markAsOwn()),
			}},
		},
	}
}

// ipContent returns the table of the inet family, or nil if it would filter no VIP.
//
// A packet is this host's own if it has a VIP as its source after NAT, unless it already had one
// when the host began to forward it. With br_netfilter, bridged packets take the forwarding path
// too.
func ipContent(cfg Config) *nftable.Content {
	if len(cfg.IP) == 0 {
		return nil
	}
	const beforeNAT = -300 // IPVS rewrites the source in the forward hook
	ipv4 := addressSet("ipv4", nftables.TypeIPAddr, cfg.IP)
	ipv6 := addressSet("ipv6", nftables.TypeIP6Addr, cfg.IP)
	input := nftable.Chain{Name: "input", Hook: unix.NF_INET_LOCAL_IN, Priority: beforeNAT}
	forward := nftable.Chain{Name: "forward", Hook: unix.NF_INET_FORWARD, Priority: beforeNAT}
	outgoing := nftable.Chain{Name: "outgoing", Hook: unix.NF_INET_POST_ROUTING, Priority: nftable.LatePriority}
	outgoing.Rules = append(outgoing.Rules, append(isForwarded(), &expr.Verdict{Kind: expr.VerdictAccept}))
	for _, family := range []struct {
		protocol            byte
		vips                nftable.Set
		source, destination uint32 // offsets in the IP header
	}{{unix.NFPROTO_IPV4, ipv4, 12, 16}, {unix.NFPROTO_IPV6, ipv6, 8, 24}} {
		isFamily := metaIs(expr.MetaKeyNFPROTO, family.protocol)
		toVIP := slices.Concat(isFamily, addressIn(family.vips, family.destination))
		fromVIP := slices.Concat(isFamily, addressIn(family.vips, family.source))
		input.Rules = append(input.Rules, slices.Concat(toVIP, dropUnlessCovered(expr.MetaKeyIIF)))
		forward.Rules = append(forward.Rules, slices.Concat(fromVIP, markAsForwarded()))
		outgoing.Rules = append(outgoing.Rules,
			slices.Concat(fromVIP, dropUnlessCovered(expr.MetaKeyOIF)),
			slices.Concat(fromVIP, markAsOwn()))
	}
	// A proxy's Neighbor Advertisement has the VIP only as its target.
	const targetOffset = 48 // after the IPv6 header and the ICMPv6 header (RFC 4861, section 4.4)
	targets := targetSets(cfg.ARP)
	forward.Rules = append(forward.Rules, slices.Concat(isNeighborAdvertisement(), markAsForwarded()))
	for _, set := range targets {
		rule := slices.Concat(isNeighborAdvertisement(), addressIn(set, targetOffset), markAsOwn())
		outgoing.Rules = append(outgoing.Rules, rule)
	}
	// This chain runs after the chains "outgoing" of all clusters on the host, which need the mark.
	cleanup := nftable.Chain{Name: "cleanup", Hook: unix.NF_INET_POST_ROUTING, Priority: nftable.LatePriority + 1}
	cleanup.Rules = append(cleanup.Rules, slices.Concat(isForwarded(), changePriority(forwardedMask, 0)))
	return &nftable.Content{
		Sets:   append([]nftable.Set{nftable.InterfaceSet(coveredSet, cfg.Covered), ipv4, ipv6}, targets...),
		Chains: []nftable.Chain{input, forward, outgoing, cleanup},
	}
}

// addressSet returns a set with those of addrs that have the family of keyType.
func addressSet(name string, keyType nftables.SetDatatype, addrs []netip.Addr) nftable.Set {
	encode := func(a netip.Addr) []byte { return a.Unmap().AsSlice() }
	return nftable.Set{Name: name, KeyType: keyType, Keys: nftable.KeysOf(withLength(addrs, keyType.Bytes), encode)}
}

// targetSets returns the IPv6 addresses among addrs as inline sets of numbers. nft 1.0.6 has no
// name for the target of a Neighbor Advertisement, and cannot load a rule that looks up such a
// field in a set of addresses.
func targetSets(addrs []netip.Addr) (sets []nftable.Set) {
	number := nftables.TypeInteger
	number.Bytes = nftables.TypeIP6Addr.Bytes
	for chunk := range slices.Chunk(withLength(addrs, number.Bytes), nftable.MaxInlineKeys) {
		set := addressSet(fmt.Sprint("targets", len(sets)+1), number, chunk)
		set.Inline = true
		sets = append(sets, set)
	}
	return sets
}

// withLength returns the addresses that have the given length in bytes.
func withLength(addrs []netip.Addr, length uint32) []netip.Addr {
	hasOtherLength := func(a netip.Addr) bool { return a.Unmap().BitLen() != 8*int(length) }
	return slices.DeleteFunc(slices.Clone(addrs), hasOtherLength)
}

// dropUnlessCovered drops a packet whose interface is not known to have the fence. device selects
// the input or the output interface.
//
//quorate:rule block-vips-on-unfenced-interfaces
func dropUnlessCovered(device expr.MetaKey) []expr.Any {
	return append(nftable.InterfaceNotIn(device, coveredSet), &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop})
}

// markAsOwn lets the fence recognize a packet of this host without a list of MAC addresses. Its
// chains run after the administrator's, whose rules would erase the mark by setting the priority.
//
//quorate:rule mark-own-frames
func markAsOwn() []expr.Any { return changePriority(OwnMark, OwnMark) }

// markAsForwarded sets forwardedMark, unless the priority uses those bits. Such a packet counts as
// this host's own, which can only make the fence stricter.
func markAsForwarded() []expr.Any {
	return slices.Concat(priorityHas(forwardedMask, 0), changePriority(forwardedMark, forwardedMark))
}

func isForwarded() []expr.Any { return priorityHas(forwardedMask, forwardedMark) }

// priorityHas matches a packet in whose priority the given bits equal value.
func priorityHas(bits, value uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register},
		nftable.Bitwise(bits, 0),
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: binaryutil.NativeEndian.PutUint32(value)},
	}
}

// changePriority replaces the given bits of a packet's priority with value.
func changePriority(bits, value uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register},
		nftable.Bitwise(^bits, value),
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register, SourceRegister: true},
	}
}

func isNeighborAdvertisement() []expr.Any {
	const neighborAdvertisement = 136
	return slices.Concat(
		metaIs(expr.MetaKeyL4PROTO, unix.IPPROTO_ICMPV6),
		payloadIs(expr.PayloadBaseTransportHeader, 0, neighborAdvertisement))
}

// addressIn matches a packet whose network header has an element of set at offset.
func addressIn(set nftable.Set, offset uint32) []expr.Any {
	length := set.KeyType.Bytes
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: length},
		&expr.Lookup{SourceRegister: register, SetName: set.Name},
	}
}

func payloadIs(base expr.PayloadBase, offset uint32, value ...byte) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: base, Offset: offset, Len: uint32(len(value))},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: value},
	}
}

func metaIs(key expr.MetaKey, value byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: key, Register: register},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte{value}},
	}
}
