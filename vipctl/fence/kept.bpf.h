// SPDX-License-Identifier: Apache-2.0
//
// Open connections stay with the last owner of an address after a planned move. It is a part of fence.bpf.c.
//
//   - The last owner speaks as the address to the owner alone, in parcels: frames of a type that no host takes for IP,
//     wherever a switch delivers them.
//   - The owner makes packets of these and sends them on, within its own deadline. So all that the LAN hears as the
//     address comes from its owner.
//   - The owner passes to the last owner what belongs to these connections. Which those are its own kernel says: it
//     would reset them.
//
// The last owner greets the owner once a second: it announces the address, and that leaves as a parcel too. When it is
// silent, the owner lets its own kernel answer.

// How this host takes part while the last owner of an address keeps its open connections.
struct part {
	u64 until;  // the owner passes nothing on after that, and the last owner sends nothing
	u32 dev;    // where the address belongs
	u8 mac[6];  // of the other one; zeros until it was heard
	u16 behind; // this host is the last owner
	u32 since;  // the moment from which on the owner counts what it learns about connections
};

// Address -> part. User space writes it, and the program fills in whom it hears.
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, 4096);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct addr);
	__type(value, struct part);
} parts SEC(".maps");

// A TCP connection, as the owner of the address sees it.
struct flow {
	struct addr peer, vip;
	u16 port, service;
};

#define OURS 1   // it began at this host
#define THEIRS 2 // the last owner has it

// A moment is a quarter of a second, by the clock that goes on while the host sleeps.
#define MOMENT(now) ((u32)((now) >> 28 & 0x3fffffff))
#define NOTE(whose, now) (MOMENT(now) << 2 | (whose))

// What the owner has learned about connections, and when. What was forgotten is learned again.
struct {
	__uint(type, BPF_MAP_TYPE_LRU_HASH);
	__uint(max_entries, 16384);
	__type(key, struct flow);
	__type(value, u32);
} flows SEC(".maps");

// Without a greeting of the last owner for so long, the owner counts its connections as lost.
#define GREETED 4000000000ULL

// Only on the device of the address itself: frames pass those below and above it too.
INLINE struct part *part_of(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = map_lookup(&parts, a);

	return p && p->dev == skb->ifindex && !skb->vlan_present ? p : 0;
}

// The last owner notes the hardware address by which the owner says that it has the address.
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

// Reads between whom an IP packet goes, and returns where the next header begins, or 0. from_vip: the address sent it.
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

// Reads the connection to which a packet belongs, and returns its TCP flags.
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

// Whose connection this is, or 0 if nobody knows. A client uses its ports again, so what was learned under an earlier owner means nothing.
INLINE u32 whose(const struct part *p, const struct flow *f)
{
	u32 *note = map_lookup(&flows, f);

	return note && p && (*note >> 2) >= p->since ? *note & 3 : 0;
}

INLINE int heard_of(const struct part *p) { return *(u32 *)p->mac | *(u16 *)(p->mac + 4); }

// Of the last owner: makes a parcel for the owner, if that was heard.
INLINE int wrap(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);
	u16 type = ETH_PARCEL;

	if (!p || !p->behind || !heard_of(p) || ktime_get_boot_ns() >= p->until)
		return 0;
	return !store_bytes(skb, 0, p->mac, 6, 0) && !store_bytes(skb, 12, &type, 2, 0);
}

// For what it says as the address. A new connection gets no answer here, and begins at the owner.
INLINE int parcel(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off)
{
	struct flow f = {};
	int flags = connection(skb, proto, off, 1, &f);

	return off == 14 && flags != UNREAD && (flags == NO_TCP || !(flags & TCP_SYN)) && wrap(skb, a);
}

// Of the owner: makes a packet of a parcel, and has it come in again. The kernel sends it on from there, see relay().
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
	if (flags == NO_TCP) { // a greeting
		p->until = now + GREETED;
		return DROP;
	}
	of = whose(p, &f);
	if (now >= p->until || flags < 0 || of == OURS)
		return DROP;
	// A bare reset says that the last owner does not know the connection. If nothing of it was passed on, a late packet went
	// there directly, and the connection may be this host's: it had the address before.
	if (!of && flags == TCP_RST)
		return DROP;
	if (!of)
		map_update(&flows, &f, &theirs, 0);
	if (load_bytes(skb, 0, mac, 6) || store_bytes(skb, 6, mac, 6, 0) || store_bytes(skb, 12, &proto, 2, 0))
		return DROP;
	return redirect(skb->ifindex, BPF_F_INGRESS);
}

// What unpack() has made comes from this host's hardware address, and goes to it. It leaves with a stamp of its own. With
// that of a frame in transit it could still leave when another host has the address, since it may wait for its neighbour.
#define RELAYED(a) (stamp(a) ^ 1)

INLINE int relay(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);
	u16 mac[6]; // to and from

	if (!p || ktime_get_boot_ns() >= p->until || load_bytes(skb, 0, mac, 12) || !same(mac, mac + 3))
		return 0;
	set_hash(skb, RELAYED(a));
	return relays ? redirect_neigh(skb->ifindex, 0, 0, 0) : DROP;
}

// Of the owner: is this the kernel's reset for a packet of a connection that it does not know? Then the last owner has
// that. The packet comes again, and pass_on() has the last owner answer. The kernel knows best what is its own: sockets,
// and whatever it translates for containers and proxies.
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

// Of the owner: sends what belongs to a connection of the last owner there, before connection tracking sees it. So does
// what routers report about such a connection, as "packet too big".
INLINE int pass_on(struct __sk_buff *skb, u16 proto, u32 off)
{
	struct flow f = {};
	struct tcp t = {};
	struct part *p;
	u32 *note, ours, l4;
	u64 now;
	u8 next = 0, type = 0;
	u16 mac[6]; // to and from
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
	note = map_lookup(&flows, &f); // before anything else, because nearly all frames belong to no such connection
	if (!note || (*note & 3) == OURS)
		return 0;
	p = part_of(skb, &f.vip);
	if (!p || p->behind || (*note >> 2) < p->since || ktime_get_boot_ns() >= p->until || load_bytes(skb, 0, mac, 12))
		return 0;
	if (same(mac + 3, (u16 *)p->mac))
		return 0; // the last owner has routed it back
	if (!heard_of(p) || store_bytes(skb, 6, mac, 6, 0) || store_bytes(skb, 0, p->mac, 6, 0))
		return DROP;
	return redirect(skb->ifindex, 0);
}
