package traffic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// This file lists and destroys sockets with sock_diag(7).

// A socketKind selects the sockets of an address.
type socketKind struct {
	protocol byte
	states   uint32 // bit mask of states from include/net/tcp_states.h, which UDP also uses
	name     string
	kconfig  string // kernel option needed to list these sockets
	byPeer   bool   // the address is that of the socket's peer, instead of its own
	withInfo bool   // fill in socket.lastReceived
}

// tcpConnections selects the TCP sockets whose peer would be left waiting if this host went silent.
// Listening sockets are excluded, because the service is needed again when the VIP returns.
var tcpConnections = socketKind{
	protocol: unix.IPPROTO_TCP,
	states:   resetStates,
	name:     "TCP",
	kconfig:  "CONFIG_INET_TCP_DIAG",
}

const resetStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_SYN_SENT | 1<<unix.BPF_TCP_SYN_RECV |
	1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2 | 1<<unix.BPF_TCP_CLOSE_WAIT |
	1<<unix.BPF_TCP_LAST_ACK | 1<<unix.BPF_TCP_CLOSING

// resolveZones maps each address, without its zone, to the indexes of the interfaces that the zone
// refers to, including virtual MAC interfaces on top of them. An address without a zone maps to
// nil, which matches any interface.
func resolveZones(k *kernel.Kernel, addrs []netip.Addr) (map[netip.Addr][]int, error) {
	linksByAddr := make(map[netip.Addr][]int, len(addrs))
	byZone := map[string][]int{}
	for _, a := range addrs {
		zone := a.Zone()
		if zone == "" {
			linksByAddr[a] = nil
			continue
		}
		if byZone[zone] == nil {
			var err error
			if byZone[zone], err = zoneIndexes(k, zone); err != nil {
				return nil, err
			}
		}
		plain := a.WithZone("")
		linksByAddr[plain] = append(linksByAddr[plain], byZone[zone]...)
	}
	return linksByAddr, nil
}

// zoneIndexes returns the indexes of the named interface and of the virtual MAC interfaces on it.
func zoneIndexes(k *kernel.Kernel, zone string) ([]int, error) {
	link, err := k.Link(zone)
	if errors.Is(err, kernel.ErrNoLink) {
		return []int{noDevice}, nil // an empty list would match every interface
	}
	if err != nil {
		return nil, err
	}
	macvlans, err := k.DevicesOfKind("macvlan")
	if err != nil {
		return nil, err
	}
	indexes := []int{link.Index}
	for _, l := range macvlans {
		if kernel.InfoOf(l.Attrs()).VirtualOn == link.Index {
			indexes = append(indexes, l.Attrs().Index)
		}
	}
	return indexes, nil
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

// A socketID is struct inet_diag_sockid from include/uapi/linux/inet_diag.h. It holds the ports,
// the addresses, the interface index, and a cookie that distinguishes the socket from later ones
// with the same ports.
type socketID [48]byte

// A socket is an entry of a socket dump.
type socket struct {
	id     socketID
	family byte
	state  uint8 // from include/net/tcp_states.h
	// When the socket last accepted a segment, to within a kernel tick. It is zero if unknown.
	lastReceived time.Time
	isIPv6Only   bool // the option IPV6_V6ONLY of a listener
}

// conn returns both ends of the socket.
func (s socket) conn() Conn {
	return Conn{
		Own:  netip.AddrPortFrom(parseAddr(s.id[4:], s.family), binary.BigEndian.Uint16(s.id[:])),
		Peer: netip.AddrPortFrom(parseAddr(s.id[20:], s.family), binary.BigEndian.Uint16(s.id[2:])),
	}
}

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
func diagRequest(family byte, kind socketKind, id socketID) []byte {
	var extensions byte
	if kind.withInfo {
		extensions = 1 << (inetDiagInfo - 1)
	}
	b := binary.NativeEndian.AppendUint32([]byte{family, kind.protocol, extensions, 0}, kind.states)
	return append(b, id[:]...)
}

const (
	sockDiagByFamily    = 20 // SOCK_DIAG_BY_FAMILY in include/uapi/linux/sock_diag.h
	inetDiagReqBytecode = 1  // INET_DIAG_REQ_BYTECODE in include/uapi/linux/inet_diag.h
	inetDiagInfo        = 2  // INET_DIAG_INFO, the attribute with a struct tcp_info
	inetDiagV6Only      = 11 // INET_DIAG_SKV6ONLY
	sizeofInetDiagMsg   = 72
)

// forEachSocket calls fn for the sockets of one kind whose address is in wanted. The kernel
// prefilters by networks that contain those addresses, so the host's other connections cost little.
// The deadline applies as in rtnetlink.Conn.Dump, and includes the time that fn takes.
func forEachSocket(
	k *kernel.Kernel, kind socketKind, wanted map[netip.Addr][]int, deadline time.Time, fn func(socket),
) error {
	_, err := withNetlinkConn(k, unix.NETLINK_INET_DIAG, func(c *rtnetlink.Conn) (int, error) {
		for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
			filter := buildDiagFilter(family, kind, wanted)
			if filter == nil {
				continue
			}
			list := rtnetlink.DumpRequest(sockDiagByFamily, diagRequest(family, kind, socketID{}))
			list.Attr(inetDiagReqBytecode, filter)
			err := c.Dump(list, deadline, func(entry []byte) {
				if s, ok := parseSocket(entry); ok && s.family == family && kind.matches(s, wanted) {
					fn(s)
				}
			})
			if err != nil {
				return 0, err
			}
		}
		return 0, nil
	})
	if errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("this kernel does not list %s sockets (%s): %w", kind.name, kind.kconfig, errors.ErrUnsupported)
	}
	return err
}

