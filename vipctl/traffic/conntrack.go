package traffic

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// udpConnections are the UDP sockets that are connected to another host. Others cannot be ended: their program is told of an
// error once, and may go on sending.
var udpConnections = socketKind{unix.IPPROTO_UDP, 1 << unix.BPF_TCP_ESTABLISHED, "UDP", "CONFIG_INET_UDP_DIAG"}

// EndConnections ends everything that could go on sending as one of these addresses after they have left this host. That is TCP
// connections, connected UDP sockets, and connections in which this host translates to or from one of them, for instance for a
// container. It returns how many there were.
//
// outside names the devices by which nobody may be reached as such an address. Translated connections to hosts behind other
// devices stay. Containers here may use them to reach a service at the address, which another host has by now.
//
// It takes at most two seconds. Each kind is tried, whether the others work or not. The error wraps errors.ErrUnsupported if the
// kernel cannot do it.
func EndConnections(k *kernel.Kernel, addrs []netip.Addr, isOutlet func(device int) bool) (int, error) {
	tcp, tcpErr := ResetConnections(k, addrs)
	udp, udpErr := closeSockets(k, udpConnections, addrs)
	wanted, isExternal := slicesx.Set(addrs), routedVia(k, isOutlet)
	translated, err := flushConntrack(k, addrs, func(f flow) bool {
		peer, ok := f.natPeer(wanted)
		return ok && isExternal(peer)
	})
	return tcp + udp + translated, errors.Join(tcpErr, udpErr, err)
}

// Follow makes the programs and containers of this host go to where these addresses are now. Call it when addresses have come to
// this host or left it. The kernel decides once for each connection whether its packets are translated, for instance to a container
// here that has published a port, and does not ask again when an address has moved. So Follow deletes what connection tracking knows of
// such connections. What is sent next reaches the new owner, which resets TCP connections.
//
// outside names the devices by which other hosts are reached. Their connections stay, unless they go to a container here at an address
// that has left.
func Follow(k *kernel.Kernel, addrs []netip.Addr, isOutlet func(device int) bool) error {
	if !hasConntrackEntries(k) {
		return nil
	}
	own, err := rtnetlink.Dump("addresses", func() ([]netlink.Addr, error) { return k.Netlink().AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return err
	}
	isLocal := map[netip.Addr]bool{}
	for _, a := range addrs {
		isLocal[a] = false
	}
	for _, a := range own {
		addr := rtnetlink.PrefixOf(a.IPNet).Addr()
		if _, moved := isLocal[addr]; moved {
			isLocal[addr] = true
		}
	}
	isExternal := routedVia(k, isOutlet)
	_, err = flushConntrack(k, addrs, func(f flow) bool { return f.isStale(isLocal, isExternal) })
	return err
}

// tracks reports whether the kernel tracks any connection.
func hasConntrackEntries(k *kernel.Kernel) (tracking bool) {
	_ = k.In(func() error {
		n, err := os.ReadFile(conntrackCountFile)
		tracking = err == nil && string(n) != "0\n"
		return nil
	})
	return tracking
}

// outdated reports whether a connection began before one of the addresses came here or left. here has all of them, and whether they are
// here now.
func (f flow) isStale(isLocal map[netip.Addr]bool, isExternal func(netip.Addr) bool) bool {
	local, moved := isLocal[f.orig.dst]
	published := f.reply.src != f.orig.dst
	switch {
	case moved && local: // until now another host was reached at the address
		return !published && !isExternal(f.orig.src)
	case moved && published:
		return !isExternal(f.reply.src)
	case moved: // if the caller's own address was translated, the connection goes to another host already
		return f.reply.dst == f.orig.src && !isExternal(f.orig.src)
	}
	local, moved = isLocal[f.reply.dst]
	return moved && !local && f.reply.dst != f.orig.src
}

// Connections calls each for every TCP connection that one of the addresses has with another host. It ends those with programs and
// containers of this host, because what these send goes to the new owner.
func Connections(k *kernel.Kernel, addrs []netip.Addr, isOutlet func(device int) bool, fn func(own, peer netip.Addr)) error {
	linksByAddr, err := resolveZones(k, addrs)
	if err != nil || len(addrs) == 0 {
		return err
	}
	wanted, isExternal, deadline := slicesx.Set(addrs), routedVia(k, isOutlet), time.Now().Add(resetTimeout)
	_, err = withNetlinkConn(k, unix.NETLINK_INET_DIAG, func(c *rtnetlink.Conn) (_ int, err error) {
		for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
			found, listErr := listSockets(c, tcpConnections, family, linksByAddr, deadline)
			var hostLocal []socketID
			for _, id := range found {
				if peer := id.peer(family); !wanted[peer] && (peer.IsLinkLocalUnicast() || isExternal(peer)) {
					fn(id.local(family), peer)
				} else {
					hostLocal = append(hostLocal, id)
				}
			}
			_, _ = destroySockets(c, tcpConnections, family, hostLocal, deadline) // what is left ends with the others
			err = errors.Join(err, listErr)
		}
		return 0, err
	})
	if err != nil || !hasConntrackEntries(k) {
		return err
	}
	_, err = withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return 0, forEachFlow(c, time.Now().Add(conntrackTimeout), func(f flow, entry []byte) {
			vip := f.orig.dst
			if !wanted[vip] {
				vip = f.reply.dst
			}
			if peer, ok := f.natPeer(wanted); ok && !wanted[peer] && isExternal(peer) && isEstablished(entry) {
				fn(vip, peer)
			}
		})
	})
	return err
}

