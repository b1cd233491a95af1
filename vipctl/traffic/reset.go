package traffic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/vishvananda/netlink/nl"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// resetTimeout is the time limit for one call to ResetConnections, so that a very large number of
// connections cannot delay the release of a VIP.
const resetTimeout = 500 * time.Millisecond

// A socketKind selects sockets to terminate.
type socketKind struct {
	protocol byte
	states   uint32 // bit mask of states from include/net/tcp_states.h, which UDP also uses
	name     string
	kconfig  string // kernel option needed to list these sockets
}

// tcpConnections selects the TCP sockets whose peer would be left waiting if this host went silent.
// Listening sockets are excluded, because the service is needed again when the VIP returns.
var tcpConnections = socketKind{unix.IPPROTO_TCP, resetStates, "TCP", "CONFIG_INET_TCP_DIAG"}

const resetStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_SYN_SENT | 1<<unix.BPF_TCP_SYN_RECV |
	1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2 | 1<<unix.BPF_TCP_CLOSE_WAIT |
	1<<unix.BPF_TCP_LAST_ACK | 1<<unix.BPF_TCP_CLOSING

// ResetConnections resets every TCP connection whose local address is one of addrs, including IPv4
// connections on IPv6 sockets, and returns their number. Local programs see ECONNABORTED. The peer
// is sent an RST, provided that the address is still on this host and the fence still lets its
// packets out. Connections established during the call may be missed.
//
// With more than 128 connections, ResetConnections stops after half a second, and returns an error
// if that was not enough. The error wraps errors.ErrUnsupported if the kernel lacks support
// (CONFIG_INET_DIAG_DESTROY, Linux 4.5).
func ResetConnections(k *kernel.Kernel, addrs []netip.Addr) (int, error) {
	return closeSockets(k, tcpConnections, addrs)
}

// closeSockets terminates the sockets of one kind whose local address is one of addrs, and returns
// their number.
func closeSockets(k *kernel.Kernel, kind socketKind, addrs []netip.Addr) (int, error) {
	if len(addrs) == 0 {
		return 0, nil
	}
	linksByAddr, err := resolveZones(k, addrs)
	if err != nil {
		return 0, err
	}
	n, err := withNetlinkConn(k, unix.NETLINK_INET_DIAG, func(c *rtnetlink.Conn) (int, error) {
		return destroyMatching(c, kind, linksByAddr, time.Now().Add(resetTimeout))
	})
	if err != nil {
		return n, fmt.Errorf("reset connections (%d done): %w", n, err)
	}
	return n, nil
}

// resolveZones maps each address, without its zone, to the indexes of the interfaces that the zone
// refers to, including virtual MAC interfaces on top of them. An address without a zone maps to
// nil, which matches any interface.
func resolveZones(k *kernel.Kernel, addrs []netip.Addr) (map[netip.Addr][]int, error) {
	linksByAddr := make(map[netip.Addr][]int, len(addrs))
	var links map[int]kernel.LinkInfo
	for _, a := range addrs {
		if a.Zone() == "" {
			linksByAddr[a] = nil
			continue
		}
		if links == nil {
			var err error
			if links, err = k.Links(); err != nil {
				return nil, err
			}
		}
		plain := a.WithZone("")
		// Add a placeholder in case no interface matches the zone, because an empty list would
		// match every interface.
		linksByAddr[plain] = append(linksByAddr[plain], noDevice)
		for index, l := range links {
			if l.Name == a.Zone() || slices.Contains(l.AltNames, a.Zone()) || links[l.VirtualOn].Name == a.Zone() {
				linksByAddr[plain] = append(linksByAddr[plain], index)
			}
		}
	}
	return linksByAddr, nil
}

// noDevice is an index that matches no interface.
const noDevice = -1

// withNetlinkConn calls fn with a new netlink socket and closes the socket afterwards. The socket
// cannot be shared, because the rest of an abandoned dump stays queued in it.
func withNetlinkConn(k *kernel.Kernel, protocol int, fn func(*rtnetlink.Conn) (int, error)) (n int, err error) {
	var c *rtnetlink.Conn
	if err := k.InNamespace(func() (err error) {
		c, err = rtnetlink.Open(protocol)
		return err
	}); err != nil {
		return 0, err
	}
	n, err = fn(c)
	return n, errors.Join(err, c.Close())
}

