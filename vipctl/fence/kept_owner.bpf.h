// SPDX-License-Identifier: Apache-2.0
// This file is the part of the connection relay that runs on the current owner of a VIP. See
// kept.bpf.h for the protocol and the maps.

// is_shared reports whether this host holds a valid lease for the VIP a and relays for it.
INLINE int is_shared(const struct part *p, const struct addr *a)
{
	u64 *deadline = map_lookup(&deadlines, a);

	return !p->behind && deadline && *deadline & SHARED && ktime_get_boot_ns() < *deadline;
}

// admit reports whether to relay a packet of the previous owner to the client, and records that
// the sender has the connection.
INLINE int admit(struct part *p, const struct flow *f, int flags, const struct macs *m)
{
	struct note *n;
	u16 state;

	if (ktime_get_boot_ns() >= p->until)
		return 0;
	if (!has_mac(p->mac))
		copy_mac(p->mac, m->from);
	if (flags < 0)
		return flags == LATER_FRAGMENT;
	n = note_of(p, f);
	state = n ? n->state : 0;
	if (state & OPENED || (state & HERE && !(state & THERE) && flags & TCP_RST))
		return 0;
	// A RST without other flags means that the sender does not know the connection. It reaches the
	// client only if this host does not have the connection either.
	if (flags == TCP_RST) {
		if (n && state & HERE)
			n->state = HERE;
		return state == THERE;
	}
	if (!n || !(state & THERE) || !same_mac(n->mac, m->from))
		write_note(f, state | THERE, m->from);
	return 1;
}

// send_to_client routes a restored packet from the VIP a. The egress program then checks it against
// the lease deadline like any packet of this host.
INLINE int send_to_client(struct __sk_buff *skb, const struct part *p, const struct addr *a)
{
	set_hash(skb, RELAYED(a));
	return relays ? redirect_neigh(p->dev, 0, 0, 0) : DROP;
}

// unpack handles an incoming parcel. It restores an IP packet and reinjects it on ingress, so that
// the kernel parses its EtherType again. relay() then recognizes the packet by its MAC addresses,
// which are both this host's.
INLINE int unpack(struct __sk_buff *skb, u32 off)
{
	struct flow f = {};
	struct part *p;
	struct macs m;
	u16 proto;
	u8 first;
	int flags = NEIGHBOR;

	if (off != 14 || load_bytes(skb, off, &first, 1) || load_bytes(skb, 0, &m, sizeof(m)))
		return PASS;
	if (first == PROBE_ACK)
		return on_probe_ack(skb, off, &m);
	proto = first >> 4 == 4 ? ETH_IPV4 : ETH_IPV6;
	if (first >> 4) {
		flags = read_flow(skb, proto, off, &f);
	} else { // ARP
		f.vip.w[2] = 0xffff0000;
		load_bytes(skb, off + 14, &f.vip.w[3], 4);
	}
	p = part_of(skb, &f.vip);
	if (!p || !is_shared(p, &f.vip))
		return PASS;
	if (flags == NEIGHBOR) { // a keepalive
		copy_mac(p->mac, m.from);
		p->until = ktime_get_boot_ns() + GREETED;
		return DROP;
	}
	if (!admit(p, &f, flags, &m) || store_bytes(skb, 6, m.to, 6, 0) || store_bytes(skb, 12, &proto, 2, 0))
		return DROP;
	return redirect(skb->ifindex, BPF_F_INGRESS);
}

// relay sends a packet that unpack() has reinjected to the client. It returns 0 for other packets.
INLINE int relay(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);
	struct macs m;

	if (!p || ktime_get_boot_ns() >= p->until || load_bytes(skb, 0, &m, sizeof(m)) || !same_mac(m.to, m.from))
		return 0;
	return send_to_client(skb, p, a);
}

// acknowledge_probe returns a probe to its sender as a parcel.
INLINE int acknowledge_probe(struct __sk_buff *skb, const struct part *p, const struct addr *a, const struct macs *m)
{
	struct probe_ack ack = {PROBE_ACK, *a};
	u16 type = ETH_PARCEL;

	if (store_bytes(skb, 0, m->from, 6, 0) || store_bytes(skb, 6, m->to, 6, 0) || store_bytes(skb, 12, &type, 2, 0) ||
	    store_bytes(skb, 14, &ack, sizeof(ack), 0))
		return DROP;
	return redirect(p->dev, 0);
}

