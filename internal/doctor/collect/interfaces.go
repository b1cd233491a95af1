package collect

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/host/offload"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/traffic"
)

// An InterfaceUse describes how the cluster uses a network interface.
type InterfaceUse struct {
	Interface string
	VIPs      []netip.Addr
	Prefixes  []netip.Prefix // the VIPs with their prefix lengths
	Slash32   []netip.Addr   // the IPv4 VIPs with a prefix length of 32
	// The VIPs whose group installs routes or rules, which then decide the return path.
	WithRoutes         []netip.Addr
	Keeping            []netip.Addr // the VIPs whose group has keep_connections
	Adverts4, Adverts6 bool         // whether VRRP adverts are multicast on the interface
	Unicast            bool         // whether any group sends unicast VRRP adverts
	VMAC               bool         // whether any group uses a virtual MAC address
}

// AddInterfaces sets f.Interfaces to the interfaces that the groups in doc use on this host,
// including their queueing delays and receive offloads.
func AddInterfaces(f *doctor.Facts, doc fsm.Document, k *kernel.Kernel) {
	delays, err := traffic.QueueDelays(k)
	if err != nil {
		f.Skipped = append(f.Skipped, doctor.SkippedCheck{ID: finding.Queue, Reason: err.Error()})
	}
	f.Interfaces = DescribeInterfaces(InterfaceUses(doc, NewInterfaceResolver(k)), delays)
	addCoalescingNICs(f, k, offload.CoalescingNICs)
}

// addCoalescingNICs sets CoalescingNICs, from the result of find, for those of f.Interfaces that
// carry a group with keep_connections.
func addCoalescingNICs(f *doctor.Facts, k *kernel.Kernel, find func(*kernel.Kernel) (map[string][]string, error)) {
	if !slices.ContainsFunc(f.Interfaces, func(d doctor.Interface) bool { return d.KeepsConnections }) {
		return
	}
	byLink, err := find(k)
	if err != nil {
		f.Skipped = append(f.Skipped, doctor.SkippedCheck{ID: finding.KeepConnections, Reason: err.Error()})
		return
	}
	for i, d := range f.Interfaces {
		// The configuration may use an alternative name of the interface.
		if link, err := k.Link(d.Name); err == nil && d.KeepsConnections {
			f.Interfaces[i].CoalescingNICs = byLink[link.Name]
		}
	}
}

// DescribeInterfaces reads the link state and sysctls of the given interfaces. delays holds the
// maximum queueing delay by interface name and need not cover all of them.
func DescribeInterfaces(uses []InterfaceUse, delays map[string]vipctl.EgressQueueDelay) []doctor.Interface {
	var out []doctor.Interface
	subnets := readSubnetMap(uses)
	for _, u := range uses {
		d := doctor.Interface{
			Name:     u.Interface,
			VIPs:     humanize.Strings(u.VIPs),
			Adverts4: u.Adverts4,
			Adverts6: u.Adverts6,
			Unicast:  u.Unicast,
			VMAC:     u.VMAC,
		}
		if l, err := netlink.LinkByName(u.Interface); err == nil {
			a := l.Attrs()
			d.Index = a.Index
			d.MTU = a.MTU
			d.MAC = a.HardwareAddr.String()
			d.Up = a.RawFlags&unix.IFF_UP != 0
			d.Carrier = a.RawFlags&unix.IFF_LOWER_UP != 0
			d.NoARP = a.RawFlags&unix.IFF_NOARP != 0
			d.Sysctls = effectiveSysctls(a.Name) // u.Interface may be an alternative name
			d.OffSubnet = offSubnetVIPs(u, l)
			d.Misrouted, d.ReturnPath = misroutedVIPs(u, l)
			d.Misplaced = subnets.misplacedVIPs(u.Prefixes, l)
			d.KeepsConnections = len(u.Keeping) > 0
			d.DefaultRouteVia = otherDefaultRoute(u.Keeping, l)
			// Check only strict rp_filter. Skip virtual MAC interfaces, which have their own
			// setting.
			if d.Sysctls["rp_filter"] == 1 && !u.VMAC {
				d.RPFiltered = rpFilteredVIPs(u, l, d.OffSubnet)
			}
			if w := delays[u.Interface]; w.For > 0 {
				d.QueueDelayMS = float64(w.For) / float64(time.Millisecond)
				d.Queue = w.Kind + " on " + w.Device
			}
		}
		out = append(out, d)
	}
	return out
}

