// SPDX-License-Identifier: Apache-2.0
// This file enforces the deadlines of virtual router MAC addresses.

#pragma once

#include "origin.bpf.h"
#include "state.bpf.h"

// read_virtual_mac reports whether the frame's source is a virtual router MAC address,
// 00-00-5E-00-01-xx or 00-00-5E-00-02-xx (RFC 9568, section 7.3). If so, it sets key to the map key
// of that MAC address: its last 48 bits, in the prefix 100::/64, which no host uses (RFC 6666).
INLINE bool read_virtual_mac(const struct frame *f, struct addr_key *key)
{
	*key = (struct addr_key){{NET16(0x0100), 0, 0, 0}};
	u8 *mac = (u8 *)key + sizeof(*key) - MAC_LEN;

	if (!read_field(f, ETH_SOURCE, mac, MAC_LEN))
		return false;
	if (mac[0] != 0x00 || mac[1] != 0x00 || mac[2] != 0x5e || mac[3] != 0x00)
		return false;
	return mac[4] == 0x01 || mac[4] == 0x02;
}

INLINE bool is_vrrp(const struct frame *f)
{
	u8 protocol = 0;

	if (f->ether_type == ETHER_TYPE_IPV4)
		read_bytes(f, f->network_off + IPV4_PROTOCOL, &protocol, 1);
	else if (f->ether_type == ETHER_TYPE_IPV6)
		read_bytes(f, f->network_off + IPV6_NEXT_HEADER, &protocol, 1);
	return protocol == PROTO_VRRP;
}

// check_virtual_mac drops an outgoing frame from a virtual router MAC address whose deadline has
// passed.
//
// Any frame from that MAC address would make switches send the Active router's traffic to this
// host. The kernel itself sends such frames in reply to multicast queries, and other local programs
// send on every interface. Unlike for a VIP, the block is not relaxed after INBOUND_DROP_PERIOD. A
// VIP's block is relaxed only to let this host reach the new owner, which never requires sending
// from that owner's MAC address.
INLINE enum verdict check_virtual_mac(const struct frame *f)
{
	struct addr_key key;

	if (!read_virtual_mac(f, &key))
		return VERDICT_PASS;
	if (is_vrrp(f))
		return VERDICT_PASS; // check_vrrp decides, by the addresses that the advertisement lists

	u64 *deadline = bpf_map_lookup_elem(&deadlines, &key);
	if (!deadline || bpf_ktime_get_boot_ns() < *deadline)
		return VERDICT_PASS;

	return is_bridged(f) ? VERDICT_PASS : drop(&key);
}
