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
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A Use says what the cluster uses a device for.
type InterfaceUse struct {
	Interface          string
	VIPs               []netip.Addr
	Slash32            []netip.Addr // those of the IPv4 addresses that come without a network
	WithRoutes         []netip.Addr // those that bring routes or rules with them, by which the kernel answers then
	Adverts4, Adverts6 bool         // whether adverts go out here by multicast
	VMAC               bool         // whether some of them have a virtual MAC address as their source
}

// Devices adds to the facts the devices that the document's groups use on this host, and how long frames can wait in their
// queues.
func AddInterfaces(f *doctor.Facts, doc fsm.Document, k *kernel.Kernel) {
	waits, err := traffic.Waits(k)
	if err != nil {
		f.Skipped = append(f.Skipped, doctor.SkippedCheck{ID: "queue", Reason: err.Error()})
	}
	f.Interfaces = DescribeInterfaces(InterfaceUses(doc, NewInterfaceResolver(k)), waits)
}

// Describe reads the state and the sysctls of the devices. waits says how long frames can wait in the queues of some of them.
func DescribeInterfaces(uses []InterfaceUse, waits map[string]vipctl.Wait) []doctor.Interface {
	var out []doctor.Interface
	for _, u := range uses {
		d := doctor.Interface{Name: u.Interface, VIPs: humanize.Strings(u.VIPs), Adverts4: u.Adverts4, Adverts6: u.Adverts6, VMAC: u.VMAC}
		if l, err := netlink.LinkByName(u.Interface); err == nil {
			a := l.Attrs()
			d.Index, d.MTU, d.MAC = a.Index, a.MTU, a.HardwareAddr.String()
			d.Up, d.Carrier, d.NoARP = a.RawFlags&unix.IFF_UP != 0, a.RawFlags&unix.IFF_LOWER_UP != 0, a.RawFlags&unix.IFF_NOARP != 0
			d.Sysctls = effectiveSysctls(u.Interface)
			d.OffSubnet = offSubnetVIPs(u, l)
			if d.Sysctls["rp_filter"] == 1 && !u.VMAC { // the device of a virtual MAC address has a setting of its own
				d.RPFiltered = rpFilteredVIPs(u, l, d.OffSubnet)
			}
			if w := waits[u.Interface]; w.For > 0 {
				d.QueueDelayMS, d.Queue = float64(w.For)/float64(time.Millisecond), w.Kind+" on "+w.Device
			}
		}
		out = append(out, d)
	}
	return out
}

// apart returns the single addresses that no network of the host on the device contains. The device of a virtual MAC address has no
// other networks than those of its own addresses.
func offSubnetVIPs(u InterfaceUse, l netlink.Link) (out []string) {
	if len(u.Slash32) == 0 {
		return nil
	}
	networks, err := netlink.AddrList(l, netlink.FAMILY_V4)
	if err != nil {
		return nil // it is not known
	}
	networks = slices.DeleteFunc(networks, func(n netlink.Addr) bool { ones, bits := n.Mask.Size(); return ones == bits })
	for _, a := range u.Slash32 {
		if u.VMAC || !slices.ContainsFunc(networks, func(n netlink.Addr) bool { return n.Contains(a.AsSlice()) }) {
			out = append(out, a.String())
		}
	}
	return out
}

// refused returns the IPv4 addresses for which the kernel drops what clients send by the device. The kernel's own routing says so: nothing
// is sent, and a node can ask before it has the address. Then the question is about a broadcast, which is judged alike.
func rpFilteredVIPs(u InterfaceUse, l netlink.Link, offSubnet []string) (out []string) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	routes, rerr := netlink.RouteList(l, netlink.FAMILY_V4)
	if err != nil || rerr != nil {
		return nil // it is not known
	}
	for _, a := range u.VIPs {
		ip, to := net.IP(a.AsSlice()), net.IPv4bcast
		if slices.ContainsFunc(all, func(n netlink.Addr) bool { return n.IP.Equal(ip) }) {
			to = ip
		} else if slices.Contains(u.WithRoutes, a) {
			continue // it will bring the way to its clients with it
		}
		isOffSubnet := slices.Contains(offSubnet, a.String())
		onSubnet := slices.ContainsFunc(all, func(n netlink.Addr) bool { return n.LinkIndex == l.Attrs().Index && n.Contains(ip) })
		if !a.Is4() || isOffSubnet && len(routes) > 0 || !isOffSubnet && !onSubnet { // clients come by other routes, or are in a network that it will bring
			continue
		}
		drops := func(bit byte) bool { // of three others in its network the host itself may be one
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

// ethernet reports whether the device can send and receive Ethernet frames now, and returns its hardware address.
func usableEthernetMAC(d doctor.Interface) (mac net.HardwareAddr, ok bool) {
	mac, err := net.ParseMAC(d.MAC)
	return mac, err == nil && len(mac) == 6 && mac.String() != "00:00:00:00:00:00" && d.Index != 0 && d.Up && d.Carrier && !d.NoARP
}

// RouteMTU returns the size of the largest packet that this kernel would send to an address, in bytes. It returns 0 if the kernel
// does not know.
func RouteMTU(to netip.AddrPort) (mtu int) {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to)) // this sends nothing
	if err != nil {
		return 0
	}
	defer conn.Close()
	level, option := unix.IPPROTO_IP, unix.IP_MTU
	if !to.Addr().Unmap().Is4() {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) })
	}
	return max(mtu, 0)
}
