// SPDX-License-Identifier: Apache-2.0
// This file defines the maps of the fence, and the packet marks that the fence shares with the
// connection relay.
//
// A daemon adopts the maps that an earlier or later release left in the kernel. The type, size and
// flags of each map, and the meaning of every stored value, must therefore never change. Package
// fence has Go types and constants of the same names; TestGoMatchesC compares them.

#pragma once

#include "frame.bpf.h"

// Settings that user space writes before it loads the programs.
const volatile bool uses_tcx;  // the programs are attached with tcx, not clsact
const volatile bool can_relay; // the kernel has bpf_redirect_neigh

// deadlines maps a VIP to the end of its lease, in nanoseconds of CLOCK_BOOTTIME. Zero means that
// user space has closed the fence. Only user space writes this map.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__type(key, struct addr_key);
	__type(value, u64);
} deadlines SEC(".maps");

// RELAY_BIT is set in a deadline if the VIP's previous owner may still have open connections.
// Storing the flag there spares all other VIPs a second lookup.
#define RELAY_BIT 1

// INBOUND_DROP_PERIOD is how long after its deadline packets to a VIP are still dropped, in
// nanoseconds. A killed daemon leaves its VIPs on the host until their 10-second lifetime expires,
// and packets to them would be delivered locally instead of to the new owner. After this period the
// host forwards such packets to the new owner, but still may not send from the VIP.
#define INBOUND_DROP_PERIOD 15000000000ULL

// permanent holds the VIPs that were added without a lifetime. A killed daemon leaves them on the
// host indefinitely, so INBOUND_DROP_PERIOD never ends for them. The values are unused. Only user
// space writes this map.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr_key);
	__type(value, u8);
} permanent SEC(".maps");

// blocklist holds the cluster's VIPs, from which this host must not send without a lease. The low
// 24 bits of a value are the index of the interface on which the VIP's owner was last seen, and the
// program updates them. Only user space writes the top byte.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 65536);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr_key);
	__type(value, u32);
} blocklist SEC(".maps");

#define OWNER_IFINDEX_MASK 0xffffff
#define OWNER_UNKNOWN 1           // the owner has not been seen; 1 is lo, which is never recorded
#define REAL_SERVER_BIT 0x1000000 // this host is a backend of a load balancer that holds the VIP

struct uplink_entry {
	struct mac mac;
	u8 flags; // PROXY_FLAG and PVLAN_FLAG
	u8 pad;
};

#define PROXY_FLAG 1 // proxies ARP and Neighbor Discovery for hosts behind other interfaces
#define PVLAN_FLAG 2 // also proxies for isolated hosts on this interface (private VLAN, RFC 3069)

// uplinks holds the interfaces that are known to lead to other hosts, by index. An interface that
// is missing here is an uplink too, unless internal_links has it.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, u32);
	__type(value, struct uplink_entry);
} uplinks SEC(".maps");

// internal_links holds the interfaces that are known to lead only to this host's own containers and
// virtual machines, by index. A value is PROXY_FLAG or 0. An entry in uplinks takes precedence.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, u32);
	__type(value, u8);
} internal_links SEC(".maps");

struct link_key {
	u32 ifindex;
	u32 vlan; // 0 for untagged frames
};

// Both times are in nanoseconds of CLOCK_BOOTTIME.
struct link_entry {
	u64 added_at; // when user space wrote the entry; 0 if the link leads to no other host
	u64 hello_at; // when the last hello arrived
};

// other_links holds the interfaces and VLANs that, as far as user space knows, are not connected to
// any LAN of the cluster. A link-local address on them is not the cluster's VIP. User space can be
// wrong, because two interfaces can be on the same LAN without the host knowing. Nodes broadcast a
// hello on each LAN of the cluster once per second, so an entry takes effect only after
// HELLO_TIMEOUT nanoseconds without one.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 16384);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct link_key);
	__type(value, struct link_entry);
} other_links SEC(".maps");

#define HELLO_TIMEOUT 10000000000ULL

// drops counts the dropped frames of each address since the map was created. It is an LRU map, so
// that addresses no longer in use are evicted automatically.
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 4096);
	__type(key, struct addr_key);
	__type(value, u64);
} drops SEC(".maps");

// A mark passes information about a packet from the ingress program to a later program. It is
// stored in the low 24 bits of skb->hash, which the kernel preserves, and depends on an address, so
// that it is void if NAT changes that address.
enum mark {
	// The packet arrived with this source address. The mark lets the egress program tell a packet
	// that this host only forwards for the real owner from one that it has NATed.
	MARK_ARRIVED = 0,
	// The owner sends the packet on behalf of the previous owner. It must not count as arrived:
	// otherwise a packet that waits for neighbor resolution could still leave after another host
	// has taken over the VIP.
	MARK_RELAYED = 1,
	// A lower interface has already sent a copy of the packet to the previous owner. A second copy
	// would do harm, because connection tracking takes a repeated FIN for the end of a connection.
	MARK_COPIED = 2,
};

#define MARK_MASK 0xffffff

// mark_value returns the 24 bits that stand for a mark and an address.
INLINE u32 mark_value(enum mark mark, const struct addr_key *addr)
{
	u32 h = addr->word[0] * 0x9e3779b1;

	h = ((h ^ h >> 15) + addr->word[1]) * 0x85ebca77;
	h = ((h ^ h >> 13) + addr->word[2]) * 0xc2b2ae3d;
	h = ((h ^ h >> 16) + addr->word[3]) * 0x27d4eb2f;
	return ((h ^ h >> 15) & MARK_MASK) ^ mark;
}

INLINE bool has_mark(const struct frame *f, enum mark mark, const struct addr_key *addr)
{
	return (f->skb->hash & MARK_MASK) == mark_value(mark, addr);
}
