// SPDX-License-Identifier: Apache-2.0
// This file is the part of the connection relay that runs on the current owner of a VIP. See
// relay.bpf.h for the protocol and the maps.

#pragma once

#include "relay.bpf.h"

// owner_may_relay reports whether this host holds a valid lease for the VIP and relays for it.
INLINE bool owner_may_relay(const struct relay_entry *relay, const struct addr_key *vip)
{
	u64 *deadline = bpf_map_lookup_elem(&deadlines, vip);

	if (relay->is_previous_owner || !deadline || !(*deadline & RELAY_BIT))
		return false;
	return bpf_ktime_get_boot_ns() < *deadline;
}

// lookup_incoming_relay is like lookup_relay for an incoming frame, but also accepts the frame on a
// lower interface if it is addressed to the VIP's interface. On a bridge with br_netfilter, NAT and
// firewall rules run between the port and the bridge interface.
INLINE struct relay_entry *lookup_incoming_relay(const struct frame *f, const struct addr_key *vip,
						 const struct mac_header *macs)
{
	struct relay_entry *relay = bpf_map_lookup_elem(&relays, vip);

	if (!relay || f->skb->vlan_present || f->network_off != ETH_HEADER_LEN)
		return NULL;

	u32 ifindex = relay->ifindex;
	if (ifindex == f->skb->ifindex)
		return is_for_other_host(f) ? NULL : relay;

	struct uplink_entry *uplink = bpf_map_lookup_elem(&uplinks, &ifindex);
	if (!uplink || !mac_equal(&macs->destination, &uplink->mac))
		return NULL;
	return relay;
}

// is_only_local reports whether a connection with these flags exists on this host alone.
INLINE bool is_only_local(u16 flags)
{
	return (flags & FLOW_NEW) || flags == FLOW_LOCAL;
}

// ---------------------------------------------------------------------------------------------
// From the previous owner to the client
// ---------------------------------------------------------------------------------------------

// accept_from_previous_owner records that the sender has the connection, and reports whether to
// send its packet on to the client.
INLINE bool accept_from_previous_owner(struct relay_entry *relay, const struct flow_key *flow, struct segment segment,
				       const struct mac *sender)
{
	if (is_relay_expired(relay))
		return false;
	if (mac_is_zero(&relay->peer_mac))
		relay->peer_mac = *sender;
	if (segment.kind != SEGMENT_TCP)
		return segment.kind == SEGMENT_LATER_FRAGMENT;

	struct flow_entry *entry = lookup_flow(relay, flow);
	u16 flags = entry ? entry->flags : 0;
	bool local = flags & FLOW_LOCAL;
	bool remote = flags & FLOW_REMOTE;

	if (flags & FLOW_NEW)
		return false;
	if ((segment.flags & TCP_RST) && local && !remote)
		return false; // the reset would end this host's connection
	// The sender does not know the connection. Its reset reaches the client only if this host does
	// not have the connection either.
	if (is_bare_reset(segment)) {
		bool only_remote = (flags & ~FLOW_UNVERIFIED) == FLOW_REMOTE;

		if (entry && local)
			entry->flags = FLOW_LOCAL;
		return only_remote;
	}
	if (!local && !remote)
		flags |= FLOW_UNVERIFIED;
	if (!entry || !remote || !mac_equal(&entry->previous_mac, sender))
		write_flow(flow, flags | FLOW_REMOTE, sender);
	return true;
}

// record_keepalive extends the relay, unless it serves another host and has more than half of
// KEEPALIVE_TIMEOUT left. After two moves in a row, both previous owners send keepalives until the
// earlier one has learned of the second move and has reset its connections.
INLINE void record_keepalive(struct relay_entry *relay, const struct mac *sender)
{
	u64 now = bpf_ktime_get_boot_ns();
	bool serves_other = !mac_is_zero(&relay->peer_mac) && !mac_equal(&relay->peer_mac, sender);

	if (serves_other && now + KEEPALIVE_TIMEOUT / 2 < relay->until)
		return;
	relay->peer_mac = *sender;
	relay->until = now + KEEPALIVE_TIMEOUT;
}

// send_to_client routes a restored packet from the VIP. The egress program then checks it against
// the lease deadline like any packet of this host.
INLINE enum verdict send_to_client(const struct frame *f, const struct relay_entry *relay, const struct addr_key *vip)
{
	bpf_set_hash(f->skb, mark_value(MARK_RELAYED, vip));
	if (!can_relay)
		return VERDICT_DROP;
	return bpf_redirect_neigh(relay->ifindex, NULL, 0, 0);
}

