package kernel

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// permanentMetric is the address metric (IFA_RT_PRIORITY, since Linux 4.18) of a permanent VIP.
// Other VIPs are recognized by their short lifetime. The metric takes the place of that lifetime,
// because unlike the mark Protocol it is stored by every supported kernel. Its only side effect is
// on the prefix route of an IPv4 VIP, which gets the same metric.
const permanentMetric = Protocol

// isPermanentVIP reports whether a quorate daemon added a without a lifetime.
func (s *Snapshot) isPermanentVIP(a address) bool { return a.permanent && s.isMarked(a) }

// readOnlySnapshot returns the addresses in the calling thread's network namespace. The result
// supports only the methods that need no Kernel.
func readOnlySnapshot() (*Snapshot, error) {
	conn, err := rtnetlink.Open(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open netlink: %w", err)
	}
	defer conn.Close()
	k := &Kernel{conn: conn, versionHasMarks: SupportsAddressProtocol()}
	return k.Snapshot()
}

// PermanentVIPs returns the addresses that any quorate daemon has added without a lifetime in the
// calling thread's network namespace, by interface index. It needs no privileges.
func PermanentVIPs() (map[int][]netip.Addr, error) {
	s, err := readOnlySnapshot()
	if err != nil {
		return nil, err
	}
	vips := map[int][]netip.Addr{}
	for _, a := range s.addresses {
		if s.isPermanentVIP(a) {
			vips[a.index] = append(vips[a.index], a.addr())
		}
	}
	return vips, nil
}

// HostSourceFor returns the host's own address from which to reach dst, if the kernel would choose
// a permanent IPv6 VIP. Such a VIP is a preferred address, but traffic from it stops when the lease
// ends. In all other cases, and if the host has no suitable address, HostSourceFor returns the zero
// Addr, and the choice is left to the kernel. It sends no packets.
func HostSourceFor(dst netip.Addr) netip.Addr {
	if !dst.Is6() || dst.Is4In6() || dst.IsLoopback() {
		return netip.Addr{}
	}
	const anyPort = 9
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(dst, anyPort)))
	if err != nil {
		return netip.Addr{} // the caller's own attempt fails in the same way
	}
	defer conn.Close()
	chosen := conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
	if chosen.WithZone("") == dst.WithZone("") {
		return netip.Addr{} // dst is on this host
	}
	zone := zoneIndex(chosen)
	if !mayBePermanentVIP(chosen, zone) {
		return netip.Addr{}
	}
	s, err := readOnlySnapshot()
	if err != nil {
		return netip.Addr{}
	}
	i := slices.IndexFunc(s.addresses, func(a address) bool {
		return a.addr() == chosen.WithZone("") && (zone == 0 || a.index == zone) && s.isPermanentVIP(a)
	})
	if i < 0 {
		return netip.Addr{}
	}
	return s.substituteSource(s.addresses[i], dst.WithZone("")).WithZone(chosen.Zone())
}

// mayBePermanentVIP looks up one IPv6 address, on the given interface or, for index 0, on any. It
// spares most callers a dump of all addresses, of which there can be thousands.
func mayBePermanentVIP(addr netip.Addr, index int) bool {
	conn, err := rtnetlink.Open(unix.NETLINK_ROUTE)
	if err != nil {
		return false
	}
	defer conn.Close()
	// struct ifaddrmsg: family, prefix length, flags, scope, index
	header := binary.NativeEndian.AppendUint32([]byte{unix.AF_INET6, 0, 0, 0}, uint32(index))
	var request rtnetlink.Batch
	request.Add(unix.RTM_GETADDR, 0, header)
	request.Attr(unix.IFA_ADDRESS, addr.AsSlice())
	found := false
	err = conn.Get(&request, func(entry []byte) {
		a, ok := parseAddress(entry)
		found = ok && a.permanent && a.metric == permanentMetric
	})
	return found || err != nil
}

// substituteSource returns the host's best address to use instead of the IPv6 address vip, or the
// zero Addr. Like RFC 6724, section 5, it prefers an address that is not deprecated, then one on the
// same interface, and then the longest matching prefix.
func (s *Snapshot) substituteSource(vip address, dst netip.Addr) (best netip.Addr) {
	const notDeprecated, sameInterface = 512, 256 // each outweighs all later criteria
	bestRank := -1
	for _, a := range s.addresses {
		sameScope := a.scope == vip.scope && (a.index == vip.index || !a.addr().IsLinkLocalUnicast())
		if !a.addr().Is6() || !sameScope || a.flags&unix.IFA_F_TENTATIVE != 0 || s.isMarked(a) {
			continue
		}
		rank := a.prefix.Bits()
		for rank > 0 && !netip.PrefixFrom(a.addr(), rank).Contains(dst) {
			rank--
		}
		if a.flags&unix.IFA_F_DEPRECATED == 0 {
			rank += notDeprecated
		}
		if a.index == vip.index {
			rank += sameInterface
		}
		if rank > bestRank {
			best = a.addr()
			bestRank = rank
		}
	}
	return best
}

// zoneIndex returns the index of the interface that is the zone of addr, or 0 if there is none.
func zoneIndex(addr netip.Addr) int {
	if addr.Zone() == "" {
		return 0
	}
	if index, err := rtnetlink.InterfaceIndex(addr.Zone()); err == nil {
		return index
	}
	index, _ := strconv.Atoi(addr.Zone()) // a zone can also be numeric
	return index
}

// BindHostSource is a net.Dialer.Control function that binds the socket to the result of
// HostSourceFor, if there is one.
func BindHostSource(_, address string, conn syscall.RawConn) error {
	dst, _ := netip.ParseAddrPort(address) // HostSourceFor accepts the zero Addr
	source := HostSourceFor(dst.Addr())
	if !source.IsValid() {
		return nil
	}
	var bindErr error
	err := conn.Control(func(fd uintptr) {
		bindErr = unix.Bind(int(fd), &unix.SockaddrInet6{Addr: source.As16(), ZoneId: uint32(zoneIndex(source))})
	})
	if bindErr != nil {
		return fmt.Errorf("bind to the host's address %s: %w", source, bindErr)
	}
	return err
}
