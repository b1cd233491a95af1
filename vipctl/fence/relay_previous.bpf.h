// SPDX-License-Identifier: Apache-2.0
// This file is the part of the connection relay that runs on the previous owner of a VIP. See
// relay.bpf.h for the protocol and the maps.

#pragma once

#include "relay.bpf.h"

// relay_record_owner_mac records the source MAC address of the new owner's announcement of the VIP.
INLINE void relay_record_owner_mac(const struct frame *f, const struct addr_key *vip)
{
	struct relay_entry *relay = lookup_relay(f, vip);

	if (relay && relay->is_previous_owner)
		bpf_skb_load_bytes(f->skb, ETH_SOURCE, &relay->peer_mac, MAC_LEN);
}

// relay_record_probe_ack records that the sender of the frame receives and restores aliased
// packets.
INLINE enum verdict relay_record_probe_ack(const struct frame *f)
{
	struct probe_ack ack;
	struct mac sender;

	if (!read_bytes(f, ETH_SOURCE, &sender, MAC_LEN) || !read_bytes(f, f->network_off, &ack, sizeof(ack)))
		return VERDICT_PASS;
	if (!lookup_relay(f, &ack.vip))
		return VERDICT_PASS;

	struct alias_entry *alias = bpf_map_lookup_elem(&aliases, &ack.vip);
	if (alias) {
		alias->acked_by = sender;
		alias->acked_until = bpf_ktime_get_boot_ns() + KEEPALIVE_TIMEOUT;
	}
	return VERDICT_DROP;
}

// lookup_relay_to_owner returns the VIP's entry in relays if this host may send through the owner.
INLINE struct relay_entry *lookup_relay_to_owner(const struct frame *f, const struct addr_key *vip)
{
	struct relay_entry *relay = lookup_relay(f, vip);

	if (!relay || !relay->is_previous_owner || mac_is_zero(&relay->peer_mac) || is_relay_expired(relay))
		return NULL;
	return relay;
}

INLINE bool write_owner_mac(const struct frame *f, const struct relay_entry *relay)
{
	return write_bytes(f, ETH_DESTINATION, &relay->peer_mac, MAC_LEN);
}

// relay_wrap_in_parcel turns a frame from the VIP into a parcel for the owner. If it returns false,
// the caller must drop the frame.
INLINE bool relay_wrap_in_parcel(const struct frame *f, const struct addr_key *vip)
{
	if (!f->ethernet)
		return false;

	struct relay_entry *relay = lookup_relay_to_owner(f, vip);
	if (!relay || !write_owner_mac(f, relay))
		return false;
	return write_ether_type(f, ETHER_TYPE_PARCEL);
}

// lookup_usable_alias returns the VIP's alias if the owner is known to restore aliased packets.
INLINE struct addr_key *lookup_usable_alias(const struct relay_entry *relay, const struct addr_key *vip)
{
	struct alias_entry *alias = bpf_map_lookup_elem(&aliases, vip);

	if (!alias)
		return NULL;
	if (bpf_map_lookup_elem(&blocklist, &alias->translated))
		return NULL; // the alias is itself a VIP
	if (bpf_ktime_get_boot_ns() >= alias->acked_until || !mac_equal(&alias->acked_by, &relay->peer_mac))
		return NULL;
	return &alias->translated;
}

// relay_encapsulate turns an IP packet from the VIP into an aliased packet or a parcel for the
// owner. If it returns false, the caller must drop the packet.
INLINE bool relay_encapsulate(const struct frame *f, const struct addr_key *vip, struct segment segment)
{
	struct relay_entry *relay = lookup_relay_to_owner(f, vip);

	if (!relay || f->network_off != ETH_HEADER_LEN || segment.kind == SEGMENT_UNKNOWN)
		return false;
	if (segment.kind == SEGMENT_ARP_OR_ICMPV6)
		return relay_wrap_in_parcel(f, vip);

	struct addr_key *alias = lookup_usable_alias(relay, vip);
	if (!alias)
		return relay_wrap_in_parcel(f, vip);
	if (!write_owner_mac(f, relay))
		return false;
	return write_source(f, alias);
}

// relay_may_continue_flow reports whether this host is the previous owner of the VIP, and may
// continue the connection. Handshakes that began before the move complete, but this host opens and
// accepts no new connections.
INLINE bool relay_may_continue_flow(const struct frame *f, const struct addr_key *vip, const struct flow_key *flow,
				    struct segment segment)
{
	struct relay_entry *relay = lookup_relay(f, vip);

	if (!relay || !relay->is_previous_owner || is_syn(segment))
		return false;
	if (!is_syn_ack(segment))
		return true;

	struct flow_entry *entry = lookup_flow(relay, flow);
	return !entry || !(entry->flags & FLOW_REFUSED);
}
