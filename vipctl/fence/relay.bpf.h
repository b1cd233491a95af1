// SPDX-License-Identifier: Apache-2.0
// The connection relay lets open TCP connections stay with the previous owner of a VIP after a
// move. This file has the protocol and the maps; relay_owner.bpf.h and relay_previous.bpf.h have
// the two sides. The fence calls the functions whose names start with relay_, and the relay never
// calls the fence. The relay forwards only frames with an Ethernet header.
//
// The previous owner sends only to the MAC address of the current owner, and never a frame that
// another host could take for a packet from the VIP. It uses one of two encapsulations:
//
//   - A "parcel" is the original frame with the EtherType ETHER_TYPE_PARCEL. Every version
//     understands parcels, but NICs and hypervisors cannot segment or checksum them.
//   - An "aliased" packet has the VIP's alias as its source: a reserved address with the same
//     Internet checksum as the VIP (see protocol.RelayAlias). It remains an ordinary TCP packet, so
//     all offloads work. The previous owner uses it while the owner acknowledges its probes.
//
// The owner restores the packets and sends them on, but only before its own deadline. All traffic
// from the VIP that the LAN sees thus comes from the owner.
//
// The owner does not know in advance which host has a connection. It delivers a client's packet to
// both, and withholds the reset with which the wrong one responds. This works even if a firewall
// silently drops the copy for the wrong host. The copies end when the owner's own kernel has
// responded. A packet from the previous owner does not end them, because its socket may be stale.
//
// The previous owner sends a keepalive and a probe once per second; see parcel.go. When the
// keepalives stop, the owner lets its own kernel handle all packets. The owner relays for one
// previous owner at a time, and changes to another only if the first has fallen silent.
//
// As in maps.bpf.h, the maps and the values in them must never change.

#pragma once

#include "maps.bpf.h"
#include "segment.bpf.h"

// How long a keepalive or an acknowledged probe is valid, in nanoseconds.
#define KEEPALIVE_TIMEOUT 4000000000ULL

// How long an expired relay still records new connections, in nanoseconds. A late keepalive revives
// the relay, and a client may have reconnected from the same port by then. Ten minutes is how long a
// lost owner keeps its connections by default.
#define SYN_RECORD_PERIOD 600000000000ULL

// This host's role in relaying the connections of one VIP.
struct relay_entry {
	u64 until;             // when relaying ends on this host, in nanoseconds of CLOCK_BOOTTIME
	u32 ifindex;           // the VIP's interface
	struct mac peer_mac;   // the other host; zero until known
	u16 is_previous_owner; // 0 on the current owner
	// Flow entries from before this coarse_time are ignored, because clients reuse their ports.
	u32 since;
};

// relays maps a VIP to this host's role. User space creates the entries. The program fills in the
// other host's MAC address and, on the owner, extends the expiry with each keepalive.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr_key);
	__type(value, struct relay_entry);
} relays SEC(".maps");

struct alias_entry {
	struct addr_key translated; // the alias if the key is a VIP, and the VIP if the key is an alias
	u64 acked_until;            // on the previous owner: when the last acknowledged probe expires
	struct mac acked_by;        // the owner that acknowledged it
	u16 pad;
};

// aliases maps a VIP to its alias on the previous owner, and an alias to its VIP on the current
// owner. User space creates the entries.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 8192);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr_key);
	__type(value, struct alias_entry);
} aliases SEC(".maps");

// What this host has observed about a connection.
struct flow_entry {
	u32 written_at;          // a coarse_time
	struct mac previous_mac; // the previous owner that sent packets of the connection, or zero
	u16 flags;
};

// The flags of a flow_entry. If both FLOW_LOCAL and FLOW_REMOTE are set, each host has a connection
// with these ports, of which one is stale. Both hosts then get the client's packets.
#define FLOW_NEW 1     // this host has seen the connection's SYN since the move
#define FLOW_LOCAL 2   // this host, the current owner, has the connection
#define FLOW_REMOTE 4  // the previous owner has the connection, or at least this host does not
#define FLOW_REFUSED 8 // with FLOW_NEW: the SYN arrived while this host was the previous owner
// With FLOW_REMOTE: this host's kernel has yet to show whether it has the connection too.
#define FLOW_UNVERIFIED 16

// flows holds what is known about each connection. Evicted entries are learned again.
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct flow_key);
	__type(value, struct flow_entry);
} flows SEC(".maps");

// The payload of the parcel with which the owner acknowledges a probe.
struct probe_ack {
	u32 kind; // PROBE_ACK; the first four bits differ from those of IPv4, IPv6 and ARP
	struct addr_key vip;
};

#define PROBE_ACK 0xf0

// is_probe_ack reports whether a parcel holds a struct probe_ack.
INLINE bool is_probe_ack(const struct frame *f)
{
	u8 first_byte;

	if (f->network_off != ETH_HEADER_LEN || !read_bytes(f, f->network_off, &first_byte, 1))
		return false;
	return first_byte == PROBE_ACK;
}

// coarse_time converts nanoseconds of CLOCK_BOOTTIME to units of about a quarter of a second.
INLINE u32 coarse_time(u64 ns)
{
	return ns >> 28 & 0x3fffffff;
}

INLINE bool relay_has_entry(const struct addr_key *vip)
{
	return bpf_map_lookup_elem(&relays, vip) != NULL;
}

INLINE bool is_relay_expired(const struct relay_entry *relay)
{
	return bpf_ktime_get_boot_ns() >= relay->until;
}

// lookup_relay returns the VIP's entry in relays. It returns NULL on any interface but the VIP's
// own, because the same frame also passes through lower and upper interfaces.
INLINE struct relay_entry *lookup_relay(const struct frame *f, const struct addr_key *vip)
{
	struct relay_entry *relay = bpf_map_lookup_elem(&relays, vip);

	if (!relay || relay->ifindex != f->skb->ifindex || f->skb->vlan_present)
		return NULL;
	return relay;
}

// lookup_flow returns the connection's entry in flows, unless it predates the relay.
INLINE struct flow_entry *lookup_flow(const struct relay_entry *relay, const struct flow_key *flow)
{
	struct flow_entry *entry = bpf_map_lookup_elem(&flows, flow);

	if (!entry || entry->written_at < relay->since)
		return NULL;
	return entry;
}

// write_flow replaces the entry of a connection. previous_mac may be NULL.
INLINE void write_flow(const struct flow_key *flow, u16 flags, const struct mac *previous_mac)
{
	struct flow_entry entry = {.written_at = coarse_time(bpf_ktime_get_boot_ns()), .flags = flags};

	if (previous_mac)
		entry.previous_mac = *previous_mac;
	bpf_map_update_elem(&flows, flow, &entry, BPF_ANY);
}

// write_source replaces the source address of an IP packet, and reports whether it succeeded. A VIP
// and its alias have the same Internet checksum, so no checksum changes.
INLINE bool write_source(const struct frame *f, const struct addr_key *source)
{
	struct addr_key copy = *source; // old kernels want the argument on the stack

	if (f->ether_type == ETHER_TYPE_IPV4)
		return write_bytes(f, f->network_off + IPV4_SOURCE, &copy.word[3], IPV4_LEN);
	return write_bytes(f, f->network_off + IPV6_SOURCE, &copy, IPV6_LEN);
}

INLINE bool write_ether_type(const struct frame *f, u16 type)
{
	return write_bytes(f, ETH_TYPE, &type, sizeof(type));
}
