// SPDX-License-Identifier: Apache-2.0
// This file determines the origin and the interface of an outgoing frame, which select the row of
// the decision table in fence.bpf.c.

#pragma once

#include "maps.bpf.h"

// uplink_if_own_mac returns the frame's interface if the LAN would see the frame as sent by this
// host: the interface is an uplink, and the source MAC address is the uplink's own. It returns NULL
// on an internal interface, for a bridged frame, and for a frame from a container with its own MAC
// address.
INLINE struct uplink_entry *uplink_if_own_mac(const struct frame *f)
{
	u32 ifindex = f->skb->ifindex;
	struct uplink_entry *uplink = bpf_map_lookup_elem(&uplinks, &ifindex);
	struct mac source;

	if (!uplink || !f->ethernet)
		return uplink;
	if (!read_bytes(f, ETH_SOURCE, &source, MAC_LEN))
		return NULL;
	return mac_equal(&source, &uplink->mac) ? uplink : NULL;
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
