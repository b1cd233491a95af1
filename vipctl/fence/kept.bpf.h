// SPDX-License-Identifier: Apache-2.0
// This file is the part of fence.bpf.c that relays connections: after a move, open TCP connections
// can stay with the previous owner of a VIP.
//
// The previous owner sends only to the MAC address of the current owner, and never a frame that
// another host could take for a packet from the VIP. It uses one of two encapsulations:
//
//   - A "parcel" is the original frame with the EtherType ETH_PARCEL. Every version understands
//     parcels, but NICs and hypervisors cannot segment or checksum them.
//   - An "aliased" packet has the VIP's alias as its source: a reserved address with the same
//     Internet checksum as the VIP (see package vipalias). It remains an ordinary TCP packet, so
//     all offloads work. The previous owner uses it while the owner acknowledges its probes.
//
// The owner restores the packets and sends them on, but only before its own deadline. All traffic
// from the VIP that the LAN sees thus comes from the owner.
//
// The owner does not know in advance which host has a connection. It delivers a client's packet to
// both until one of them responds, and withholds the reset with which the other one responds. This
// works even if a firewall silently drops the copy for the wrong host.
//
// The previous owner sends a keepalive and a probe once per second; see parcel.go. When the
// keepalives stop, the owner lets its own kernel handle all packets.

// This host's role in relaying the connections of one VIP.
struct part {
	// When relaying of the previous owner's connections ends, on both the old and the new owner.
	u64 until;
	u32 dev;    // index of the VIP's interface
	u16 mac[3]; // the other host's MAC address; zero until learned
	u16 behind; // nonzero if this host is the previous owner
	// Notes from before this time are ignored, because clients reuse their ports. See MOMENT.
	u32 since;
};

// Maps a VIP to this host's role in relaying connections between the VIP's new and previous owners.
// User space creates the entries. The BPF program fills in the other host's MAC address and, on the
// new owner, extends the expiry on each keepalive from the previous one.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr);
	__type(value, struct part);
} parts SEC(".maps");

struct alias {
	struct addr other; // the alias if the key is a VIP, and the VIP if the key is an alias
	u64 acked_until;   // on the previous owner: when the last acknowledged probe expires
	u16 acked_by[3];   // the MAC address of the owner that acknowledged it
	u16 pad;
};

// Maps a VIP to its alias on the previous owner, and an alias to its VIP on the current owner. User
// space creates the entries.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 8192);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr);
	__type(value, struct alias);
} aliases SEC(".maps");

// A TCP connection of a VIP.
struct flow {
	struct addr peer, vip;
	u16 port, service;
};

// What this host has observed about a connection.
struct note {
	u32 moment; // when the note was written
	u16 mac[3]; // the previous owner that sent packets of the connection, or zero
	u16 state;
};

// The bits of a note's state. If HERE and THERE are both set, each host has a connection with these
// ports, of which one is stale. Both then get the client's packets.
#define OPENED 1 // this host has seen the connection's SYN since the move
#define HERE 2   // this host, the current owner, has the connection
#define THERE 4  // the previous owner has the connection, or at least this host does not
#define REFUSED 8 // with OPENED: the SYN arrived while this host was the previous owner

// MOMENT converts CLOCK_BOOTTIME to units of about a quarter of a second.
#define MOMENT(now) ((u32)((now) >> 28 & 0x3fffffff))

// Evicted notes are learned again.
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct flow);
	__type(value, struct note);
} notes SEC(".maps");

// How long a keepalive or an acknowledged probe is valid, in nanoseconds.
#define GREETED 4000000000ULL

// The payload of the parcel with which the owner acknowledges a probe.
struct probe_ack {
	u32 kind; // PROBE_ACK; the first four bits differ from those of IPv4, IPv6 and ARP
	struct addr vip;
};

#define PROBE_ACK 0xf0

// RELAYED is the skb->hash value that marks the packets that the owner sends on behalf of the
// previous owner. It must differ from stamp(), which marks ordinary forwarded traffic and lets it
// pass even without a lease. Otherwise a packet that waits for neighbor resolution could still
// leave after another host has taken over the VIP.
#define RELAYED(a) (stamp(a) ^ 1)

