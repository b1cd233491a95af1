package netfilter

import (
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The marks are bits of a packet's priority (skb->priority). Unlike the firewall mark, the priority
// affects neither routing nor tunnels, and few programs use its upper bits. Both bits are cleared
// again before the packets of a VIP's owner reach a queueing discipline.
const (
	// OwnMark tells the fence that this host has generated the packet, or has rewritten its source
	// address. It is OWN_MARK in origin.bpf.h.
	OwnMark = 0x4000_0000
	// forwardedMark tells the postrouting chain that the packet had its source address on arrival.
	forwardedMark = 0x2000_0000
)

// register is the only register that the rules use.
const register = 1

// arpChains returns the chains of the arp family. Its output hook sees only this host's packets.
func arpChains(vips, covered *nftables.Set) []chain {
	const (
		in, out = 0, 1 // NF_ARP_IN and NF_ARP_OUT in include/uapi/linux/netfilter_arp.h
		lengths = 4    // offset of the one-byte link-layer and protocol address lengths
		// Offsets of the IPv4 addresses in ARP with 6-byte MAC addresses (RFC 826).
		sender, target = 14, 24
	)
	isEthernet := payloadIs(expr.PayloadBaseNetworkHeader, lengths, 6, 4)
	toVIP := slices.Concat(isEthernet, addressIn(vips, target))
	fromVIP := slices.Concat(isEthernet, addressIn(vips, sender))
	return []chain{
		{name: "input", hook: in, rules: [][]expr.Any{
			slices.Concat(toVIP, dropUnlessCovered(expr.MetaKeyIIF, covered)),
		}},
		{name: "output", hook: out, rules: [][]expr.Any{
			slices.Concat(fromVIP, dropUnlessCovered(expr.MetaKeyOIF, covered)),
			slices.Concat(fromVIP, markAsOwn()),
		}},
	}
}

// ipChains returns the chains of the inet family.
//
// A packet is this host's own if it has a VIP as its source after NAT, unless it already had one
// when the host began to forward it. With br_netfilter, bridged packets take the forwarding path
// too.
func ipChains(ipv4, ipv6, covered *nftables.Set) []chain {
	const beforeNAT, afterNAT = -300, 300 // IPVS rewrites the source in the forward hook
	input := chain{name: "input", hook: unix.NF_INET_LOCAL_IN, priority: beforeNAT}
	forward := chain{name: "forward", hook: unix.NF_INET_FORWARD, priority: beforeNAT}
	postrouting := chain{name: "postrouting", hook: unix.NF_INET_POST_ROUTING, priority: afterNAT}
	for _, family := range []struct {
		protocol            byte
		vips                *nftables.Set
		source, destination uint32 // offsets in the IP header
	}{{unix.NFPROTO_IPV4, ipv4, 12, 16}, {unix.NFPROTO_IPV6, ipv6, 8, 24}} {
		isFamily := metaIs(expr.MetaKeyNFPROTO, family.protocol)
		toVIP := slices.Concat(isFamily, addressIn(family.vips, family.destination))
		fromVIP := slices.Concat(isFamily, addressIn(family.vips, family.source))
		input.rules = append(input.rules, slices.Concat(toVIP, dropUnlessCovered(expr.MetaKeyIIF, covered)))
		forward.rules = append(forward.rules, slices.Concat(fromVIP, markAsForwarded()))
		postrouting.rules = append(postrouting.rules,
			slices.Concat(fromVIP, acceptIfForwarded()),
			slices.Concat(fromVIP, dropUnlessCovered(expr.MetaKeyOIF, covered)),
			slices.Concat(fromVIP, markAsOwn()))
	}
	// A proxy's Neighbor Advertisement has the VIP only as its target. The rule marks advertisements
	// for any target, because nft 1.0.6 could not load a saved ruleset that looks the target up.
	const neighborAdvertisement = 136
	output := chain{name: "output", hook: unix.NF_INET_LOCAL_OUT, priority: afterNAT, rules: [][]expr.Any{
		slices.Concat(
			metaIs(expr.MetaKeyL4PROTO, unix.IPPROTO_ICMPV6),
			payloadIs(expr.PayloadBaseTransportHeader, 0, neighborAdvertisement),
			markAsOwn()),
	}}
	return []chain{input, forward, output, postrouting}
}

// dropUnlessCovered drops a packet whose interface is not known to have the fence. device selects
// the input or the output interface.
//
//quorate:rule block-vips-on-unfenced-interfaces
func dropUnlessCovered(device expr.MetaKey, covered *nftables.Set) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: device, Register: register},
		&expr.Lookup{SourceRegister: register, SetID: covered.ID, SetName: covered.Name, Invert: true},
		&expr.Counter{},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
}

// markAsOwn lets the fence recognize a packet of this host without a list of MAC addresses.
//
//quorate:rule mark-own-frames
func markAsOwn() []expr.Any { return changePriority(OwnMark, OwnMark) }

func markAsForwarded() []expr.Any { return changePriority(forwardedMark, forwardedMark) }

// acceptIfForwarded removes forwardedMark from a packet that has it, and ends the chain.
func acceptIfForwarded() []expr.Any {
	hasMark := []expr.Any{
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register},
		bitwise(forwardedMark, 0),
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: make([]byte, 4)},
	}
	return slices.Concat(hasMark, changePriority(forwardedMark, 0), []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}})
}

// changePriority replaces the given bits of a packet's priority with value.
func changePriority(bits, value uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register},
		bitwise(^bits, value),
		&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: register, SourceRegister: true},
	}
}

// bitwise sets the register to register&mask ^ xor.
func bitwise(mask, xor uint32) expr.Any {
	return &expr.Bitwise{
		SourceRegister: register,
		DestRegister:   register,
		Len:            4,
		Mask:           binaryutil.NativeEndian.PutUint32(mask),
		Xor:            binaryutil.NativeEndian.PutUint32(xor),
	}
}

// addressIn matches a packet whose network header has an element of set at offset.
func addressIn(set *nftables.Set, offset uint32) []expr.Any {
	length := set.KeyType.Bytes
	return []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: length},
		&expr.Lookup{SourceRegister: register, SetID: set.ID, SetName: set.Name},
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
