package collect

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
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
	WithVMAC           []netip.Addr // the VIPs whose group has a virtual MAC address
	Adverts4, Adverts6 bool         // whether VRRP adverts are multicast on the interface
	Unicast            bool         // whether any group sends unicast VRRP adverts
}

// AddInterfaces sets f.Interfaces to the interfaces that the groups in doc use on this host,
// including their queueing delays and receive offloads.
func AddInterfaces(f *doctor.Facts, doc fsm.Document, k *kernel.Kernel) {
	delays, err := traffic.QueueDelays(k)
	if err != nil {
		f.Skipped = append(f.Skipped, doctor.SkippedCheck{ID: finding.Queue, Reason: err.Error()})
	}
	f.Interfaces = DescribeInterfaces(k, InterfaceUses(doc, NewInterfaceResolver(k)), delays)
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
func DescribeInterfaces(
	k *kernel.Kernel, uses []InterfaceUse, delays map[string]vipctl.EgressQueueDelay,
) []doctor.Interface {
	var out []doctor.Interface
	host, hostErr := readHostView(k)
	var subnets subnetMap
	if hostErr == nil {
		subnets = newSubnetMap(host, uses)
	}
	for _, u := range uses {
		d := doctor.Interface{
			Name:     u.Interface,
			VIPs:     humanize.Strings(u.VIPs),
			Adverts4: u.Adverts4,
			Adverts6: u.Adverts6,
			Unicast:  u.Unicast,
			VMAC:     len(u.WithVMAC) > 0,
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
			d.KeepsConnections = len(u.Keeping) > 0
			if hostErr == nil { // otherwise the addresses or rules are unknown, so report nothing
				host.describeRouting(&d, u, l)
				d.Misplaced = subnets.misplacedVIPs(u.Prefixes, l)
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

// describeRouting sets the fields of d that tell how the host routes the traffic of the VIPs on l.
func (h *hostView) describeRouting(d *doctor.Interface, u InterfaceUse, l netlink.Link) {
	d.OffSubnet = h.offSubnetVIPs(u, l)
	d.Misrouted, d.ReturnPath = h.misroutedVIPs(u, l)
	d.Firewalled, d.FirewallChain = h.firewalledVIPs(u, l)
	d.DefaultRouteVia = h.otherDefaultRoute(u.Keeping, l)
	// Check only strict rp_filter. Skip virtual MAC interfaces, which have their own setting.
	if d.Sysctls["rp_filter"] == 1 && !d.VMAC {
		d.RPFiltered = h.rpFilteredVIPs(u, l, d.OffSubnet)
	}
}

// offSubnetVIPs returns the /32 VIPs that are in none of the host's subnets on the interface. With
// a virtual MAC address that is all of them, because a virtual MAC interface has no subnets other
// than those of its VIPs.
func (h *hostView) offSubnetVIPs(u InterfaceUse, l netlink.Link) (out []string) {
	subnets := h.subnetsOn(l)
	for _, a := range u.Slash32 {
		if len(u.WithVMAC) > 0 || !anyContains(subnets, a) {
			out = append(out, a.String())
		}
	}
	return out
}

// rpFilteredVIPs returns the IPv4 VIPs for which the kernel drops client packets that arrive on the
// interface. It uses route lookups, so nothing is sent. If the node does not hold a VIP, it looks
// up the broadcast address instead, to which the kernel applies the same source validation.
func (h *hostView) rpFilteredVIPs(u InterfaceUse, l netlink.Link, offSubnet []string) (out []string) {
	mayHaveRoutes := sync.OnceValue(func() bool { return h.mayHaveIPv4Routes(l) })
	for _, a := range u.VIPs {
		to := net.IPv4bcast
		if h.local[a] {
			to = a.AsSlice()
		} else if slices.Contains(u.WithRoutes, a) {
			continue // the group will install its own return route
		}
		isOffSubnet := slices.Contains(offSubnet, a.String())
		addsOwnSubnet := !isOffSubnet && !anyContains(h.prefixes[l.Attrs().Index], a)
		if !a.Is4() || addsOwnSubnet {
			continue
		}
		if isOffSubnet && mayHaveRoutes() {
			continue // the clients come through other routes
		}
		if dropsClientsNear(a, to, l) {
			out = append(out, a.String())
		}
	}
	return out
}

// mayHaveIPv4Routes returns false only if the host is known to have no IPv4 route through l.
func (h *hostView) mayHaveIPv4Routes(l netlink.Link) bool {
	// The route to a subnet of l usually settles the question without a walk of the table.
	for _, p := range h.subnetsOn(l) {
		if !p.Addr().Is4() {
			continue
		}
		other := p.Masked().Addr()
		if other == p.Addr() { // as in a /31
			other = other.Next()
		}
		if index, _ := h.kernel.RouteInterface(other); index == l.Attrs().Index {
			return true
		}
	}
	found, err := h.kernel.HasIPv4Route(l.Attrs().Index)
	return found || err != nil
}

// dropsClientsNear reports whether the kernel would drop packets to dst that arrive on l from clients
// near the IPv4 address vip. It tries three clients, because a single one might be this host.
func dropsClientsNear(vip netip.Addr, dst net.IP, l netlink.Link) bool {
	drops := func(bit byte) bool {
		from := vip.AsSlice()
		from[3] ^= bit
		_, err := netlink.RouteGetWithOptions(dst, &netlink.RouteGetOptions{Iif: l.Attrs().Name, SrcAddr: from})
		return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EXDEV)
	}
	return drops(2) && drops(4) && drops(8)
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