// COPIED is the skb->hash value that marks a packet of which a lower interface has already sent a
// copy to the previous owner. Connection tracking takes a repeated FIN for the end of a connection.
#define COPIED(a) (stamp(a) ^ 2)

// The addresses at the start of an Ethernet header.
struct macs {
	u16 to[3], from[3];
};

struct ipv4 {
	u8 length, tos;
	u16 total, id, fragment;
	u8 ttl, next;
	u16 sum;
	u32 from, to;
};

struct ipv6 {
	u32 label;
	u16 length;
	u8 next, hops;
	struct addr from, to;
};

// The start of an IPv6 extension header. Only the fragment header has the field fragment.
struct extension {
	u8 next, length;
	u16 fragment;
};

struct tcp {
	u16 from, to;
	u32 seq, ack;
	u8 length, flags;
};

#define TCP_SYN 2
#define TCP_RST 4
#define TCP_ACK 16

#define PROTO_HOPOPTS 0
#define PROTO_ROUTING 43
#define PROTO_DSTOPTS 60

// The maximum number of IPv6 extension headers that are skipped. RFC 8200, section 4.1, allows five
// outside IPsec.
#define MAX_EXTENSIONS 5

INLINE int same_mac(const u16 *a, const u16 *b) { return !((a[0] ^ b[0]) | (a[1] ^ b[1]) | (a[2] ^ b[2])); }

INLINE int has_mac(const u16 *a) { return a[0] | a[1] | a[2]; }

INLINE void copy_mac(u16 *to, const u16 *from) { to[0] = from[0], to[1] = from[1], to[2] = from[2]; }

INLINE int same_addr(const struct addr *a, const struct addr *b)
{
	return !((a->w[0] ^ b->w[0]) | (a->w[1] ^ b->w[1]) | (a->w[2] ^ b->w[2]) | (a->w[3] ^ b->w[3]));
}

INLINE int is_extension(u8 next)
{
	return next == PROTO_HOPOPTS || next == PROTO_ROUTING || next == PROTO_FRAGMENT || next == PROTO_DSTOPTS;
}

// The results of read_ip() and read_flow() for packets without TCP flags.
#define UNREAD -1         // another protocol, or a truncated packet
#define LATER_FRAGMENT -2 // a fragment, other than the first, of what may be a TCP segment
#define NEIGHBOR -3       // ARP or ICMPv6, which the previous owner uses as keepalives

// read_ip reads the addresses of an IP packet into f and its transport protocol into next. It
// returns the offset of the transport header, UNREAD or LATER_FRAGMENT. from_vip is set if the VIP
// is the source.
INLINE int read_ip(struct __sk_buff *skb, u16 proto, u32 off, int from_vip, struct flow *f, u8 *next)
{
	struct extension e;
	int i;

	if (proto == ETH_IPV4) {
		struct ipv4 h;

		if (load_bytes(skb, off, &h, sizeof(h)))
			return UNREAD;
		f->peer.w[2] = f->vip.w[2] = 0xffff0000;
		f->peer.w[3] = from_vip ? h.to : h.from;
		f->vip.w[3] = from_vip ? h.from : h.to;
		*next = h.next;
		if (h.fragment & NET16(0x1fff))
			return h.next == PROTO_TCP ? LATER_FRAGMENT : UNREAD;
		return off + (h.length & 15) * 4;
	}
	if (load_bytes(skb, off + 6, next, 1) || load_bytes(skb, off + 8, from_vip ? &f->vip : &f->peer, 16) ||
	    load_bytes(skb, off + 24, from_vip ? &f->peer : &f->vip, 16))
		return UNREAD;
	off += sizeof(struct ipv6);
#pragma unroll
	for (i = 0; i < MAX_EXTENSIONS; i++) {
		if (!is_extension(*next))
			break;
		if (load_bytes(skb, off, &e, sizeof(e)))
			return UNREAD;
		if (*next == PROTO_FRAGMENT && e.fragment & NET16(0xfff8))
			return e.next == PROTO_TCP || e.next == PROTO_DSTOPTS ? LATER_FRAGMENT : UNREAD;
		off += *next == PROTO_FRAGMENT ? 8 : (e.length + 1) * 8;
		*next = e.next;
	}
	return off;
}

