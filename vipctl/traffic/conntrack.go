package traffic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// udpConnections selects connected UDP sockets. Unconnected sockets cannot be terminated: their
// program gets a single error and can keep sending.
var udpConnections = socketKind{
	protocol: unix.IPPROTO_UDP,
	states:   1 << unix.BPF_TCP_ESTABLISHED,
	name:     "UDP",
	kconfig:  "CONFIG_INET_UDP_DIAG",
}

// EndConnections terminates everything that could keep sending from one of addrs after the address
// has left this host: TCP connections, connected UDP sockets, and connections that this host NATs
// to or from the address, for example for a container. It returns the number of connections
// terminated.
//
// isUplink reports whether an interface index is one through which the host must not send from
// these addresses. NAT connections to peers behind other interfaces are kept, because local
// containers may use them to reach a service at the VIP's new owner.
//
// EndConnections takes at most two seconds. It tries each kind of connection even if another fails.
// The error wraps errors.ErrUnsupported if the kernel lacks support.
func EndConnections(k *kernel.Kernel, addrs []netip.Addr, isUplink func(device int) bool) (int, error) {
	tcp, tcpErr := ResetConnections(k, addrs)
	udp, udpErr := closeSockets(k, udpConnections, addrs, resetTimeout)
	wanted := slicesx.Set(addrs)
	isExternal := routedVia(k, isUplink)
	translated, err := flushConntrack(k, addrs, func(f flow) bool {
		peer, ok := f.natPeer(wanted)
		return ok && isExternal(peer)
	})
	return tcp + udp + translated, errors.Join(tcpErr, udpErr, err)
}

// DeleteStaleConntrack deletes stale connection tracking entries so that local programs and
// containers reach addrs at their current location. Call it after the addresses have been added to
// or removed from this host.
//
// The kernel decides once per connection whether to apply NAT, for example to a local container
// with a published port, and does not reconsider when an address moves. Once the entry is deleted,
// the next packet reaches the new owner, which resets TCP connections.
//
// isUplink reports whether an interface index leads to other hosts. Connections from those hosts
// are kept, unless they go to a local container through an address that has left.
func DeleteStaleConntrack(k *kernel.Kernel, addrs []netip.Addr, isUplink func(device int) bool) error {
	if !hasConntrackEntries(k) {
		return nil
	}
	isLocal := map[netip.Addr]bool{}
	for _, a := range addrs {
		isLocal[a] = false
	}
	present, err := rtnetlink.Dump("addresses", func() (found []netip.Addr, err error) {
		err = k.WithOwnConn(func(c *rtnetlink.Conn) error {
			return c.Addresses(0, func(a rtnetlink.Address) {
				if _, moved := isLocal[a.Prefix.Addr()]; moved {
					found = append(found, a.Prefix.Addr())
				}
			})
		})
		return found, err
	})
	if err != nil {
		return err
	}
	for _, a := range present {
		isLocal[a] = true
	}
	isExternal := routedVia(k, isUplink)
	_, err = flushConntrack(k, addrs, func(f flow) bool { return f.isBrokenByMove(isLocal, isExternal) })
	return err
}

// hasConntrackEntries reports whether the kernel is tracking any connections.
func hasConntrackEntries(k *kernel.Kernel) (tracking bool) {
	_ = k.InNamespace(func() error {
		n, err := os.ReadFile(conntrackCountFile)
		tracking = err == nil && string(n) != "0\n"
		return nil
	})
	return tracking
}

// isBrokenByMove reports whether the flow predates the arrival or departure of one of the moved
// addresses and must be deleted. isLocal has a key for every moved address, and its value is true if
// the address is now on this host. Unlike staleSweep.isStale, it judges by the addresses alone.
func (f flow) isBrokenByMove(isLocal map[netip.Addr]bool, isExternal func(netip.Addr) bool) bool {
	local, moved := isLocal[f.orig.dst]
	published := f.reply.src != f.orig.dst
	switch {
	case moved && local: // the flow's destination has just moved to this host
		return !published && !isExternal(f.orig.src)
	case moved && published:
		return !isExternal(f.reply.src)
	case moved:
		// The flow's destination VIP has moved to another host. Flows with source NAT are not
		// stale, because they already go to another host.
		return f.reply.dst == f.orig.src && !isExternal(f.orig.src)
	}
	local, moved = isLocal[f.reply.dst]
	return moved && !local && f.reply.dst != f.orig.src
}

// conntrackTimeout is the time limit for reading the conntrack table, which can have a million
// entries on a busy firewall.
const conntrackTimeout = time.Second

// conntrackCountFile holds the number of tracked connections. It exists only if the kernel has
// connection tracking.
const conntrackCountFile = "/proc/sys/net/netfilter/nf_conntrack_count"

// flushConntrack deletes the conntrack entries that match, and returns their number. The host's
// firewall rules then treat the next packet of each as a new connection. A container's packets thus
// get a different source address, unless a NAT rule applies again.
func flushConntrack(k *kernel.Kernel, addrs []netip.Addr, match func(flow) bool) (int, error) {
	if len(addrs) == 0 {
		return 0, nil
	}
	entries, listErr := listConntrack(k, match)
	n, err := deleteConntrack(k, entries)
	return n, errors.Join(listErr, err)
}

// A conntrackEntry is a flow together with the netlink message that describes it.
type conntrackEntry struct {
	flow
	message []byte
}

