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

// OwnMark tells the fence that this host has generated a packet, or has rewritten its source
// address. It is OWN_MARK in origin.bpf.h.
//
// The marks are bits of a packet's priority (skb->priority). Unlike the firewall mark, the priority
// affects neither routing nor tunnels, and few programs use its upper bits. The marks are cleared
// again before the packets of a VIP's owner reach a queueing discipline.
const OwnMark = 0x4000_0000

// forwardedMark tells the chain "outgoing" that a packet had its source address on arrival.
//
// NAT may change that address, so the mark must be removed from packets of any source, and no
// packet can keep a priority that looks marked. Each priority that a packet from a VIP may have
// needs a marked value of its own, so these values cannot be fewer. They can be rare, however: the
// mark includes the top bit of the minor number, whose value is saved in the bit of OwnMark.
const (
	forwardedMark = majorMarkBit | minorTopBit
	majorMarkBit  = 0x2000_0000
	minorTopBit   = 0x0000_8000
	forwardedBits = forwardedMark | OwnMark // the bits that marking can change
)

// forwardedForms lists the values of forwardedBits without and with the mark.
var forwardedForms = []struct{ plain, marked uint32 }{
	{plain: 0, marked: forwardedMark},
	{plain: minorTopBit, marked: forwardedMark | OwnMark},
}

