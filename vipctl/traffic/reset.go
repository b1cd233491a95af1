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

// resetTime bounds one call of ResetConnections, because an address that is leaving must not wait for a host with very many
// connections.
const resetTimeout = 500 * time.Millisecond

// A sockets is a kind of sockets that can be ended.
type socketKind struct {
	protocol byte
	states   uint32 // of include/net/tcp_states.h, which UDP uses too
	name     string
	kconfig  string // of the kernel, to list them
}

// tcpConnections are the TCP connections at whose other end somebody waits for this host. Listening sockets stay as they are,
// because the service is needed again when its address comes back.
var tcpConnections = socketKind{unix.IPPROTO_TCP, resetStates, "TCP", "CONFIG_INET_TCP_DIAG"}

const resetStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_SYN_SENT | 1<<unix.BPF_TCP_SYN_RECV |
	1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_FIN_WAIT2 | 1<<unix.BPF_TCP_CLOSE_WAIT |
	1<<unix.BPF_TCP_LAST_ACK | 1<<unix.BPF_TCP_CLOSING

// ResetConnections ends every TCP connection whose local address is one of these, also IPv4 ones of IPv6 sockets, and returns how
// many there were. The other end is told by a reset. For that the address must still be on this host, and its fence open.
// Programs here see ECONNABORTED. Connections that are made meanwhile may be missed.
//
// It takes at most half a second, and if that is not enough, the error says so. The error wraps errors.ErrUnsupported if the
// kernel cannot do it (CONFIG_INET_DIAG_DESTROY, Linux 4.5).
func ResetConnections(k *kernel.Kernel, addrs []netip.Addr) (int, error) {
	return closeSockets(k, tcpConnections, addrs)
}

// end ends the sockets of a protocol whose local address is one of these.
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

// devicesFor returns the addresses without their zones. An address with a zone has the numbers of the devices on which a
// connection can have it, and any other one has none.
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
		linksByAddr[plain] = append(linksByAddr[plain], noDevice) // without any device it would stand for all
		for index, l := range links {
			if l.Name == a.Zone() || slices.Contains(l.AltNames, a.Zone()) || links[l.VirtualOn].Name == a.Zone() {
				linksByAddr[plain] = append(linksByAddr[plain], index)
			}
		}
	}
	return linksByAddr, nil
}

// noDevice is the number of no device.
const noDevice = -1

// ask opens a socket for one question. If the answer is a list that is not read to its end, the rest of it still waits in the
// socket, so no other question can use that.
func withNetlinkConn(k *kernel.Kernel, protocol int, fn func(*rtnetlink.Conn) (int, error)) (n int, err error) {
	var c *rtnetlink.Conn
	if err := k.In(func() (err error) {
		c, err = rtnetlink.Open(protocol)
		return err
	}); err != nil {
		return 0, err
	}
	n, err = fn(c)
	return n, errors.Join(err, c.Close())
}

var errTooSlow = fmt.Errorf("not done within %s; the others end when the programs at the other end find the address elsewhere", resetTimeout)

