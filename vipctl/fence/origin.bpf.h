// SPDX-License-Identifier: Apache-2.0
// This file determines the origin and the interface of an outgoing frame, which select the row of
// the decision table in fence.bpf.c.

#pragma once

#include "maps.bpf.h"

// lookup_internal returns the flags of an internal interface, or NULL for an uplink. An interface
// that user space has not seen yet is an uplink.
INLINE u8 *lookup_internal(u32 ifindex)
{
	if (bpf_map_lookup_elem(&uplinks, &ifindex))
		return NULL;
	return bpf_map_lookup_elem(&internal_links, &ifindex);
}

// OWN_MARK is the bit of skb->priority that quorate's nftables tables set in the packets that this
// host generates or NATs with a VIP as their source. See package netfilter.
#define OWN_MARK 0x40000000

INLINE bool has_own_mark(const struct __sk_buff *skb)
{
	return skb->priority & OWN_MARK;
}

// clear_own_mark restores the priority of a frame that needs no further check on a lower interface.
// f->marked keeps its value. Frames of unmanaged addresses must keep the mark, because it may be
// meant for the fence of another cluster.
INLINE void clear_own_mark(const struct frame *f)
{
	struct __sk_buff *skb = f->skb;

	// The barrier stops the compiler from keeping a pointer to the field: the verifier rejects it.
	asm volatile("" : "+r"(skb));
	skb->priority &= ~OWN_MARK;
}

// has_uplink_mac reports whether the frame's source is the MAC address that user space has last
// seen on this uplink. It recognizes the host's own frames that bypass nftables, such as those of
// packet sockets, and all of them while the tables are missing.
INLINE bool has_uplink_mac(const struct frame *f)
{
	u32 ifindex = f->skb->ifindex;
	struct uplink_entry *uplink = bpf_map_lookup_elem(&uplinks, &ifindex);
	struct mac source;

	if (!uplink)
		return false;
	if (!f->ethernet)
		return true;
	return read_bytes(f, ETH_SOURCE, &source, MAC_LEN) && mac_equal(&source, &uplink->mac);
}

// is_sent_as_this_host reports whether other hosts would see an outgoing frame on an uplink as sent
// by this host. That is not so for a bridged frame, or one from a container with its own MAC
// address.
INLINE bool is_sent_as_this_host(const struct frame *f)
{
	return f->marked || !f->ethernet || has_uplink_mac(f);
}

// is_bridged reports whether an outgoing frame has arrived on some interface, and leaves with
// another host's MAC address.
INLINE bool is_bridged(const struct frame *f)
{
	return has_ingress_interface(f) && !has_uplink_mac(f);
}

// mark_arrived marks an incoming packet with its source address; see arrived_with_source. The top 8
// bits keep the flow hash, so that flows are still spread over queues and routes.
INLINE void mark_arrived(const struct frame *f, const struct addr_key *source)
{
	if (f->skb->ifindex == LOOPBACK_IFINDEX)
		return; // the packet comes from this host
	u32 flow_bits = bpf_get_hash_recalc(f->skb) & ~MARK_MASK;
	bpf_set_hash(f->skb, flow_bits | mark_value(MARK_ARRIVED, source));
}

// arrived_with_source reports whether an outgoing packet is forwarded or bridged, as opposed to
// local or NATed. On egress a forwarded and a NATed packet look the same: both arrived on some
// interface, and both carry this host's MAC address. Only the mark tells them apart.
//
// Connection tracking reassembles and refragments IPv6 fragments, which loses their ingress
// interface. For those the mark alone decides.
INLINE bool arrived_with_source(const struct frame *f, const struct addr_key *source, bool ipv6_fragment)
{
	if (!has_ingress_interface(f) && !ipv6_fragment)
		return false;
	return has_mark(f, MARK_ARRIVED, source);
}