const (
	// register is the only register that the rules use.
	register = unix.NFT_REG_1
	// coveredSet is the name of the set of interfaces that have the fence.
	coveredSet = "covered"
	// beforeNAT is the priority of the chains that need a packet's original addresses. IPVS rewrites
	// the source in the forward hook.
	beforeNAT = -300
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
//
// Every packet of the host passes these chains, so each begins with a rule that accepts most
// packets, and looks up each address at most once.
func ipContent(cfg Config) *nftable.Content {
	if len(cfg.IP) == 0 {
		return nil
	}
	ipv4 := family{
		protocol: unix.NFPROTO_IPV4, source: 12, destination: 16,
		vips: addressSet("ipv4", nftables.TypeIPAddr, cfg.IP),
	}
	ipv6 := family{
		protocol: unix.NFPROTO_IPV6, source: 8, destination: 24,
		vips: addressSet("ipv6", nftables.TypeIP6Addr, cfg.IP),
	}
	targets := targetSets(cfg.ARP)
	sets := []nftable.Set{nftable.InterfaceSet(coveredSet, cfg.Covered), ipv4.vips, ipv6.vips}
	chains := []nftable.Chain{inputChain(ipv4, ipv6), forwardChain(ipv4, ipv6), outgoingChain(ipv4, ipv6, targets)}
	return &nftable.Content{Sets: append(sets, targets...), Chains: append(chains, cleanupChains()...)}
}

// A family is an IP version with its VIPs.
type family struct {
	protocol            byte
	source, destination uint32 // offsets in the IP header
	vips                nftable.Set
}

func (f family) toVIP() []expr.Any {
	return slices.Concat(metaIs(expr.MetaKeyNFPROTO, f.protocol), addressIn(f.vips, f.destination))
}

// notFromVIP matches a packet of this family whose source is not a VIP.
func (f family) notFromVIP() []expr.Any {
	return slices.Concat(metaIs(expr.MetaKeyNFPROTO, f.protocol), addressNotIn(f.vips, f.source))
}

// inputChain drops the packets to a VIP that arrive on an interface without the fence.
func inputChain(ipv4, ipv6 family) nftable.Chain {
	return nftable.Chain{Name: "input", Hook: unix.NF_INET_LOCAL_IN, Priority: beforeNAT, Rules: [][]expr.Any{
		acceptIf(nftable.InterfaceIn(expr.MetaKeyIIF, coveredSet)),
		slices.Concat(ipv4.toVIP(), dropUnlessCovered(expr.MetaKeyIIF)),
		slices.Concat(ipv6.toVIP(), dropUnlessCovered(expr.MetaKeyIIF)),
	}}
}

// forwardChain sets forwardedMark in Neighbor Advertisements and in packets from a VIP.
func forwardChain(ipv4, ipv6 family) nftable.Chain {
	rules := [][]expr.Any{acceptIf(ipv4.notFromVIP())}
	rules = append(rules, markAsForwarded(isNeighborAdvertisement())...)
	rules = append(rules, acceptIf(ipv6.notFromVIP()))
	rules = append(rules, markAsForwarded(nil)...) // only packets from a VIP get here
	return nftable.Chain{Name: "forward", Hook: unix.NF_INET_FORWARD, Priority: beforeNAT, Rules: rules}
}

// outgoingChain drops or marks this host's own packets from a VIP. It also marks the Neighbor
// Advertisements for targets, because a proxy's advertisement does not have the VIP as its source.
func outgoingChain(ipv4, ipv6 family, targets []nftable.Set) nftable.Chain {
	const targetOffset = 48 // after the IPv6 header and the ICMPv6 header (RFC 4861, section 4.4)
	rules := [][]expr.Any{acceptIf(ipv4.notFromVIP()), acceptIf(isForwarded())}
	for _, set := range targets {
		rules = append(rules, slices.Concat(isNeighborAdvertisement(), addressIn(set, targetOffset), markAsOwn()))
	}
	rules = append(rules, acceptIf(ipv6.notFromVIP()))
	rules = append(rules, dropUnlessCovered(expr.MetaKeyOIF), markAsOwn()) // only packets from a VIP get here
	return nftable.Chain{
		Name: "outgoing", Hook: unix.NF_INET_POST_ROUTING, Priority: nftable.LatePriority, Rules: rules,
	}
}

// cleanupChains returns the chains that remove forwardedMark. They are separate from the chains
// that set and read the mark, so that they run before or after those of all clusters on the host.
func cleanupChains() []nftable.Chain {
	rules := append([][]expr.Any{acceptIf(priorityHas(majorMarkBit, 0))}, unmarkForwarded()...)
	return []nftable.Chain{
		// A packet must not pass for forwarded because of the priority that it starts with.
		{Name: "cleanup_forward", Hook: unix.NF_INET_FORWARD, Priority: beforeNAT - 1, Rules: rules},
		{Name: "cleanup_output", Hook: unix.NF_INET_LOCAL_OUT, Priority: nftable.LatePriority, Rules: rules},
		// This chain restores the priority of a marked packet.
		{Name: "cleanup", Hook: unix.NF_INET_POST_ROUTING, Priority: nftable.LatePriority + 1, Rules: rules},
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

// acceptIf returns a rule that ends the chain for matching packets. Other chains still see them.
func acceptIf(match []expr.Any) []expr.Any {
	return append(match, &expr.Verdict{Kind: expr.VerdictAccept})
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

// markAsForwarded returns the rules that set forwardedMark in matching packets. A packet stays
// unmarked if its priority is reserved, and loses the mark if a later rule sets its priority. It
// then counts as this host's own, which can only make the fence stricter.
func markAsForwarded(match []expr.Any) (rules [][]expr.Any) {
	for _, form := range forwardedForms {
		rules = append(rules, slices.Concat(match, replaceForwardedBits(form.plain, form.marked)))
	}
	return rules
}

// unmarkForwarded returns the rules that undo markAsForwarded.
func unmarkForwarded() (rules [][]expr.Any) {
	for _, form := range forwardedForms {
		rules = append(rules, replaceForwardedBits(form.marked, form.plain))
	}
	return rules
}

func replaceForwardedBits(from, to uint32) []expr.Any {
	return slices.Concat(priorityHas(forwardedBits, from), changePriority(forwardedBits, to))
}

func isForwarded() []expr.Any { return priorityHas(forwardedMark, forwardedMark) }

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
	return []expr.Any{loadKey(set, offset), &expr.Lookup{SourceRegister: register, SetName: set.Name}}
}

func addressNotIn(set nftable.Set, offset uint32) []expr.Any {
	return []expr.Any{loadKey(set, offset), &expr.Lookup{SourceRegister: register, SetName: set.Name, Invert: true}}
}

// loadKey loads a key for set from an offset in the network header.
func loadKey(set nftable.Set, offset uint32) expr.Any {
	length := set.KeyType.Bytes
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: length}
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