// read_flow reads the addresses and ports of a packet from a VIP into f. It returns the TCP flags,
// or one of the negative values above.
INLINE int read_flow(struct __sk_buff *skb, u16 proto, u32 off, struct flow *f)
{
	struct tcp t;
	u8 next = 0;
	int l4 = read_ip(skb, proto, off, 1, f, &next);

	if (l4 < 0)
		return l4;
	if (next == PROTO_ICMPV6)
		return NEIGHBOR;
	if (next != PROTO_TCP || load_bytes(skb, l4, &t, 14))
		return UNREAD;
	f->port = t.to;
	f->service = t.from;
	return t.flags;
}

// read_client_flow is like read_flow for a packet to a VIP. It treats an ICMP error, such as
// "packet too big", as a segment without flags of the connection that the error refers to.
INLINE int read_client_flow(struct __sk_buff *skb, u16 proto, u32 off, struct flow *f)
{
	struct tcp t;
	u8 next = 0, type;
	int l4 = read_ip(skb, proto, off, 0, f, &next);

	if (l4 < 0)
		return l4;
	if (next == PROTO_TCP) {
		if (load_bytes(skb, l4, &t, 14))
			return UNREAD;
		f->port = t.from;
		f->service = t.to;
		return t.flags;
	}
	if (next != (proto == ETH_IPV4 ? PROTO_ICMP : PROTO_ICMPV6) || load_bytes(skb, l4, &type, 1))
		return UNREAD;
	if (proto == ETH_IPV4 ? type != 3 && type != 11 && type != 12 : type > 4)
		return UNREAD;
	l4 = read_ip(skb, proto, l4 + 8, 1, f, &next);
	if (l4 < 0 || next != PROTO_TCP || load_bytes(skb, l4, &t, 4))
		return UNREAD;
	f->port = t.to;
	f->service = t.from;
	return 0;
}

INLINE int is_syn(int flags) { return flags >= 0 && (flags & (TCP_SYN | TCP_ACK)) == TCP_SYN; }

INLINE int is_syn_ack(int flags) { return flags >= 0 && (flags & (TCP_SYN | TCP_ACK)) == (TCP_SYN | TCP_ACK); }

// write_source replaces the source address of an IP packet and returns 0 on success. A VIP and its
// alias have the same Internet checksum, so no checksum changes.
INLINE int write_source(struct __sk_buff *skb, u16 proto, u32 off, const struct addr *a)
{
	struct addr copy = *a; // old kernels want the argument on the stack

	if (proto == ETH_IPV4)
		return store_bytes(skb, off + 12, &copy.w[3], 4, 0);
	return store_bytes(skb, off + 8, &copy, 16, 0);
}

// part_of returns this host's state for relaying the connections of the VIP a. It returns 0 on any
// interface but the VIP's own, because the same frame also passes through lower and upper
// interfaces.
INLINE struct part *part_of(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = map_lookup(&parts, a);

	return p && p->dev == skb->ifindex && !skb->vlan_present ? p : 0;
}

// arriving_part is like part_of for an incoming frame, but also accepts the frame on a lower
// interface if it has the MAC address of the VIP's interface as its destination. On a bridge with
// br_netfilter, NAT and firewall rules run between the port and the bridge interface.
INLINE struct part *arriving_part(struct __sk_buff *skb, const struct addr *a, u32 off, const struct macs *m)
{
	struct part *p = map_lookup(&parts, a);
	struct outlet *o;
	u32 dev;

	if (!p || skb->vlan_present || off != 14)
		return 0;
	dev = p->dev;
	if (dev == skb->ifindex)
		return skb->pkt_type == PACKET_OTHERHOST ? 0 : p;
	o = map_lookup(&outlets, &dev);
	return o && same_mac(m->to, (u16 *)o->mac) ? p : 0;
}

INLINE struct note *note_of(const struct part *p, const struct flow *f)
{
	struct note *n = map_lookup(&notes, f);

	return n && n->moment >= p->since ? n : 0;
}

// write_note replaces the note of a connection. mac may be 0.
INLINE void write_note(const struct flow *f, u16 state, const u16 *mac)
{
	struct note n = {};

	n.moment = MOMENT(ktime_get_boot_ns());
	n.state = state;
	if (mac)
		copy_mac(n.mac, mac);
	map_update(&notes, f, &n, 0);
}

#include "kept_previous.bpf.h"
#include "kept_owner.bpf.h"
