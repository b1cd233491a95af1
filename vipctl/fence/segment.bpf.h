// SPDX-License-Identifier: Apache-2.0
// This file finds the TCP connection to which an IP packet belongs. It makes no decisions.

#pragma once

#include "frame.bpf.h"

// A TCP connection between a VIP and a client. The ports are in network byte order.
struct flow_key {
	struct addr_key client;
	struct addr_key vip;
	u16 client_port;
	u16 vip_port;
};

enum segment_kind {
	SEGMENT_UNKNOWN,        // another protocol, or a truncated packet
	SEGMENT_TCP,            // a TCP segment, or the first fragment of one
	SEGMENT_LATER_FRAGMENT, // a fragment, other than the first, of what may be a TCP segment
	SEGMENT_ARP_OR_ICMPV6,  // used by a previous owner as keepalives
};

// What an IP packet carries.
struct segment {
	enum segment_kind kind;
	u8 flags; // the TCP flags; 0 unless kind is SEGMENT_TCP
};

#define TCP_SYN 2
#define TCP_RST 4
#define TCP_ACK 16

INLINE bool is_syn(struct segment segment)
{
	return (segment.flags & (TCP_SYN | TCP_ACK)) == TCP_SYN;
}

INLINE bool is_syn_ack(struct segment segment)
{
	return (segment.flags & (TCP_SYN | TCP_ACK)) == (TCP_SYN | TCP_ACK);
}

// is_bare_reset reports whether the segment is a RST without other flags, with which a host replies
// to a segment of a connection that it does not know.
INLINE bool is_bare_reset(struct segment segment)
{
	return segment.flags == TCP_RST;
}

struct ipv4_header {
	u8 version_and_length, tos;
	u16 total_length, id, fragment;
	u8 ttl, protocol;
	u16 checksum;
	u32 source, destination;
};

// The start of an IPv6 extension header. Only the fragment header has the field fragment.
struct ipv6_extension {
	u8 next_header, length;
	u16 fragment;
};

// The start of a TCP header.
struct tcp_header {
	u16 source_port, destination_port;
	u32 seq, ack;
	u8 length, flags;
};

#define TCP_PORTS_END 4  // the offset after the ports, which is all that an ICMP error must quote
#define TCP_FLAGS_END 14 // the offset after the flags

#define IPV4_FRAGMENT_OFFSET NET16(0x1fff)
#define IPV6_FRAGMENT_OFFSET NET16(0xfff8)
#define IPV6_FRAGMENT_HEADER_LEN 8

// The maximum number of IPv6 extension headers that are skipped. RFC 8200, section 4.1, allows five
// outside IPsec.
#define MAX_EXTENSIONS 5

// The transport header of an IP packet.
struct transport {
	enum {
		TRANSPORT_FOUND,
		TRANSPORT_LATER_FRAGMENT, // in an earlier fragment, and may be TCP
		TRANSPORT_UNKNOWN,
	} status;
	u8 protocol; // set only with TRANSPORT_FOUND
	u32 off;     // set only with TRANSPORT_FOUND
};

INLINE struct transport later_fragment(bool may_be_tcp)
{
	return (struct transport){.status = may_be_tcp ? TRANSPORT_LATER_FRAGMENT : TRANSPORT_UNKNOWN};
}

INLINE struct transport parse_ipv4(const struct frame *f, u32 off, struct addr_key *source,
				   struct addr_key *destination)
{
	struct ipv4_header header;

	if (!read_bytes(f, off, &header, sizeof(header)))
		return (struct transport){.status = TRANSPORT_UNKNOWN};
	*source = (struct addr_key){{0, 0, IPV4_MAPPED, header.source}};
	*destination = (struct addr_key){{0, 0, IPV4_MAPPED, header.destination}};
	if (header.fragment & IPV4_FRAGMENT_OFFSET)
		return later_fragment(header.protocol == PROTO_TCP);
	return (struct transport){TRANSPORT_FOUND, header.protocol, off + ipv4_header_len(header.version_and_length)};
}

INLINE bool is_ipv6_extension(u8 protocol)
{
	return protocol == PROTO_HOPOPTS || protocol == PROTO_ROUTING || protocol == PROTO_FRAGMENT ||
	       protocol == PROTO_DSTOPTS;
}

INLINE struct transport parse_ipv6(const struct frame *f, u32 off, struct addr_key *source,
				   struct addr_key *destination)
{
	const struct transport unknown = {.status = TRANSPORT_UNKNOWN};
	struct ipv6_extension extension;
	u8 protocol;