// offSubnetVIPs returns the /32 VIPs that are in none of the host's subnets on the interface. With
// a virtual MAC address that is all of them, because a virtual MAC interface has no subnets other
// than those of its VIPs.
func offSubnetVIPs(u InterfaceUse, l netlink.Link) (out []string) {
	if len(u.Slash32) == 0 {
		return nil
	}
	networks, err := listAddrs(l, netlink.FAMILY_V4)
	if err != nil {
		return nil // the host's subnets are unknown, so report nothing
	}
	networks = slices.DeleteFunc(networks, func(n netlink.Addr) bool {
		ones, bits := n.Mask.Size()
		return ones == bits
	})
	for _, a := range u.Slash32 {
		if u.VMAC || !slices.ContainsFunc(networks, func(n netlink.Addr) bool { return n.Contains(a.AsSlice()) }) {
			out = append(out, a.String())
		}
	}
	return out
}

// rpFilteredVIPs returns the IPv4 VIPs for which the kernel drops client packets that arrive on the
// interface. It uses route lookups, so nothing is sent. If the node does not hold a VIP, it looks
// up the broadcast address instead, to which the kernel applies the same source validation.
func rpFilteredVIPs(u InterfaceUse, l netlink.Link, offSubnet []string) (out []string) {
	all, err := listAddrs(nil, netlink.FAMILY_V4)
	routes, rerr := rtnetlink.Dump("routes", func() ([]netlink.Route, error) {
		return netlink.RouteList(l, netlink.FAMILY_V4)
	})
	if err != nil || rerr != nil {
		return nil // the addresses or routes are unknown, so report nothing
	}
	for _, a := range u.VIPs {
		ip := net.IP(a.AsSlice())
		to := net.IPv4bcast
		if slices.ContainsFunc(all, func(n netlink.Addr) bool { return n.IP.Equal(ip) }) {
			to = ip
		} else if slices.Contains(u.WithRoutes, a) {
			continue // the group will install its own return route
		}
		isOffSubnet := slices.Contains(offSubnet, a.String())
		onSubnet := slices.ContainsFunc(all, func(n netlink.Addr) bool {
			return n.LinkIndex == l.Attrs().Index && n.Contains(ip)
		})
		// Skip the VIP if its clients come through other routes, or are in a subnet that the VIP
		// itself will add.
		usesOtherRoutes := isOffSubnet && len(routes) > 0
		addsOwnSubnet := !isOffSubnet && !onSubnet
		if !a.Is4() || usesOtherRoutes || addsOwnSubnet {
			continue
		}
		// Test whether the kernel would drop packets from clients near the VIP. Try three client
		// addresses, because a single one might belong to this host.
		drops := func(bit byte) bool {
			from := slices.Clone(ip)
			from[3] ^= bit
			_, err := netlink.RouteGetWithOptions(to, &netlink.RouteGetOptions{Iif: l.Attrs().Name, SrcAddr: from})
			return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EXDEV)
		}
		if drops(2) && drops(4) && drops(8) {
			out = append(out, a.String())
		}
	}
	return out
}

// usableEthernetMAC returns the interface's MAC address and reports whether the interface can
// currently send and receive Ethernet frames.
func usableEthernetMAC(d doctor.Interface) (mac net.HardwareAddr, ok bool) {
	mac, err := net.ParseMAC(d.MAC)
	isEthernet := err == nil && len(mac) == 6 && mac.String() != "00:00:00:00:00:00"
	isRunning := d.Index != 0 && d.Up && d.Carrier
	return mac, isEthernet && isRunning && !d.NoARP
}

// RouteMTU returns the kernel's path MTU for the given destination in bytes, or 0 if it is unknown.
func RouteMTU(to netip.AddrPort) (mtu int) {
	// Connecting a UDP socket sends nothing.
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return 0
	}
	defer conn.Close()
	level := unix.IPPROTO_IP
	option := unix.IP_MTU
	if !to.Addr().Unmap().Is4() {
		level = unix.IPPROTO_IPV6
		option = unix.IPV6_MTU
	}
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) })
	}
	return max(mtu, 0)
}