// relay_unpack_parcel handles an incoming parcel. It restores an IP packet and reinjects it on
// ingress, so that the kernel parses its EtherType again. relay_send_unpacked then recognizes the
// packet by its MAC addresses, which are both this host's.
INLINE enum verdict relay_unpack_parcel(const struct frame *f)
{
	struct segment segment = {.kind = SEGMENT_ARP_OR_ICMPV6};
	struct flow_key flow = {};
	struct frame inner = *f;
	struct mac_header macs;
	u8 first_byte;

	if (f->network_off != ETH_HEADER_LEN || !read_bytes(f, f->network_off, &first_byte, 1))
		return VERDICT_PASS;
	if (!read_bytes(f, 0, &macs, sizeof(macs)))
		return VERDICT_PASS;

	u8 ip_version = first_byte >> 4;
	inner.ether_type = ip_version == 4 ? ETHER_TYPE_IPV4 : ETHER_TYPE_IPV6;
	if (ip_version == 0) // ARP
		read_addr(f, f->network_off + ARP_SENDER_MAC + MAC_LEN, false, &flow.vip);
	else
		segment = read_segment_from_vip(&inner, &flow);

	struct relay_entry *relay = lookup_relay(f, &flow.vip);
	if (!relay || !owner_may_relay(relay, &flow.vip))
		return VERDICT_PASS;
	if (segment.kind == SEGMENT_ARP_OR_ICMPV6) {
		record_keepalive(relay, &macs.source);
		return VERDICT_DROP;
	}
	if (!accept_from_previous_owner(relay, &flow, segment, &macs.source))
		return VERDICT_DROP;
	if (!write_bytes(f, ETH_SOURCE, &macs.destination, MAC_LEN) || !write_ether_type(f, inner.ether_type))
		return VERDICT_DROP;
	return bpf_redirect(f->skb->ifindex, BPF_F_INGRESS);
}

// relay_send_unpacked sends a packet that relay_unpack_parcel has reinjected to the client. Other
// incoming packets from the VIP pass.
INLINE enum verdict relay_send_unpacked(const struct frame *f, const struct addr_key *vip)
{
	struct mac_header macs;

	if (!f->ethernet)
		return VERDICT_PASS;

	struct relay_entry *relay = lookup_relay(f, vip);
	if (!relay || is_relay_expired(relay) || !read_bytes(f, 0, &macs, sizeof(macs)))
		return VERDICT_PASS;
	if (!mac_equal(&macs.destination, &macs.source))
		return VERDICT_PASS;
	return send_to_client(f, relay, vip);
}

// acknowledge_probe turns a probe into a parcel with a struct probe_ack, and returns that to the
// sender.
INLINE enum verdict acknowledge_probe(const struct frame *f, const struct relay_entry *relay,
				      const struct addr_key *vip, const struct mac_header *macs)
{
	struct mac_header reply = {.destination = macs->source, .source = macs->destination};
	struct probe_ack ack = {.kind = PROBE_ACK, .vip = *vip};

	if (!write_bytes(f, 0, &reply, sizeof(reply)) || !write_ether_type(f, ETHER_TYPE_PARCEL))
		return VERDICT_DROP;
	if (!write_bytes(f, ETH_HEADER_LEN, &ack, sizeof(ack)))
		return VERDICT_DROP;
	return bpf_redirect(relay->ifindex, 0);
}

// may_be_alias reports whether source starts like an alias, all of which are in 240.0.0.0/4 and
// 100::/64. The test spares all other packets a lookup.
INLINE bool may_be_alias(const struct frame *f, const struct addr_key *source)
{
	if (f->ether_type == ETHER_TYPE_IPV4)
		return (source->word[3] & 0xf0) == 0xf0;
	return source->word[0] == NET16(0x0100);
}

// relay_restore_aliased handles an incoming IP packet with the given source. If that is the alias
// of a VIP, it restores the packet and sends it to the client. Other packets pass.
INLINE enum verdict relay_restore_aliased(const struct frame *f, const struct addr_key *source)
{
	struct flow_key flow = {};
	struct mac_header macs;

	if (!f->ethernet || !may_be_alias(f, source))
		return VERDICT_PASS;

	struct alias_entry *alias = bpf_map_lookup_elem(&aliases, source);
	if (!alias || !read_bytes(f, 0, &macs, sizeof(macs)))
		return VERDICT_PASS;

	struct segment segment = read_segment_from_vip(f, &flow);
	flow.vip = alias->translated;

	struct relay_entry *relay = lookup_incoming_relay(f, &flow.vip, &macs);
	if (!relay)
		return VERDICT_PASS;
	if (!owner_may_relay(relay, &flow.vip))
		return VERDICT_DROP;

	bool is_probe = addr_equal(&flow.client, &flow.vip);
	if (is_probe)
		return acknowledge_probe(f, relay, &flow.vip, &macs);
	if (!accept_from_previous_owner(relay, &flow, segment, &macs.source))
		return VERDICT_DROP;
	if (!write_source(f, &flow.vip))
		return VERDICT_DROP;
	return send_to_client(f, relay, &flow.vip);
}

// ---------------------------------------------------------------------------------------------
// From this host to the client
// ---------------------------------------------------------------------------------------------

