// Package vrrpcompat implements the Virtual Router Redundancy Protocol (VRRP) without any I/O. It
// encodes and decodes advertisements ("adverts"), and provides the state machines that act on them,
// either for a standalone VRRP router or for a cluster that appears to other routers as a single
// one.
//
// The package reads no clock, opens no socket and starts no goroutine. Time is passed in as an
// election.Instant. Functions are safe for
// concurrent use. Values with pointer-receiver methods are not, except that a validated
// [VirtualRouter] may be shared.
//
// # Subpackages
//
// This package and its only subpackage, vrrpcompat/wire, are both meant for use by other programs.
// Package wire provides the Linux sockets that send and receive adverts.
//
// # Packets
//
// A [VirtualRouter] holds the configuration of one virtual router. To send, build adverts with
// [VirtualRouter.Adverts] and encode them with [Advert.AppendTo]. A received packet passes through
// these steps:
//
//   - [Decode] parses an IP payload into an [Advert], or returns a [Reject] if the packet is
//     malformed.
//   - [VirtualRouter.CheckAdvert] checks the advert against the configuration of the local virtual
//     router.
//   - [NeighbourTable] keeps a table of the routers seen on the network, and [VirtualRouter.Differences]
//     reports where their settings conflict with the local ones. Both are for diagnostics only.
//   - [ChecksumDetector] detects which checksum variant the other routers expect.
//   - A [Router] or a [YieldGate] decides how to react.
//
// # State machines
//
// [Router] is the state machine of RFC 9568, section 6.4, for a node that takes part in VRRP
// elections itself. [YieldGate] replaces it when a cluster has already elected an owner; it only
// decides whether that owner must yield to a router outside the cluster.
//
// Both are driven in the same way. Pass each [Event] to Step and carry out the returned [Effect]
// values in order. After every Step, call NextTick to learn when to deliver the next [Tick].
//
// # Protocol support
//
// The package supports version 3 (RFC 9568, and RFC 5798 where it differs) for IPv4 and IPv6, and
// version 2 (RFC 3768) for IPv4, including the simple password of RFC 2338.
//
// It does not support the IPsec authentication header of RFC 2338 (keepalived's "auth_type AH") or
// the HMAC trailer of keepalived 2.4 ("auth_hmac"). Such packets are recognised and rejected with
// [ReasonAuthType] and [ReasonHMACTrailer]. AH packets have a different IP protocol number, so they
// usually do not reach a VRRP socket at all.
//
// # Packet format
//
// The layout is defined in RFC 9568, section 5.1, and RFC 3768, section 5.1. Each address takes 4
// bytes for IPv4 or 16 bytes for IPv6.
//
//	 0                   1                   2                   3
//	 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
//	+-------+-------+---------------+---------------+---------------+
//	|version| type 1|      VRID     |   priority    | address count |
//	+-------+-------+---------------+---------------+---------------+
//	| rsvd  |  interval, 12 bit, cs |           checksum            |  version 3
//	|   auth type   |  interval, s  |           checksum            |  version 2
//	+---------------+---------------+-------------------------------+
//	|                          addresses …                          |
//	+---------------------------------------------------------------+
//	|        authentication data, 8 bytes, version 2 only           |
//	+---------------------------------------------------------------+
package vrrpcompat