// established reports whether an entry is of a TCP connection that is open.
func isEstablished(entry []byte) bool {
	attr := entry[nl.SizeofNfgenmsg:]
	for _, kind := range []uint16{nl.CTA_PROTOINFO, nl.CTA_PROTOINFO_TCP, nl.CTA_PROTOINFO_TCP_STATE} {
		attr = maps.Collect(rtnetlink.Attributes(attr))[kind]
	}
	return len(attr) == 1 && attr[0] == nl.TCP_CONNTRACK_ESTABLISHED
}

// forgetTime bounds how long the table of connections is read. It has a million entries on a busy firewall.
const conntrackTimeout = time.Second

// conntrackCount is a file that exists if the kernel tracks connections. It has their number.
const conntrackCountFile = "/proc/sys/net/netfilter/nf_conntrack_count"

// forgetTracked deletes what connection tracking knows about some connections. Their next packets are judged by the host's rules as if
// they began anew. So a container has another source, unless a rule translates its packets again.
func flushConntrack(k *kernel.Kernel, addrs []netip.Addr, match func(flow) bool) (n int, err error) {
	if len(addrs) == 0 || !hasConntrackEntries(k) {
		return 0, nil
	}
	n, err = withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return deleteFlows(c, match, time.Now().Add(conntrackTimeout))
	})
	switch {
	case errors.Is(err, rtnetlink.ErrTooSlow):
		return n, fmt.Errorf("forget tracked connections: the table of connections (%s) was not read within %s; "+
			"the others end when nothing was said in them for a while", conntrackCountFile, conntrackTimeout)
	case err != nil:
		return n, fmt.Errorf("forget tracked connections (%d done): %w", n, err)
	}
	return n, nil
}

// reachedBy reports whether an address is reached by one of the devices, or not at all.
func routedVia(k *kernel.Kernel, match func(int) bool) func(netip.Addr) bool {
	known := map[netip.Addr]bool{}
	return func(a netip.Addr) bool {
		result, ok := known[a]
		if !ok {
			device, reached := k.DeviceTo(a)
			result = !reached || match(device)
			known[a] = result
		}
		return result
	}
}

func deleteFlows(c *rtnetlink.Conn, match func(flow) bool, deadline time.Time) (n int, err error) {
	var b rtnetlink.Batch
	err = forEachFlow(c, deadline, func(f flow, entry []byte) {
		if !match(f) {
			return
		}
		b.Add(conntrackSubsystem|nl.IPCTNL_MSG_CT_DELETE, 0, entry[:nl.SizeofNfgenmsg])
		for kind, value := range rtnetlink.Attributes(entry[nl.SizeofNfgenmsg:]) {
			switch kind {
			case nl.CTA_TUPLE_ORIG, nl.CTA_ZONE, nl.CTA_ID: // the ID keeps a later connection with the same ports
				b.Attr(kind, value)
			}
		}
	})
	if err != nil || b.Len() == 0 {
		return 0, err
	}
	for _, deleteErr := range c.Run(&b, false) {
		switch {
		case deleteErr == nil:
			n++
		case !errors.Is(deleteErr, unix.ENOENT): // that one has ended by itself
			err = deleteErr
		}
	}
	return n, err
}

func forEachFlow(c *rtnetlink.Conn, deadline time.Time, fn func(f flow, entry []byte)) error {
	header := make([]byte, nl.SizeofNfgenmsg) // no family means all of them
	return c.Ask(rtnetlink.List(conntrackSubsystem|nl.IPCTNL_MSG_CT_GET, header), deadline, func(entry []byte) {
		if len(entry) >= nl.SizeofNfgenmsg {
			fn(parseFlow(entry), entry)
		}
	})
}

const conntrackSubsystem = unix.NFNL_SUBSYS_CTNETLINK << 8

// A flow is a connection as it began, and as its answers come back. Without translation one mirrors the other.
type flow struct{ orig, reply addrPair }

func parseFlow(entry []byte) (f flow) {
	for kind, value := range rtnetlink.Attributes(entry[nl.SizeofNfgenmsg:]) {
		switch kind {
		case nl.CTA_TUPLE_ORIG:
			f.orig = parseTuple(value)
		case nl.CTA_TUPLE_REPLY:
			f.reply = parseTuple(value)
		}
	}
	return f
}

// spokenTo returns the address that this host reaches as one of the wanted addresses by translating the connection.
func (f flow) natPeer(wanted map[netip.Addr]bool) (peer netip.Addr, ok bool) {
	switch {
	case wanted[f.orig.dst] && f.orig.dst != f.reply.src: // a published port
		return f.orig.src, true
	case wanted[f.reply.dst] && f.reply.dst != f.orig.src: // the caller gets the address as its source
		return f.reply.src, true
	}
	return peer, false
}

// ends has the addresses of a packet.
type addrPair struct{ src, dst netip.Addr }

func parseTuple(tuple []byte) (e addrPair) {
	for kind, value := range rtnetlink.Attributes(tuple) {
		if kind != nl.CTA_TUPLE_IP {
			continue
		}
		for kind, value := range rtnetlink.Attributes(value) {
			a, _ := netip.AddrFromSlice(value)
			switch kind {
			case nl.CTA_IP_V4_SRC, nl.CTA_IP_V6_SRC:
				e.src = a
			case nl.CTA_IP_V4_DST, nl.CTA_IP_V6_DST:
				e.dst = a
			}
		}
	}
	return e
}
