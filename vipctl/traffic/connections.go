package traffic

import (
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A Conn is a TCP connection between a VIP and another host, as that host sees it.
type Conn struct{ Own, Peer netip.AddrPort }

// reversed returns the connection as its other end sees it.
func (c Conn) reversed() Conn { return Conn{Own: c.Peer, Peer: c.Own} }

// sweepTimeout is the time limit for work that visits every connection, and that no move waits for.
const sweepTimeout = 10 * time.Second

// SweepSockets calls keep for every TCP socket that connects one of addrs with another host, and
// resets the socket if keep returns false. It also resets the sockets that cannot outlive a move:
// those that are still connecting, and those whose peer is a local program or container. isUplink
// reports whether an interface index leads to other hosts.
func SweepSockets(k *kernel.Kernel, addrs []netip.Addr, isUplink func(device int) bool, keep func(Conn) bool) error {
	return SweepSocketsWithin(k, addrs, sweepTimeout, isUplink, keep)
}

// SweepSocketsWithin is like SweepSockets, with the given time limit, which includes the calls of
// keep. If it has not visited every socket by then, the error wraps rtnetlink.ErrTooSlow.
func SweepSocketsWithin(
	k *kernel.Kernel, addrs []netip.Addr, limit time.Duration, isUplink func(device int) bool, keep func(Conn) bool,
) error {
	linksByAddr, err := resolveZones(k, addrs)
	if err != nil || len(addrs) == 0 {
		return err
	}
	isExternal := routedVia(k, isUplink)
	isRemote := func(peer netip.Addr) bool {
		_, isVIP := linksByAddr[peer]
		return !isVIP && (peer.IsLinkLocalUnicast() || isExternal(peer))
	}
	deadline := time.Now().Add(limit)
	var unwanted []socket
	localEnds := map[Conn]bool{}
	// Leave half of the time for the resets.
	err = forEachSocket(k, tcpConnections, linksByAddr, deadline.Add(-limit/2), func(s socket) {
		conn := s.conn()
		isLocal := !isRemote(conn.Peer.Addr())
		if isLocal {
			localEnds[conn.reversed()] = true
		}
		if s.state == unix.BPF_TCP_SYN_SENT || isLocal || !keep(conn) {
			unwanted = append(unwanted, s)
		}
	})
	// Ignore errors: sockets that survive are reset later, along with the VIP's other connections.
	_, _ = destroySockets(k, tcpConnections, unwanted, deadline)
	destroyConns(k, localEnds, deadline)
	return err
}

// destroyConns resets the sockets of this host that have the given ends. It is for the local
// clients of a VIP, which miss the RST of the other end if the VIP is being moved at that moment.
// Such a client would hang, because the new owner withholds its resets.
func destroyConns(k *kernel.Kernel, conns map[Conn]bool, deadline time.Time) {
	if len(conns) == 0 {
		return
	}
	peers := map[netip.Addr][]int{}
	for conn := range conns {
		peers[conn.Peer.Addr()] = nil
	}
	clients := tcpConnections
	clients.byPeer = true
	// The sockets are listed first, because a request without a cookie could hit a listener.
	found, _ := listSockets(k, clients, peers, deadline) // best effort, like the RST
	found = slices.DeleteFunc(found, func(s socket) bool { return !conns[s.conn()] })
	_, _ = destroySockets(k, clients, found, deadline)
}

// NATConnections calls fn for every open TCP connection between one of addrs and another host that
// this host translates, for example for a container. isUplink reports whether an interface index
// leads to other hosts.
func NATConnections(k *kernel.Kernel, addrs []netip.Addr, isUplink func(device int) bool, fn func(Conn)) error {
	if len(addrs) == 0 || !hasConntrackEntries(k) {
		return nil
	}
	wanted := slicesx.Set(addrs)
	isExternal := routedVia(k, isUplink)
	_, err := withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return 0, forEachFlow(c, time.Now().Add(conntrackTimeout), func(f flow, entry []byte) {
			peer, ok := f.natPeer(wanted)
			if !ok || wanted[peer] || !isOpenTCP(entry) || !isExternal(peer) {
				return
			}
			if wanted[f.orig.dst] && peer == f.orig.src {
				fn(incomingConn(entry, nl.CTA_TUPLE_ORIG))
			} else {
				fn(incomingConn(entry, nl.CTA_TUPLE_REPLY))
			}
		})
	})
	return err
}

// conntrackAttr returns a nested attribute of a conntrack entry, or nil.
func conntrackAttr(entry []byte, path ...uint16) []byte {
	return rtnetlink.NestedAttr(entry[nl.SizeofNfgenmsg:], path...)
}

// incomingConn returns the connection for the direction of a conntrack entry in which the peer
// sends to the VIP.
func incomingConn(entry []byte, direction uint16) Conn {
	port := func(kind uint16) uint16 {
		b := conntrackAttr(entry, direction, nl.CTA_TUPLE_PROTO, kind)
		if len(b) != 2 {
			return 0
		}
		return uint16(b[0])<<8 | uint16(b[1])
	}
	addrs := parseTuple(conntrackAttr(entry, direction))
	return Conn{
		Own:  netip.AddrPortFrom(addrs.dst, port(nl.CTA_PROTO_DST_PORT)),
		Peer: netip.AddrPortFrom(addrs.src, port(nl.CTA_PROTO_SRC_PORT)),
	}
}

// isOpenTCP reports whether a conntrack entry is a TCP connection on which a peer may be waiting:
// one whose SYN has been answered, and that has been neither reset nor closed by both sides.
func isOpenTCP(entry []byte) bool {
	state := conntrackAttr(entry, nl.CTA_PROTOINFO, nl.CTA_PROTOINFO_TCP, nl.CTA_PROTOINFO_TCP_STATE)
	return len(state) == 1 && state[0] >= nl.TCP_CONNTRACK_SYN_RECV && state[0] <= nl.TCP_CONNTRACK_CLOSE_WAIT
}