// unalias handles an incoming IP packet with the given source. If that is the alias of a VIP, it
// restores the packet and sends it to the client. Otherwise it returns 0.
INLINE int unalias(struct __sk_buff *skb, const struct addr *source, u16 proto, u32 off)
{
	struct flow f = {};
	struct alias *al;
	struct part *p;
	struct macs m;
	int flags;

	// Aliases are in 240.0.0.0/4 and 100::/64. This check spares all other packets a lookup.
	if (proto == ETH_IPV4 ? (source->w[3] & 0xf0) != 0xf0 : source->w[0] != 1)
		return 0;
	al = map_lookup(&aliases, source);
	if (!al || load_bytes(skb, 0, &m, sizeof(m)))
		return 0;
	flags = read_flow(skb, proto, off, &f);
	f.vip = al->other;
	p = arriving_part(skb, &f.vip, off, &m);
	if (!p)
		return 0;
	if (!is_shared(p, &f.vip))
		return DROP;
	if (same_addr(&f.peer, &f.vip)) // a probe
		return acknowledge_probe(skb, p, &f.vip, &m);
	if (!admit(p, &f, flags, &m) || write_source(skb, proto, off, &f.vip))
		return DROP;
	return send_to_client(skb, p, &f.vip);
}

// withholds checks a packet that this host sends from the VIP a, and learns from it whether this
// host has the connection. It reports whether the packet is a RST that must be dropped, because the
// previous owner may have the connection. The kernel is the authority on which connections are
// local, because it knows both its sockets and what it NATs for containers and proxies.
INLINE int withholds(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off)
{
	struct part *p = part_of(skb, a);
	struct flow f = {};
	struct note *n;
	u16 state;
	int flags;

	if (!p || p->behind || ktime_get_boot_ns() >= p->until || (skb->hash & 0xffffff) == RELAYED(a))
		return 0;
	flags = read_flow(skb, proto, off, &f);
	if (flags < 0)
		return 0;
	n = note_of(p, &f);
	state = n ? n->state : 0;
	if (state & OPENED || state == HERE)
		return 0;
	if (flags == TCP_RST) {
		write_note(&f, THERE, n ? n->mac : 0);
		return 1;
	}
	if (is_syn(flags))
		write_note(&f, OPENED, 0);
	else if (!(flags & TCP_RST) && !(state & HERE))
		write_note(&f, state | HERE, n ? n->mac : 0);
	return 0;
}

// dispatch handles an incoming packet to the VIP a before connection tracking sees it. It forwards
// the packet to the previous owner if that host has the connection, and forwards a copy if it
// might. It returns 0 if this host is to process the packet.
//
// On the previous owner, dispatch only records SYN packets, for is_kept().
INLINE int dispatch(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off)
{
	struct flow f = {};
	struct macs m, out;
	struct note *n = 0;
	struct part *p;
	u16 state;
	int flags;

	if (load_bytes(skb, 0, &m, sizeof(m)))
		return 0;
	p = arriving_part(skb, a, off, &m);
	if (!p || ktime_get_boot_ns() >= p->until)
		return 0;
	flags = read_client_flow(skb, proto, off, &f);
	if (is_syn(flags)) {
		write_note(&f, p->behind ? OPENED | REFUSED : OPENED, 0);
		return 0;
	}
	if (flags == UNREAD || p->behind)
		return 0;
	// Later fragments have no ports, so both hosts get them. The host that lacks the first
	// fragment discards them silently.
	if (flags != LATER_FRAGMENT)
		n = note_of(p, &f);
	state = n ? n->state : 0;
	if (state & OPENED || state == HERE || skb->hash == COPIED(a))
		return 0;
	copy_mac(out.from, m.to);
	if (n && has_mac(n->mac))
		copy_mac(out.to, n->mac);
	else
		copy_mac(out.to, p->mac);
	// Do not return a packet that the previous owner has routed back to this host.
	if (!has_mac(out.to) || same_mac(out.to, m.from))
		return 0;
	if (store_bytes(skb, 0, &out, sizeof(out), 0))
		return DROP;
	if (state == THERE)
		return redirect(p->dev, 0);
	clone_redirect(skb, p->dev, 0);
	if (skb->ifindex != p->dev)
		set_hash(skb, COPIED(a));
	return store_bytes(skb, 0, &m, sizeof(m), 0) ? DROP : 0;
}
