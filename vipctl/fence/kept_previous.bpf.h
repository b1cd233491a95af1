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
// flags is the result of read_flow(). It returns nonzero on success; otherwise the caller must drop
// the packet.
INLINE int encapsulate(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off, int flags)
{
	struct part *p = sending_part(skb, a);
	struct alias *al;

	if (!p || off != 14 || flags == UNREAD)
		return 0;
	al = map_lookup(&aliases, a);
	if (!al || flags == NEIGHBOR || map_lookup(&ours, &al->other))
		return wrap(skb, a);
	if (ktime_get_boot_ns() >= al->acked_until || !same_mac(al->acked_by, p->mac))
		return wrap(skb, a);
	return !store_bytes(skb, 0, p->mac, 6, 0) && !write_source(skb, proto, off, &al->other);
}

// drop_silently returns a verdict that discards an outgoing packet like DROP, but reports success
// to its sender. TCP forgets a handshake if it fails to retransmit the SYN-ACK, and a client that
// waits for a greeting would never notice.
//
// No interface has the index 0, so the kernel frees a packet that is redirected there. The verdict
// TC_ACT_STOLEN must not be used instead, because tcx would pass the packet.
INLINE int drop_silently(void) { return redirect(0, 0); }

// is_kept reports whether this host is the previous owner of the VIP a, and may continue the
// connection f. Handshakes that began before the move complete, but this host opens and accepts no
// new connections.
INLINE int is_kept(struct __sk_buff *skb, const struct addr *a, const struct flow *f, int flags)
{
	struct part *p = part_of(skb, a);
	struct note *n;

	if (!p || !p->behind || is_syn(flags))
		return 0;
	if (!is_syn_ack(flags))
		return 1;
	n = note_of(p, f);
	return !n || !(n->state & REFUSED);
}

// divert handles an IP packet that this host must not send from the VIP a. shut is set if the VIP
// still has its expired deadline. divert returns 0 if it has encapsulated the packet for the owner,
// and otherwise drops it with 1 or a verdict.
INLINE int divert(struct __sk_buff *skb, const struct addr *a, u16 proto, u32 off, int shut)
{
	struct flow f = {};
	int flags = read_flow(skb, proto, off, &f);
	int kept = !shut && is_kept(skb, a, &f, flags);

	if (kept && encapsulate(skb, a, proto, off, flags))
		return 0;
	count(a);
	// A handshake must survive from the moment at which the fence closes until the next owner is
	// known. A closed fence admits no SYN, so such a handshake began under the lease.
	return (shut || kept) && is_syn_ack(flags) ? drop_silently() : 1;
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
