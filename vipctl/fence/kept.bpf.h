// SPDX-License-Identifier: Apache-2.0
// This file is the part of fence.bpf.c that relays connections: after a planned move, open TCP
// connections can stay with the previous owner of a VIP.
//
//   - The previous owner sends its packets from the VIP only to the current owner, as "parcels". A
//     parcel is a frame with the EtherType ETH_PARCEL, so no host treats it as IP, wherever a
//     switch delivers it.
//   - The owner turns parcels back into IP packets and sends them on, but only before its own
//     deadline. All traffic from the VIP that the LAN sees thus comes from the owner.
//   - The owner forwards incoming packets of these connections to the previous owner. It recognizes
//     such a connection when its own kernel tries to reset it.
//
// The previous owner sends a keepalive once per second: it announces the VIP, and the announcement
// also leaves as a parcel. When the keepalives stop, the owner lets its own kernel handle the
// packets.

// This host's role in relaying the connections of one VIP.
struct part {
	// When relaying of the previous owner's connections ends, on both the old and the new owner.
	u64 until;
	u32 dev;    // index of the VIP's interface
	u8 mac[6];  // the other host's MAC address; zero until learned
	u16 behind; // nonzero if this host is the previous owner
	// The VIP's owner ignores connections in the map "flows" whose timestamp is before this time.
	// The unit is about a quarter of a second; see MOMENT.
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

// A TCP connection, from the point of view of the VIP's owner.
struct flow {
	struct addr peer, vip;
	u16 port, service;
};

#define OURS 1   // the connection belongs to this host, the VIP's current owner
#define THEIRS 2 // the connection belongs to the previous owner

// MOMENT converts CLOCK_BOOTTIME, which keeps running during suspend, to units of about a quarter
// of a second. NOTE packs such a time into 32 bits together with the host that a connection belongs
// to (OURS or THEIRS).
#define MOMENT(now) ((u32)((now) >> 28 & 0x3fffffff))
#define NOTE(whose, now) (MOMENT(now) << 2 | (whose))

// Maps a connection to a NOTE: whether it belongs to this host or to the VIP's previous owner, and
// when this host learned that. Evicted entries are learned again.
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct flow);
	__type(value, u32);
} flows SEC(".maps");

// The keepalive timeout in nanoseconds. After it, the owner treats the previous owner's connections
// as lost.
#define GREETED 4000000000ULL

// part_of returns this host's state for relaying the connections of the VIP a. It returns 0 on any
// interface but the VIP's own, because the same frame also passes through lower and upper
// interfaces.
INLINE struct part *part_of(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = map_lookup(&parts, a);

	return p && p->dev == skb->ifindex && !skb->vlan_present ? p : 0;
}

// meet runs on the previous owner. It records the source MAC address of a frame in which the new
// owner claims the VIP.
INLINE void meet(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);

	if (p && p->behind)
		load_bytes(skb, 6, p->mac, 6);
}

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

struct tcp {
	u16 from, to;
	u32 seq, ack;
	u8 length, flags;
};

#define TCP_SYN 2
#define TCP_RST 4
#define TCP_ACK 16

// ends reads the addresses of an IP packet into f and its protocol into next. It returns the offset
// of the next header, or 0 on failure. from_vip is set if the VIP is the source.
INLINE u32 ends(struct __sk_buff *skb, u16 proto, u32 off, int from_vip, struct flow *f, u8 *next)
{
	if (proto == ETH_IPV4) {
		struct ipv4 h;

		if (load_bytes(skb, off, &h, sizeof(h)))
			return 0;
		f->peer.w[2] = f->vip.w[2] = 0xffff0000;
		f->peer.w[3] = from_vip ? h.to : h.from;
		f->vip.w[3] = from_vip ? h.from : h.to;
		*next = h.next;
		return off + (h.length & 15) * 4;
	} else {
		struct ipv6 h;

		if (load_bytes(skb, off, &h, sizeof(h)))
			return 0;
		f->peer = from_vip ? h.to : h.from;
		f->vip = from_vip ? h.from : h.to;
		*next = h.next;
		return off + sizeof(h);
	}
}

#define NO_TCP -1
#define UNREAD -2