func destroyMatching(c *rtnetlink.Conn, kind socketKind, wanted map[netip.Addr][]int, deadline time.Time) (n int, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		found, err := listSockets(c, kind, family, wanted, deadline)
		if errors.Is(err, unix.ENOENT) {
			err = fmt.Errorf("this kernel does not list %s sockets (%s): %w", kind.name, kind.kconfig, errors.ErrUnsupported)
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

// A socketID is struct inet_diag_sockid of include/uapi/linux/inet_diag.h. It has ports, addresses, the device, and a number that
// no later socket with the same ports has.
type socketID [48]byte

// local returns the address on this side, and peer that on the other.
func (id socketID) local(family byte) netip.Addr { return parseAddr(id[4:], family) }
func (id socketID) peer(family byte) netip.Addr  { return parseAddr(id[20:], family) }

func parseAddr(b []byte, family byte) netip.Addr {
	if family == unix.AF_INET {
		return netip.AddrFrom4([4]byte(b))
	}
	return netip.AddrFrom16([16]byte(b)).Unmap()
}

// device returns the number of the device to which the socket is bound, or 0. The kernel binds connections of link-local addresses.
func (id socketID) device() int { return int(rtnetlink.Uint32(id[36:])) }

// diagRequest is struct inet_diag_req_v2.
func diagRequest(family, protocol byte, states uint32, id socketID) []byte {
	b := binary.NativeEndian.AppendUint32([]byte{family, protocol, 0, 0}, states)
	return append(b, id[:]...)
}

const (
	sockDiagByFamily    = 20 // SOCK_DIAG_BY_FAMILY of include/uapi/linux/sock_diag.h
	inetDiagReqBytecode = 1  // of include/uapi/linux/inet_diag.h
	sizeofInetDiagMsg   = 72
)

// connections lists the connections of a family with such local addresses. The kernel filters them by networks that contain the
// addresses, so a host's other connections cost little.
func listSockets(c *rtnetlink.Conn, kind socketKind, family byte, wanted map[netip.Addr][]int, deadline time.Time) (found []socketID, err error) {
	filter := buildDiagFilter(family, wanted)
	if filter == nil {
		return nil, nil
	}
	list := rtnetlink.List(sockDiagByFamily, diagRequest(family, kind.protocol, kind.states, socketID{}))
	list.Attr(inetDiagReqBytecode, filter)
	err = c.Ask(list, deadline, func(entry []byte) {
		if len(entry) < sizeofInetDiagMsg || entry[0] != family {
			return
		}
		id := socketID(entry[4:52])
		if links, ok := wanted[id.local(family)]; ok && (len(links) == 0 || slices.Contains(links, id.device())) {
			found = append(found, id)
		}
	})
	return found, err
}

// destroy ends connections, and counts those that still existed.
func destroySockets(c *rtnetlink.Conn, kind socketKind, family byte, found []socketID, deadline time.Time) (n int, err error) {
	const batchSize = 128 // after that many it checks the time
	for batch := range slices.Chunk(found, batchSize) {
		if time.Now().After(deadline) {
			return n, errTooSlow
		}
		var b rtnetlink.Batch
		for _, id := range batch {
			b.Add(unix.SOCK_DESTROY, 0, diagRequest(family, kind.protocol, 0, id))
		}
		for _, err := range c.Run(&b, false) {
			switch {
			case err == nil:
				n++
			case errors.Is(err, unix.ENOENT): // ended by itself
			case errors.Is(err, unix.EOPNOTSUPP):
				return n, fmt.Errorf("this kernel cannot (CONFIG_INET_DIAG_DESTROY): %w", errors.ErrUnsupported)
			default:
				return n, err
			}
		}
	}
	return n, nil
}

// filterNetworks is the largest number of networks with which the kernel compares each connection. For more addresses wider
// networks are used, and connections with other addresses are left out here.
const maxFilterNetworks = 16

// networksAround returns at most this many networks that contain all the addresses of a family.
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

// The filter's instructions, of include/uapi/linux/inet_diag.h.
const (
	bcJump       = 1 // INET_DIAG_BC_JMP
	bcSource     = 7 // INET_DIAG_BC_S_COND
	sizeofBcOp   = 4 // struct inet_diag_bc_op: code, how far on if so, how far on if not
	sizeofBcHost = 8 // struct inet_diag_hostcond without its address: family, length, padding, port
)

// filterOf returns a program for the kernel that accepts connections with a local address in one of the networks around the
// wanted ones. It returns nil if there are none in the family. A program accepts if it ends just behind its last instruction, and
// refuses if it ends further on.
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
	// In IPv6 sockets too, for which the kernel compares IPv4 networks with mapped addresses.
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
		otherwise := cond + sizeofBcOp // the next network
		if i == len(nets)-1 {
			otherwise += sizeofBcOp // beyond the end
		}
		b = append(b, bcSource, byte(cond))
		b = binary.NativeEndian.AppendUint16(b, uint16(otherwise))
		b = append(b, byte(nl.GetIPFamily(n.Addr().AsSlice())), byte(n.Bits()), 0, 0)
		b = binary.NativeEndian.AppendUint32(b, ^uint32(0)) // any port
		b = append(b, n.Addr().AsSlice()...)
		b = append(b, bcJump, sizeofBcOp)
		b = binary.NativeEndian.AppendUint16(b, uint16(size-len(b)+2)) // just behind the end
	}
	return b
}