// listSockets returns the sockets that forEachSocket finds, even after an error.
func listSockets(
	k *kernel.Kernel, kind socketKind, wanted map[netip.Addr][]int, deadline time.Time,
) (found []socket, err error) {
	err = forEachSocket(k, kind, wanted, deadline, func(s socket) { found = append(found, s) })
	return found, err
}

// matches reports whether the socket belongs to one of the wanted addresses; see resolveZones.
func (kind socketKind) matches(s socket, wanted map[netip.Addr][]int) bool {
	addr := s.conn().Own.Addr()
	if kind.byPeer {
		addr = s.conn().Peer.Addr()
	}
	links, ok := wanted[addr]
	return ok && (len(links) == 0 || slices.Contains(links, s.id.device()))
}

// parseSocket decodes a struct inet_diag_msg and its attributes.
func parseSocket(entry []byte) (s socket, ok bool) {
	if len(entry) < sizeofInetDiagMsg {
		return s, false
	}
	s = socket{id: socketID(entry[4:52]), family: entry[0], state: entry[1]}
	const (
		lastData = unsafe.Offsetof(unix.TCPInfo{}.Last_data_recv)
		lastACK  = unsafe.Offsetof(unix.TCPInfo{}.Last_ack_recv)
	)
	for kind, info := range rtnetlink.Attributes(entry[sizeofInetDiagMsg:]) {
		if kind == inetDiagV6Only && len(info) > 0 {
			s.isIPv6Only = info[0] != 0
		}
		// The times mean nothing until the peer has replied to the SYN.
		if kind == inetDiagInfo && len(info) >= int(lastACK)+4 && s.state != unix.BPF_TCP_SYN_SENT {
			idle := min(rtnetlink.Uint32(info[lastData:]), rtnetlink.Uint32(info[lastACK:]))
			s.lastReceived = time.Now().Add(-time.Duration(idle) * time.Millisecond)
		}
	}
	return s, true
}

// destroyBatchSize is the number of sockets that are destroyed between two checks of the deadline.
const destroyBatchSize = 128

// destroySockets terminates the given sockets and returns how many of them still existed. It returns
// rtnetlink.ErrTooSlow if the deadline passes. The deadline does not apply to the first batch, so
// that a process that is scheduled late still resets a few connections.
func destroySockets(k *kernel.Kernel, kind socketKind, sockets []socket, deadline time.Time) (int, error) {
	if len(sockets) == 0 {
		return 0, nil
	}
	return withNetlinkConn(k, unix.NETLINK_INET_DIAG, func(c *rtnetlink.Conn) (n int, err error) {
		isFirst := true
		for batch := range slices.Chunk(sockets, destroyBatchSize) {
			if !isFirst && time.Now().After(deadline) {
				return n, rtnetlink.ErrTooSlow
			}
			isFirst = false
			done, err := destroyBatch(c, kind, batch)
			n += done
			if err != nil {
				return n, err
			}
		}
		return n, nil
	})
}

func destroyBatch(c *rtnetlink.Conn, kind socketKind, sockets []socket) (n int, err error) {
	var b rtnetlink.Batch
	for _, s := range sockets {
		b.Add(unix.SOCK_DESTROY, 0, diagRequest(s.family, socketKind{protocol: kind.protocol}, s.id))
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
	return n, nil
}

// maxFilterNetworks is the maximum number of networks per address family in the kernel filter that
// selects sockets. If there are more addresses than that, they are merged into wider networks, and
// forEachSocket discards the extra matches.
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
	bcDest     = 8 // INET_DIAG_BC_D_COND
	sizeofBcOp = 4 // struct inet_diag_bc_op: opcode, jump if true, jump if false
	// Struct inet_diag_hostcond without the address: family, prefix length, padding, port.
	sizeofBcHost = 8
)

// buildDiagFilter returns inet_diag bytecode that accepts the sockets of a network covering the
// wanted addresses, or nil if no wanted address applies to the family. The bytecode accepts a socket
// by jumping exactly to its end, and rejects it by jumping past the end.
func buildDiagFilter(family byte, kind socketKind, wanted map[netip.Addr][]int) []byte {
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
	compare := byte(bcSource)
	if kind.byPeer {
		compare = bcDest
	}
	b := make([]byte, 0, size)
	for i, n := range nets {
		cond := sizeofBcOp + sizeofBcHost + n.Addr().BitLen()/8
		otherwise := cond + sizeofBcOp // jump to the next network
		if i == len(nets)-1 {
			otherwise += sizeofBcOp // jump past the end to reject
		}
		b = append(b, compare, byte(cond))
		b = binary.NativeEndian.AppendUint16(b, uint16(otherwise))
		b = append(b, byte(nl.GetIPFamily(n.Addr().AsSlice())), byte(n.Bits()), 0, 0)
		b = binary.NativeEndian.AppendUint32(b, ^uint32(0)) // any port
		b = append(b, n.Addr().AsSlice()...)
		b = append(b, bcJump, sizeofBcOp)
		b = binary.NativeEndian.AppendUint16(b, uint16(size-len(b)+2)) // jump to the end to accept
	}
	return b
}
