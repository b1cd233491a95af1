package traffic

import (
	"errors"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Listeners calls fn for the TCP sockets that listen on one of addrs or on a wildcard address. A socket
// that accepts both IPv4 and IPv6 is reported with both wildcard addresses. If the deadline passes, the
// error wraps rtnetlink.ErrTooSlow.
func Listeners(k *kernel.Kernel, addrs []netip.Addr, deadline time.Time, fn func(netip.AddrPort)) error {
	kind := tcpConnections
	kind.states = 1 << unix.BPF_TCP_LISTEN
	wanted := onAnyInterface(addrs)
	wanted[netip.IPv4Unspecified()] = nil
	wanted[netip.IPv6Unspecified()] = nil
	return forEachSocket(k, kind, wanted, deadline, func(s socket) {
		own := s.conn().Own
		fn(own)
		if own.Addr() == netip.IPv6Unspecified() && !s.isIPv6Only {
			fn(netip.AddrPortFrom(netip.IPv4Unspecified(), own.Port()))
		}
	})
}

// RecentConnections calls fn for the TCP connections of addrs that are open or that the kernel still
// remembers, including those that this host forwards with destination NAT. Unlike Connections, it has
// no side effects. Sockets and NAT entries each get half of the time limit; if that is not enough, the
// error wraps rtnetlink.ErrTooSlow.
func RecentConnections(k *kernel.Kernel, addrs []netip.Addr, limit time.Duration, fn func(Conn)) error {
	const handshakeStates = 1<<unix.BPF_TCP_SYN_SENT | 1<<unix.BPF_TCP_SYN_RECV
	kind := tcpConnections
	kind.states = resetStates&^handshakeStates | 1<<unix.BPF_TCP_TIME_WAIT
	socketErr := forEachSocket(k, kind, onAnyInterface(addrs), time.Now().Add(limit/2), func(s socket) { fn(s.conn()) })
	if len(addrs) == 0 || !hasConntrackEntries(k) {
		return socketErr
	}
	wanted := slicesx.Set(addrs)
	_, natErr := withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return 0, forEachFlow(c, time.Now().Add(limit/2), func(f flow, entry []byte) {
			if f.isTCP && wanted[f.orig.dst] && f.hasDestNAT() && f.hasReply() {
				fn(incomingConn(entry, nl.CTA_TUPLE_ORIG))
			}
		})
	})
	return errors.Join(socketErr, natErr)
}

// onAnyInterface returns addrs in the form that forEachSocket takes; see resolveZones.
func onAnyInterface(addrs []netip.Addr) map[netip.Addr][]int {
	wanted := make(map[netip.Addr][]int, len(addrs))
	for _, a := range addrs {
		wanted[a] = nil
	}
	return wanted
}
