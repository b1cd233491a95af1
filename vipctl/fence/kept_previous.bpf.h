// SPDX-License-Identifier: Apache-2.0
// This file is the part of the connection relay that runs on the previous owner of a VIP. See
// kept.bpf.h for the protocol and the maps.

// meet records the source MAC address of a frame in which the new owner claims the VIP.
INLINE void meet(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);

	if (p && p->behind)
		load_bytes(skb, 6, p->mac, 6);
}

// sending_part returns the relay state of the VIP a if this host may send through its owner.
INLINE struct part *sending_part(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = part_of(skb, a);

	return p && p->behind && has_mac(p->mac) && ktime_get_boot_ns() < p->until ? p : 0;
}

// wrap turns a frame from the VIP a into a parcel for the owner. It returns nonzero on success.
INLINE int wrap(struct __sk_buff *skb, const struct addr *a)
{
	struct part *p = sending_part(skb, a);
	u16 type = ETH_PARCEL;

	return p && !store_bytes(skb, 0, p->mac, 6, 0) && !store_bytes(skb, 12, &type, 2, 0);
}

// encapsulate turns an IP packet from the VIP a into an aliased packet or a parcel for the owner.
// It returns nonzero on success; otherwise the caller must drop the packet. Handshakes that began
// before the move complete, but this host opens and accepts no new connections.
INLINE int encapsulate(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off)
{
	struct part *p = sending_part(skb, a);
	struct flow f = {};
	struct alias *al;
	int flags;

	if (!p || off != 14)
		return 0;
	flags = read_flow(skb, proto, off, &f);
	if (flags == UNREAD || is_syn(flags) || (flags >= 0 && flags & TCP_SYN && note_of(p, &f)))
		return 0;
	al = map_lookup(&aliases, a);
	if (!al || flags == NEIGHBOR || map_lookup(&ours, &al->other))
		return wrap(skb, a);
	if (ktime_get_boot_ns() >= al->acked_until || !same_mac(al->acked_by, p->mac))
		return wrap(skb, a);
	return !store_bytes(skb, 0, p->mac, 6, 0) && !write_source(skb, proto, off, &al->other);
}

// on_probe_ack records that the sender of the frame receives and restores aliased packets.
INLINE int on_probe_ack(struct __sk_buff *skb, u32 off, const struct macs *m)
{
	struct probe_ack ack;
	struct alias *al;

	if (load_bytes(skb, off, &ack, sizeof(ack)) || !part_of(skb, &ack.vip))
		return PASS;
	al = map_lookup(&aliases, &ack.vip);
	if (al) {
		copy_mac(al->acked_by, m->from);
		al->acked_until = ktime_get_boot_ns() + GREETED;
	}
	return DROP;
}