// listConntrack returns the conntrack entries that match. After an error it returns those that it
// has found.
func listConntrack(k *kernel.Kernel, match func(flow) bool) (found []conntrackEntry, err error) {
	if !hasConntrackEntries(k) {
		return nil, nil
	}
	_, err = withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return 0, forEachFlow(c, time.Now().Add(conntrackTimeout), func(f flow, message []byte) {
			if match(f) {
				found = append(found, conntrackEntry{f, slices.Clone(message)})
			}
		})
	})
	switch {
	case errors.Is(err, rtnetlink.ErrTooSlow):
		return found, fmt.Errorf("flush tracked connections: reading the conntrack table (%s) timed out after %s; the "+
			"remaining entries expire when idle", conntrackCountFile, conntrackTimeout)
	case err != nil:
		return found, fmt.Errorf("list tracked connections: %w", err)
	}
	return found, nil
}

// routedVia returns a function that reports whether an address is routed through a matching
// interface or has no route. The function caches its results.
func routedVia(k *kernel.Kernel, match func(int) bool) func(netip.Addr) bool {
	known := map[netip.Addr]bool{}
	return func(a netip.Addr) bool {
		result, ok := known[a]
		if !ok {
			device, reached := k.RouteInterface(a)
			result = !reached || match(device)
			known[a] = result
		}
		return result
	}
}

// deleteConntrack deletes the entries, and returns how many of them still existed.
func deleteConntrack(k *kernel.Kernel, entries []conntrackEntry) (int, error) {
	if len(entries) == 0 {
		return 0, nil
	}
	var b rtnetlink.Batch
	for _, e := range entries {
		b.Add(conntrackSubsystem|nl.IPCTNL_MSG_CT_DELETE, 0, e.message[:nl.SizeofNfgenmsg])
		for kind, value := range rtnetlink.Attributes(e.message[nl.SizeofNfgenmsg:]) {
			switch kind {
			case nl.CTA_TUPLE_ORIG, nl.CTA_ZONE, nl.CTA_ID:
				// Include the entry's ID, so that a newer connection with the same ports is not
				// deleted by mistake.
				b.Attr(kind, value)
			}
		}
	}
	n, err := withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (n int, err error) {
		for _, deleteErr := range c.Run(&b, false) {
			switch {
			case deleteErr == nil:
				n++
			case !errors.Is(deleteErr, unix.ENOENT): // ENOENT means that the entry has already expired.
				err = deleteErr
			}
		}
		return n, err
	})
	if err != nil {
		return n, fmt.Errorf("flush tracked connections (%d done): %w", n, err)
	}
	return n, nil
}

func forEachFlow(c *rtnetlink.Conn, deadline time.Time, fn func(f flow, entry []byte)) error {
	header := make([]byte, nl.SizeofNfgenmsg) // AF_UNSPEC selects all families
	return c.Dump(rtnetlink.DumpRequest(conntrackSubsystem|nl.IPCTNL_MSG_CT_GET, header), deadline, func(entry []byte) {
		if len(entry) >= nl.SizeofNfgenmsg {
			fn(parseFlow(entry), entry)
		}
	})
}

const conntrackSubsystem = unix.NFNL_SUBSYS_CTNETLINK << 8

// A flow is a conntrack entry.
type flow struct {
	// The addresses of the original and reply directions. Without NAT, each is the reverse of the
	// other.
	orig, reply addrPair
	status      uint32
	isTCP       bool
}

// Bits of flow.status, from include/uapi/linux/netfilter/nf_conntrack_common.h.
const (
	statusSeenReply = 1 << 1
	statusSourceNAT = 1 << 4
	statusDestNAT   = 1 << 5
)

func (f flow) hasReply() bool { return f.status&statusSeenReply != 0 }

// hasDestNAT and hasSourceNAT report whether NAT changes an address or port of the flow. IPVS
// rewrites the addresses without setting the status bits.
func (f flow) hasDestNAT() bool   { return f.status&statusDestNAT != 0 || f.reply.src != f.orig.dst }
func (f flow) hasSourceNAT() bool { return f.status&statusSourceNAT != 0 || f.reply.dst != f.orig.src }

func parseFlow(entry []byte) (f flow) {
	for kind, value := range rtnetlink.Attributes(entry[nl.SizeofNfgenmsg:]) {
		switch kind {
		case nl.CTA_TUPLE_ORIG:
			f.orig = parseTuple(value)
			f.isTCP = isTCPTuple(value)
		case nl.CTA_TUPLE_REPLY:
			f.reply = parseTuple(value)
		case nl.CTA_STATUS:
			if len(value) == 4 {
				f.status = binary.BigEndian.Uint32(value)
			}
		}
	}
	return f
}

// natPeer returns the peer that sees this host as one of the wanted addresses because of NAT on
// this flow. ok is false if the flow has no such NAT.
func (f flow) natPeer(wanted map[netip.Addr]bool) (peer netip.Addr, ok bool) {
	switch {
	case wanted[f.orig.dst] && f.orig.dst != f.reply.src:
		// Destination NAT, such as a published port.
		return f.orig.src, true
	case wanted[f.reply.dst] && f.reply.dst != f.orig.src: // source NAT to the VIP
		return f.reply.src, true
	}
	return peer, false
}

// An addrPair holds the source and destination addresses of one direction of a flow.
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

func isTCPTuple(tuple []byte) bool {
	number := rtnetlink.NestedAttr(tuple, nl.CTA_TUPLE_PROTO, nl.CTA_PROTO_NUM)
	return len(number) == 1 && number[0] == unix.IPPROTO_TCP
}