var errTooSlow = fmt.Errorf("timed out after %s; the remaining connections are reset when their clients reach the new owner",
	resetTimeout)

func destroyMatching(
	c *rtnetlink.Conn, kind socketKind, wanted map[netip.Addr][]int, deadline time.Time,
) (n int, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		found, err := listSockets(c, kind, family, wanted, deadline)
		if errors.Is(err, unix.ENOENT) {
			err = fmt.Errorf("this kernel does not list %s sockets (%s): %w",
				kind.name, kind.kconfig, errors.ErrUnsupported)
		}
		if errors.Is(err, rtnetlink.ErrTooSlow) {
			err = errTooSlow
		}
		if err != nil {
			return n, err
		}
		done, err := destroySockets(c, kind, family, found, deadline)
		n += done
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// A socketID is struct inet_diag_sockid from include/uapi/linux/inet_diag.h. It holds the ports,
// the addresses, the interface index, and a cookie that distinguishes the socket from later ones
// with the same ports.
type socketID [48]byte

// A socket is an entry of a socket dump.
type socket struct {
	id    socketID
	state uint8 // from include/net/tcp_states.h
}

// conn returns both ends of the socket.
func (id socketID) conn(family byte) Conn {
	return Conn{
		Own:  netip.AddrPortFrom(id.local(family), binary.BigEndian.Uint16(id[:])),
		Peer: netip.AddrPortFrom(id.peer(family), binary.BigEndian.Uint16(id[2:])),
	}
}

// local and peer return the socket's local and remote address.
func (id socketID) local(family byte) netip.Addr { return parseAddr(id[4:], family) }
func (id socketID) peer(family byte) netip.Addr  { return parseAddr(id[20:], family) }

func parseAddr(b []byte, family byte) netip.Addr {
	if family == unix.AF_INET {
		return netip.AddrFrom4([4]byte(b))
	}
	return netip.AddrFrom16([16]byte(b)).Unmap()
}

// device returns the index of the interface to which the socket is bound, or 0. The kernel binds
// connections that use link-local addresses automatically.
func (id socketID) device() int { return int(rtnetlink.Uint32(id[36:])) }

// diagRequest encodes a struct inet_diag_req_v2.
func diagRequest(family, protocol byte, states uint32, id socketID) []byte {
	b := binary.NativeEndian.AppendUint32([]byte{family, protocol, 0, 0}, states)
	return append(b, id[:]...)
}

const (
	sockDiagByFamily    = 20 // SOCK_DIAG_BY_FAMILY in include/uapi/linux/sock_diag.h
	inetDiagReqBytecode = 1  // INET_DIAG_REQ_BYTECODE in include/uapi/linux/inet_diag.h
	sizeofInetDiagMsg   = 72
)

// listSockets lists the sockets of one kind and address family whose local address is in wanted.
// The kernel prefilters by networks that contain those addresses, so the host's other connections
// cost little.
func listSockets(
	c *rtnetlink.Conn, kind socketKind, family byte, wanted map[netip.Addr][]int, deadline time.Time,
) (found []socket, err error) {
	filter := buildDiagFilter(family, wanted)
	if filter == nil {
		return nil, nil
	}
	list := rtnetlink.DumpRequest(sockDiagByFamily, diagRequest(family, kind.protocol, kind.states, socketID{}))
	list.Attr(inetDiagReqBytecode, filter)
	err = c.Dump(list, deadline, func(entry []byte) {
		if len(entry) < sizeofInetDiagMsg || entry[0] != family {
			return
		}
		id := socketID(entry[4:52])
		if links, ok := wanted[id.local(family)]; ok && (len(links) == 0 || slices.Contains(links, id.device())) {
			found = append(found, socket{id, entry[1]})
		}
	})
	return found, err
}

// destroySockets terminates the given sockets and returns how many of them still existed.
func destroySockets(
	c *rtnetlink.Conn, kind socketKind, family byte, found []socket, deadline time.Time,
) (n int, err error) {
	// The deadline does not apply to a single batch, so that a process that is scheduled late still
	// resets a few connections.
	const batchSize = 128
	for batch := range slices.Chunk(found, batchSize) {
		if len(found) > batchSize && time.Now().After(deadline) {
			return n, errTooSlow
		}
		var b rtnetlink.Batch
		for _, s := range batch {
			b.Add(unix.SOCK_DESTROY, 0, diagRequest(family, kind.protocol, 0, s.id))
		}
		for _, err := range c.Run(&b, false) {
			switch {
			case err == nil:
				n++
			case errors.Is(err, unix.ENOENT): // already closed
			case errors.Is(err, unix.EOPNOTSUPP):
				return n, fmt.Errorf("this kernel lacks CONFIG_INET_DIAG_DESTROY: %w", errors.ErrUnsupported)
			default:
				return n, err
			}
		}
	}
	return n, nil
}

// maxFilterNetworks is the maximum number of networks per address family in the kernel filter that
// selects sockets. If there are more addresses than that, they are merged into wider networks, and
// listSockets discards the extra matches.
const maxFilterNetworks = 16

// coveringNetworks returns at most limit networks that together contain all of addrs, which must be
// of one address family.
func coveringNetworks(addrs []netip.Addr, limit int) []netip.Prefix {
	var nets []netip.Prefix
	for _, a := range addrs {
		nets = append(nets, netip.PrefixFrom(a, a.BitLen()))
	}
	for {
		slices.SortFunc(nets, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
		nets = slices.Compact(nets)
		if len(nets) <= limit {
			return nets
		}
		for i, n := range nets {
			nets[i] = netip.PrefixFrom(n.Addr(), n.Bits()-1).Masked()
		}
	}
}

// Filter opcodes and sizes from include/uapi/linux/inet_diag.h.
const (
	bcJump     = 1 // INET_DIAG_BC_JMP
	bcSource   = 7 // INET_DIAG_BC_S_COND
	sizeofBcOp = 4 // struct inet_diag_bc_op: opcode, jump if true, jump if false
	// Struct inet_diag_hostcond without the address: family, prefix length, padding, port.
	sizeofBcHost = 8
)

// buildDiagFilter returns inet_diag bytecode that accepts sockets whose local address is in a
// network covering the wanted addresses, or nil if no wanted address applies to the family. The
// bytecode accepts a socket by jumping exactly to its end, and rejects it by jumping past the end.
func buildDiagFilter(family byte, wanted map[netip.Addr][]int) []byte {
	var v4, v6 []netip.Addr
	for a := range wanted {
		switch {
		case a.Is4():
			v4 = append(v4, a)
		case family == unix.AF_INET6:
			v6 = append(v6, a)
		}
	}
	// IPv4 networks also apply to IPv6 sockets, where the kernel matches them against IPv4-mapped
	// addresses.
	nets := slices.Concat(coveringNetworks(v4, maxFilterNetworks), coveringNetworks(v6, maxFilterNetworks))
	if len(nets) == 0 {
		return nil
	}
	size := 0
	for _, n := range nets {
		size += sizeofBcOp + sizeofBcHost + n.Addr().BitLen()/8 + sizeofBcOp
	}
	b := make([]byte, 0, size)
	for i, n := range nets {
		cond := sizeofBcOp + sizeofBcHost + n.Addr().BitLen()/8
		otherwise := cond + sizeofBcOp // jump to the next network
		if i == len(nets)-1 {
			otherwise += sizeofBcOp // jump past the end to reject
		}
		b = append(b, bcSource, byte(cond))
		b = binary.NativeEndian.AppendUint16(b, uint16(otherwise))
		b = append(b, byte(nl.GetIPFamily(n.Addr().AsSlice())), byte(n.Bits()), 0, 0)
		b = binary.NativeEndian.AppendUint32(b, ^uint32(0)) // any port
		b = append(b, n.Addr().AsSlice()...)
		b = append(b, bcJump, sizeofBcOp)
		b = binary.NativeEndian.AppendUint16(b, uint16(size-len(b)+2)) // jump to the end to accept
	}
	return b
}