// relay_check_local_segment inspects a packet that this host sends from the VIP, and learns from it
// whether this host has the connection. It drops a reset if the previous owner may have the
// connection. The kernel is the authority on which connections are local, because it knows both its
// sockets and what it NATs for containers and proxies.
INLINE enum verdict relay_check_local_segment(const struct frame *f, const struct addr_key *vip)
{
	struct flow_key flow = {};

	if (!f->ethernet)
		return VERDICT_PASS;

	struct relay_entry *relay = lookup_relay(f, vip);
	if (!relay || relay->is_previous_owner || is_relay_expired(relay) || has_mark(f, MARK_RELAYED, vip))
		return VERDICT_PASS;

	struct segment segment = read_segment_from_vip(f, &flow);
	if (segment.kind != SEGMENT_TCP)
		return VERDICT_PASS;

	struct flow_entry *entry = lookup_flow(relay, &flow);
	u16 flags = entry ? entry->flags : 0;
	const struct mac *previous_mac = entry ? &entry->previous_mac : NULL;

	if (is_only_local(flags))
		return VERDICT_PASS;
	if (is_bare_reset(segment)) {
		write_flow(&flow, FLOW_REMOTE, previous_mac);
		return VERDICT_DROP;
	}
	if (is_syn(segment))
		write_flow(&flow, FLOW_NEW, NULL);
	else if (!(segment.flags & TCP_RST) && !(flags & FLOW_LOCAL))
		write_flow(&flow, flags | FLOW_LOCAL, previous_mac);
	return VERDICT_PASS;
}

// ---------------------------------------------------------------------------------------------
// From the client to either host
// ---------------------------------------------------------------------------------------------

// forward_to_previous_owner sends a client's packet to the previous owner. If keep_copy is set,
// this host processes the packet too. entry may be NULL.
INLINE enum verdict forward_to_previous_owner(const struct frame *f, const struct relay_entry *relay,
					      const struct flow_entry *entry, const struct addr_key *vip,
					      const struct mac_header *original, bool keep_copy)
{
	struct mac_header forwarded = {.source = original->destination};

	if (entry && !mac_is_zero(&entry->previous_mac))
		forwarded.destination = entry->previous_mac;
	else
		forwarded.destination = relay->peer_mac;
	if (mac_is_zero(&forwarded.destination))
		return VERDICT_PASS;
	if (mac_equal(&forwarded.destination, &original->source))
		return VERDICT_PASS; // the previous owner has routed the packet back to this host
	if (!write_bytes(f, 0, &forwarded, sizeof(forwarded)))
		return VERDICT_DROP;
	if (!keep_copy)
		return bpf_redirect(relay->ifindex, 0);

	bpf_clone_redirect(f->skb, relay->ifindex, 0);
	if (f->skb->ifindex != relay->ifindex)
		bpf_set_hash(f->skb, mark_value(MARK_COPIED, vip));
	return write_bytes(f, 0, original, sizeof(*original)) ? VERDICT_PASS : VERDICT_DROP;
}

// relay_dispatch_from_client handles an incoming packet to the VIP before connection tracking sees
// it. It forwards the packet to the previous owner if that host has the connection, and forwards a
// copy if it might.
//
// On the previous owner, the function only records SYN packets, for relay_may_continue_flow.
INLINE enum verdict relay_dispatch_from_client(const struct frame *f, const struct addr_key *vip)
{
	struct flow_entry *entry = NULL;
	struct flow_key flow = {};
	struct mac_header macs;

	if (!f->ethernet || !read_bytes(f, 0, &macs, sizeof(macs)))
		return VERDICT_PASS;

	struct relay_entry *relay = lookup_incoming_relay(f, vip, &macs);
	if (!relay || bpf_ktime_get_boot_ns() >= relay->until + SYN_RECORD_PERIOD)
		return VERDICT_PASS;

	struct segment segment = read_segment_to_vip(f, &flow);
	if (is_syn(segment)) {
		write_flow(&flow, relay->is_previous_owner ? FLOW_NEW | FLOW_REFUSED : FLOW_NEW, NULL);
		return VERDICT_PASS;
	}
	if (segment.kind == SEGMENT_UNKNOWN || relay->is_previous_owner || is_relay_expired(relay))
		return VERDICT_PASS;

	// Later fragments have no ports, so both hosts get them. The host that lacks the first
	// fragment discards them silently.
	if (segment.kind != SEGMENT_LATER_FRAGMENT)
		entry = lookup_flow(relay, &flow);

	u16 flags = entry ? entry->flags : 0;
	// Unlike has_mark, this compares all 32 bits: forward_to_previous_owner keeps no flow bits.
	bool already_copied = f->skb->hash == mark_value(MARK_COPIED, vip);

	if (is_only_local(flags) || already_copied)
		return VERDICT_PASS;

	bool may_be_local = flags != FLOW_REMOTE;
	return forward_to_previous_owner(f, relay, entry, vip, &macs, may_be_local);
}
