// SPDX-License-Identifier: Apache-2.0
// This file determines the state of an address, which selects the column of the decision table in
// fence.bpf.c, and counts the dropped frames of an address.

#pragma once

#include "maps.bpf.h"

enum addr_state {
	// Not a VIP of the cluster, or not on this link.
	ADDR_UNMANAGED,
	// The address has a deadline in the future.
	ADDR_LEASED,
	// Like ADDR_LEASED, but the previous owner may still have open connections, which the relay
	// forwards.
	ADDR_LEASED_RELAYING,
	// The deadline is zero, or passed at most INBOUND_DROP_PERIOD ago, or passed for a permanent
	// VIP. The address may still be configured on this host.
	ADDR_EXPIRED,
	// Either the deadline passed longer ago, or there is none and the address is on the blocklist.
	// Another node may own it, and this host may be a client of that node or route for it.
	ADDR_BLOCKLISTED,
	// Like ADDR_BLOCKLISTED, but this host is a backend of a load balancer and replies from the
	// address on purpose.
	ADDR_REAL_SERVER,
};

INLINE struct link_entry *lookup_other_link(const struct frame *f)
{
	struct link_key key = {.ifindex = f->skb->ifindex};

	if (f->skb->vlan_present)
		key.vlan = f->skb->vlan_tci & 0xfff;
	return bpf_map_lookup_elem(&other_links, &key);
}

INLINE bool is_link_local(const struct addr_key *addr)
{
	return (addr->word[0] & NET16(0xffc0)) == NET16(0xfe80);
}

// is_scoped_to_other_link reports whether addr is an IPv6 link-local address and the frame is on a
// link other than the cluster's. The same value is then a different address (RFC 4291, section
// 2.5.6).
INLINE bool is_scoped_to_other_link(const struct frame *f, const struct addr_key *addr)
{
	if (!is_link_local(addr))
		return false;

	struct link_entry *link = lookup_other_link(f);
	if (!link)
		return false;

	u64 now = bpf_ktime_get_boot_ns();
	return now > link->added_at + HELLO_TIMEOUT && now > link->hello_at + HELLO_TIMEOUT;
}

// record_hello records the arrival of a hello, which shows that a link in other_links is connected
// to a LAN of the cluster after all.
INLINE void record_hello(const struct frame *f)
{
	const u16 hello_magic = NET16(0x7148); // "qH"
	struct link_entry *link = lookup_other_link(f);
	u16 magic;

	if (!link || !read_bytes(f, f->network_off, &magic, sizeof(magic)))
		return;
	if (magic == hello_magic)
		link->hello_at = bpf_ktime_get_boot_ns();
}

// state_of_deadline returns the state of addr, which has the given entry in the map deadlines.
INLINE enum addr_state state_of_deadline(const struct addr_key *addr, const u64 *entry)
{
	u64 now = bpf_ktime_get_boot_ns();
	u64 deadline = *entry;

	if (now < deadline)
		return deadline & RELAY_BIT ? ADDR_LEASED_RELAYING : ADDR_LEASED;
	if (deadline == 0 || now - deadline <= INBOUND_DROP_PERIOD)
		return ADDR_EXPIRED;
	return bpf_map_lookup_elem(&permanent, addr) ? ADDR_EXPIRED : ADDR_BLOCKLISTED;
}

INLINE enum addr_state state_of_addr(const struct frame *f, const struct addr_key *addr)
{
	u64 *deadline = bpf_map_lookup_elem(&deadlines, addr);

	if (is_scoped_to_other_link(f, addr))
		return ADDR_UNMANAGED;
	if (deadline)
		return state_of_deadline(addr, deadline);

	// User space adds an address to the blocklist before it deletes the deadline, so this order of
	// lookups cannot miss both entries.
	u32 *listed = bpf_map_lookup_elem(&blocklist, addr);
	if (!listed)
		return ADDR_UNMANAGED;
	return *listed & REAL_SERVER_BIT ? ADDR_REAL_SERVER : ADDR_BLOCKLISTED;
}

// count_drop counts a dropped frame of addr. Two CPUs that count at once can lose one frame, because
// the JIT compiler of 32-bit ARM has no atomic addition.
INLINE void count_drop(const struct addr_key *addr)
{
	u64 *count = bpf_map_lookup_elem(&drops, addr);
	u64 one = 1;

	if (!count) {
		if (bpf_map_update_elem(&drops, addr, &one, BPF_NOEXIST) == 0)
			return;
		// Another CPU inserted the entry first.
		count = bpf_map_lookup_elem(&drops, addr);
	}
	if (count)
		*count += 1;
}

INLINE enum verdict drop(const struct addr_key *addr)
{
	count_drop(addr);
	return VERDICT_DROP;
}