	if (!read_bytes(f, off + IPV6_NEXT_HEADER, &protocol, 1))
		return unknown;
	if (!read_addr(f, off + IPV6_SOURCE, true, source) || !read_addr(f, off + IPV6_DESTINATION, true, destination))
		return unknown;
	off += IPV6_HEADER_LEN;
#pragma unroll
	for (int i = 0; i < MAX_EXTENSIONS; i++) {
		if (!is_ipv6_extension(protocol))
			break;
		if (!read_bytes(f, off, &extension, sizeof(extension)))
			return unknown;
		if (protocol != PROTO_FRAGMENT)
			off += (extension.length + 1) * 8;
		else if (extension.fragment & IPV6_FRAGMENT_OFFSET)
			return later_fragment(extension.next_header == PROTO_TCP ||
					      extension.next_header == PROTO_DSTOPTS);
		else
			off += IPV6_FRAGMENT_HEADER_LEN;
		protocol = extension.next_header;
	}
	return (struct transport){TRANSPORT_FOUND, protocol, off};
}

// parse_ip reads the addresses of the IP packet at offset off, and finds its transport header. The
// packet has the frame's IP version.
INLINE struct transport parse_ip(const struct frame *f, u32 off, struct addr_key *source, struct addr_key *destination)
{
	if (f->ether_type == ETHER_TYPE_IPV4)
		return parse_ipv4(f, off, source, destination);
	return parse_ipv6(f, off, source, destination);
}

// read_tcp reads the ports and flags of a packet if it is a TCP segment.
INLINE struct segment read_tcp(const struct frame *f, struct transport transport, u16 *source_port,
			       u16 *destination_port)
{
	struct tcp_header header;

	if (transport.status == TRANSPORT_LATER_FRAGMENT)
		return (struct segment){.kind = SEGMENT_LATER_FRAGMENT};
	if (transport.status != TRANSPORT_FOUND || transport.protocol != PROTO_TCP)
		return (struct segment){.kind = SEGMENT_UNKNOWN};
	if (!read_bytes(f, transport.off, &header, TCP_FLAGS_END))
		return (struct segment){.kind = SEGMENT_UNKNOWN};
	*source_port = header.source_port;
	*destination_port = header.destination_port;
	return (struct segment){.kind = SEGMENT_TCP, .flags = header.flags};
}

// read_segment_from_vip classifies a packet from a VIP, and fills in as much of flow as it can.
INLINE struct segment read_segment_from_vip(const struct frame *f, struct flow_key *flow)
{
	struct transport transport = parse_ip(f, f->network_off, &flow->vip, &flow->client);

	if (transport.status == TRANSPORT_FOUND && transport.protocol == PROTO_ICMPV6)
		return (struct segment){.kind = SEGMENT_ARP_OR_ICMPV6};
	return read_tcp(f, transport, &flow->vip_port, &flow->client_port);
}

#define ICMP_UNREACHABLE 3
#define ICMP_TIME_EXCEEDED 11
#define ICMP_PARAMETER_PROBLEM 12
#define ICMPV6_LAST_ERROR 4 // RFC 4443, section 2.1

INLINE bool is_icmp_error(const struct frame *f, struct transport transport)
{
	bool ipv4 = f->ether_type == ETHER_TYPE_IPV4;
	u8 type;

	if (transport.status != TRANSPORT_FOUND || transport.protocol != (ipv4 ? PROTO_ICMP : PROTO_ICMPV6))
		return false;
	if (!read_bytes(f, transport.off, &type, 1))
		return false;
	if (ipv4)
		return type == ICMP_UNREACHABLE || type == ICMP_TIME_EXCEEDED || type == ICMP_PARAMETER_PROBLEM;
	return type <= ICMPV6_LAST_ERROR;
}

// read_segment_to_vip is like read_segment_from_vip for a packet to a VIP. It treats an ICMP error,
// such as "packet too big", as a segment without flags of the connection that the error refers to.
INLINE struct segment read_segment_to_vip(const struct frame *f, struct flow_key *flow)
{
	struct transport transport = parse_ip(f, f->network_off, &flow->client, &flow->vip);
	struct tcp_header header;

	if (!is_icmp_error(f, transport))
		return read_tcp(f, transport, &flow->client_port, &flow->vip_port);

	// The error quotes a packet that the VIP sent.
	struct transport quoted = parse_ip(f, transport.off + ICMP_HEADER_LEN, &flow->vip, &flow->client);
	if (quoted.status != TRANSPORT_FOUND || quoted.protocol != PROTO_TCP)
		return (struct segment){.kind = SEGMENT_UNKNOWN};
	if (!read_bytes(f, quoted.off, &header, TCP_PORTS_END))
		return (struct segment){.kind = SEGMENT_UNKNOWN};
	flow->vip_port = header.source_port;
	flow->client_port = header.destination_port;
	return (struct segment){.kind = SEGMENT_TCP};
}