// connection reads the addresses and ports of a packet into f. It returns the TCP flags, NO_TCP for
// ICMPv6, or UNREAD for anything else.
INLINE int connection(struct __sk_buff *skb, u16 proto, u32 off, int from_vip, struct flow *f)
{
	struct tcp t;
	u8 next = 0;
	u32 l4 = ends(skb, proto, off, from_vip, f, &next);

	if (next == PROTO_ICMPV6)
		return NO_TCP;
	if (!l4 || next != PROTO_TCP || load_bytes(skb, l4, &t, 14))
		return UNREAD;
	f->port = from_vip ? t.to : t.from;
	f->service = from_vip ? t.from : t.to;
	return t.flags;
}

INLINE int same(const u16 *a, const u16 *b) { return a[0] == b[0] && a[1] == b[1] && a[2] == b[2]; }

// whose returns OURS if a connection was opened to this host, THEIRS if it belongs to the VIP's
// previous owner, or 0 if that is unknown. It ignores records from before the current period of
// relaying for that owner began, because clients reuse their ports.
INLINE u32 whose(const struct part *p, const struct flow *f)
{
	u32 *note = map_lookup(&flows, f);

	return note && p && (*note >> 2) >= p->since ? *note & 3 : 0;
}

INLINE int heard_of(const struct part *p) { return *(u32 *)p->mac | *(u16 *)(p->mac + 4); }

// wrap runs on the previous owner. It turns the frame into a parcel: it sets the EtherType to
// ETH_PARCEL and the destination to the current owner's MAC address, which must be known. It
// returns nonzero on success.
INLINE int wrap(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);
	u16 type = ETH_PARCEL;

	if (!p || !p->behind || !heard_of(p) || ktime_get_boot_ns() >= p->until)
		return 0;
	return !store_bytes(skb, 0, p->mac, 6, 0) && !store_bytes(skb, 12, &type, 2, 0);
}

// parcel runs on the previous owner and redirects an IP packet sent from the VIP to the current
// owner; see wrap(). SYN packets are excluded, so new connections get no reply from this host and
// go to the owner.
INLINE int parcel(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off)
{
	struct flow f = {};
	int flags = connection(skb, proto, off, 1, &f);

	return off == 14 && flags != UNREAD && (flags == NO_TCP || !(flags & TCP_SYN)) && wrap(skb, a);
}

// unpack runs on a VIP's current owner. It turns a frame that the previous owner has encapsulated
// (EtherType ETH_PARCEL) back into an IP packet, and reinjects it on ingress, where relay()
// forwards it.
INLINE int unpack(struct __sk_buff *skb, u32 off)
{
	u64 *deadline, now = ktime_get_boot_ns();
	struct flow f = {};
	struct part *p;
	u32 theirs = NOTE(THEIRS, now), of;
	u16 proto;
	u8 version, mac[6];
	int flags = NO_TCP;

	if (off != 14 || load_bytes(skb, off, &version, 1))
		return PASS;
	proto = version >> 4 == 4 ? ETH_IPV4 : ETH_IPV6;
	if (version >> 4) {
		flags = connection(skb, proto, off, 1, &f);
	} else { // ARP
		f.vip.w[2] = 0xffff0000;
		load_bytes(skb, off + 14, &f.vip.w[3], 4);
	}
	deadline = map_lookup(&deadlines, &f.vip);
	p = part_of(skb, &f.vip);
	if (!deadline || now >= *deadline || !(*deadline & SHARED) || !p || p->behind || load_bytes(skb, 6, mac, 6))
		return PASS;
	__builtin_memcpy(p->mac, mac, 6);
	if (flags == NO_TCP) { // a keepalive
		p->until = now + GREETED;
		return DROP;
	}
	of = whose(p, &f);
	if (now >= p->until || flags < 0 || of == OURS)
		return DROP;
	// A RST without other flags means that the previous owner does not know the connection. If no
	// packet of that connection has been relayed, the RST answers a late packet that reached the
	// previous owner directly. Drop it, because the connection could belong to this host, from an
	// earlier time when it held the VIP.
	if (!of && flags == TCP_RST)
		return DROP;
	if (!of)
		map_update(&flows, &f, &theirs, 0);
	if (load_bytes(skb, 0, mac, 6) || store_bytes(skb, 6, mac, 6, 0) || store_bytes(skb, 12, &proto, 2, 0))
		return DROP;
	return redirect(skb->ifindex, BPF_F_INGRESS);
}

