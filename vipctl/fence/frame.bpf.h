// SPDX-License-Identifier: Apache-2.0
// This file defines the frame under inspection, the protocol headers, and how to read and write
// them. It makes no decisions.

#pragma once

#include "kernel.bpf.h"

// NET16 converts a constant to network byte order.
#define NET16(x) ((u16)((((x)&0xff) << 8) | ((x) >> 8)))

#define ETHER_TYPE_IPV4 NET16(0x0800)
#define ETHER_TYPE_ARP NET16(0x0806)
#define ETHER_TYPE_IPV6 NET16(0x86dd)
#define ETHER_TYPE_8021Q NET16(0x8100)
#define ETHER_TYPE_8021AD NET16(0x88a8)
#define ETHER_TYPE_HELLO NET16(0x88b5)  // the nodes' periodic broadcast; see package hello
#define ETHER_TYPE_PARCEL NET16(0x88b6) // a frame of a VIP's previous owner; see relay.bpf.h

#define PROTO_HOPOPTS 0
#define PROTO_ICMP 1
#define PROTO_TCP 6
#define PROTO_ROUTING 43
#define PROTO_FRAGMENT 44
#define PROTO_ICMPV6 58
#define PROTO_DSTOPTS 60
#define PROTO_VRRP 112

#define ARP_REPLY NET16(2)

#define ICMPV6_NEIGHBOR_SOLICITATION 135
#define ICMPV6_NEIGHBOR_ADVERTISEMENT 136

// Offsets of fields from the start of their header, and header lengths, in bytes.
#define ETH_DESTINATION 0
#define ETH_SOURCE 6
#define ETH_TYPE 12
#define ETH_HEADER_LEN 14
#define VLAN_INNER_TYPE 2
#define VLAN_HEADER_LEN 4
#define ARP_ADDRESS_LENGTHS 4
#define ARP_OPERATION 6
#define ARP_SENDER_MAC 8 // followed by the sender's IP address, and the target's MAC and IP addresses
#define IPV4_PROTOCOL 9
#define IPV4_SOURCE 12
#define IPV4_DESTINATION 16
#define IPV6_NEXT_HEADER 6
#define IPV6_SOURCE 8
#define IPV6_DESTINATION 24
#define IPV6_HEADER_LEN 40
#define ICMP_HEADER_LEN 8 // followed by the target in Neighbor Discovery, or the packet in an error
#define VRRP_HEADER_LEN 8 // followed by the addresses, in both versions (RFC 3768 and 9568, 5.1)

#define MAC_LEN 6
#define IPV4_LEN 4
#define IPV6_LEN 16

// An IPv6 address or an IPv4-mapped address (RFC 4291, section 2.5.5.2), in network byte order.
struct addr_key {
	u32 word[4];
};

#define IPV4_MAPPED 0xffff0000 // word[2] of an IPv4-mapped address

// A MAC address, in 16-bit units so that comparing and copying it takes three steps.
struct mac {
	u16 part[3];
};

// The addresses at the start of an Ethernet header.
struct mac_header {
	struct mac destination;
	struct mac source;
};

// The frame under inspection. Each program sets egress and ethernet to constants, so the compiler
// removes the branches that do not apply to it.
struct frame {
	struct __sk_buff *skb;
	bool egress;
	// Whether the frame has an Ethernet header. If not (tunnels, WireGuard, InfiniBand), all
	// offsets count from the network header.
	bool ethernet;
	bool marked;     // an outgoing frame had OWN_MARK when the program began
	u16 ether_type;  // the protocol after any VLAN tags
	u32 network_off; // the offset of that protocol's header
};

// read_bytes copies len bytes at offset off, and reports whether the frame is long enough. If it is
// not, the kernel zeroes the buffer. Without an Ethernet header, only the linear part of the packet
// can be read; see check_raw_ip.
INLINE bool read_bytes(const struct frame *f, u32 off, void *to, u32 len)
{
	if (!f->ethernet)
		return bpf_skb_load_bytes_relative(f->skb, off, to, len, BPF_HDR_START_NET) == 0;
	return bpf_skb_load_bytes(f->skb, off, to, len) == 0;
}

// read_field is like read_bytes, but copies from the linear part of an Ethernet frame itself, because
// the helper takes as long as a map lookup. It is for the few fields that every packet needs: each use
// adds a path that the verifier must follow. len must be a constant, and off must have a small bound.
//
// A rewrite of the frame can move its data, so no pointer is kept between two reads. The bytes are
// copied one by one, which needs no alignment on any architecture.
INLINE bool read_field(const struct frame *f, u32 off, void *to, u32 len)
{
	const u8 *from = (u8 *)(long)f->skb->data + off;
	const u8 *end = (u8 *)(long)f->skb->data_end;

	if (!f->ethernet || from + len > end)
		return read_bytes(f, off, to, len);
	__builtin_memcpy(to, from, len);
	return true;
}

// write_bytes overwrites len bytes of an Ethernet frame, and reports whether it succeeded.
INLINE bool write_bytes(const struct frame *f, u32 off, const void *from, u32 len)
{
	return bpf_skb_store_bytes(f->skb, off, from, len, 0) == 0;
}

// read_addr reads an IPv4 or IPv6 address at offset off, and reports whether it succeeded.
INLINE bool read_addr(const struct frame *f, u32 off, bool ipv6, struct addr_key *addr)
{
	if (ipv6)
		return read_bytes(f, off, addr, IPV6_LEN);
	*addr = (struct addr_key){{0, 0, IPV4_MAPPED, 0}};
	return read_bytes(f, off, &addr->word[3], IPV4_LEN);
}

// read_addr_field is like read_addr, but uses read_field.
INLINE bool read_addr_field(const struct frame *f, u32 off, bool ipv6, struct addr_key *addr)
{
	if (ipv6)
		return read_field(f, off, addr, IPV6_LEN);
	*addr = (struct addr_key){{0, 0, IPV4_MAPPED, 0}};
	return read_field(f, off, &addr->word[3], IPV4_LEN);
}

// ipv4_header_len returns the length of an IPv4 header, given its first byte.
INLINE u32 ipv4_header_len(u8 version_and_length)
{
	return (version_and_length & 0x0f) * 4;
}

// is_for_other_host reports whether an incoming frame is addressed to another host's MAC address.
// If the frame is in fact for an upper interface, such as a bridge, it is inspected again there.
INLINE bool is_for_other_host(const struct frame *f)
{
	return f->skb->pkt_type == PACKET_OTHERHOST;
}

// has_ingress_interface reports whether an outgoing frame arrived on some interface, as opposed
// to being generated by this host.
INLINE bool has_ingress_interface(const struct frame *f)
{
	return f->skb->ingress_ifindex != 0;
}

INLINE bool addr_equal(const struct addr_key *a, const struct addr_key *b)
{
	return ((a->word[0] ^ b->word[0]) | (a->word[1] ^ b->word[1]) | (a->word[2] ^ b->word[2]) |
		(a->word[3] ^ b->word[3])) == 0;
}

INLINE bool mac_equal(const struct mac *a, const struct mac *b)
{
	return ((a->part[0] ^ b->part[0]) | (a->part[1] ^ b->part[1]) | (a->part[2] ^ b->part[2])) == 0;
}

INLINE bool mac_is_zero(const struct mac *mac)
{
	return (mac->part[0] | mac->part[1] | mac->part[2]) == 0;
}