// RELAYED is the skb->hash value with which relay() marks the packets that it sends out on behalf
// of a VIP's previous owner. It must differ from stamp(), which marks ordinary forwarded traffic
// and lets it pass even without a lease. Otherwise a packet that waits for neighbor resolution
// could still leave after another host has taken over the VIP.
//
// The previous owner's packets reach relay() from unpack(), and are recognized by having this
// host's MAC address as both source and destination.
#define RELAYED(a) (stamp(a) ^ 1)

INLINE int relay(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);
	u16 mac[6]; // destination and source

	if (!p || ktime_get_boot_ns() >= p->until || load_bytes(skb, 0, mac, 12) || !same(mac, mac + 3))
		return 0;
	set_hash(skb, RELAYED(a));
	return relays ? redirect_neigh(skb->ifindex, 0, 0, 0) : DROP;
}

// disowns runs on the owner. It reports whether an outgoing packet is the kernel's RST for a
// connection that it does not know, and if so records that connection as the previous owner's. The
// client then retransmits, and pass_on() forwards the packet. The kernel is the authority on which
// connections are local, because it knows both its sockets and what it NATs for containers and
// proxies.
INLINE int disowns(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off)
{
	u64 now = ktime_get_boot_ns();
	u32 theirs = NOTE(THEIRS, now);
	struct flow f = {};
	struct part *p;

	if (connection(skb, proto, off, 1, &f) != TCP_RST || (skb->hash & 0xffffff) == RELAYED(a))
		return 0;
	p = part_of(skb, a);
	if (!p || p->behind || now >= p->until || whose(p, &f) == OURS)
		return 0;
	map_update(&flows, &f, &theirs, 0);
	return 1;
}

// pass_on runs on the owner. It forwards packets of the previous owner's connections to that host
// before connection tracking sees them. This includes ICMP errors about such connections, such as
// "packet too big".
INLINE int pass_on(struct __sk_buff *skb, u16 proto, u32 off)
{
	struct flow f = {};
	struct tcp t = {};
	struct part *p;
	u32 *note, ours, l4;
	u64 now;
	u8 next = 0, type = 0;
	u16 mac[6]; // destination and source
	int error;

	l4 = ends(skb, proto, off, 0, &f, &next);
	error = next == PROTO_ICMP || next == PROTO_ICMPV6;
	if (error) {
		if (load_bytes(skb, l4, &type, 1) || (next == PROTO_ICMP ? type != 3 && type != 11 && type != 12 : type > 4))
			return 0;
		l4 = ends(skb, proto, l4 + 8, 1, &f, &next);
	}
	if (!l4 || next != PROTO_TCP || load_bytes(skb, l4, &t, error ? 4 : 14))
		return 0;
	f.port = error ? t.to : t.from;
	f.service = error ? t.from : t.to;
	if (!error && (t.flags & (TCP_SYN | TCP_ACK)) == TCP_SYN) {
		p = part_of(skb, &f.vip);
		now = ktime_get_boot_ns();
		ours = NOTE(OURS, now);
		if (p && now < p->until)
			map_update(&flows, &f, &ours, 0);
		return 0;
	}
	// Look up the flow first, because almost no packet belongs to a connection that remains on a
	// VIP's previous owner.
	note = map_lookup(&flows, &f);
	if (!note || (*note & 3) == OURS)
		return 0;
	p = part_of(skb, &f.vip);
	if (!p || p->behind || (*note >> 2) < p->since || ktime_get_boot_ns() >= p->until || load_bytes(skb, 0, mac, 12))
		return 0;
	if (same(mac + 3, (u16 *)p->mac))
		return 0; // the VIP's previous owner routed the packet back, so do not send it there again
	if (!heard_of(p) || store_bytes(skb, 6, mac, 6, 0) || store_bytes(skb, 0, p->mac, 6, 0))
		return DROP;
	return redirect(skb->ifindex, 0);
}
