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
type Use struct {
	Device             string
	Serves             []netip.Addr
	Single             []netip.Addr // those of the IPv4 addresses that come without a network
	Led                []netip.Addr // those that bring routes or rules with them, by which the kernel answers then
	Adverts4, Adverts6 bool         // whether adverts go out here by multicast
	VMAC               bool         // whether some of them have a virtual MAC address as their source
}

// Devices adds to the facts the devices that the document's groups use on this host, and how long frames can wait in their
// queues.
func Devices(f *doctor.Facts, doc fsm.Document, k *kernel.Kernel) {
	waits, err := traffic.Waits(k)
	if err != nil {
		f.Unknown = append(f.Unknown, doctor.Unlooked{ID: "queue", Why: err.Error()})
	}
	f.Devices = Describe(Uses(doc, Look(k)), waits)
}

// Describe reads the state and the sysctls of the devices. waits says how long frames can wait in the queues of some of them.
func Describe(uses []Use, waits map[string]vipctl.Wait) []doctor.Device {
	var out []doctor.Device
	for _, u := range uses {
		d := doctor.Device{Name: u.Device, Serves: humanize.Texts(u.Serves), Adverts4: u.Adverts4, Adverts6: u.Adverts6, VMAC: u.VMAC}
		if l, err := netlink.LinkByName(u.Device); err == nil {
			a := l.Attrs()
			d.Index, d.MTU, d.MAC = a.Index, a.MTU, a.HardwareAddr.String()
			d.Up, d.Carrier, d.NoARP = a.RawFlags&unix.IFF_UP != 0, a.RawFlags&unix.IFF_LOWER_UP != 0, a.RawFlags&unix.IFF_NOARP != 0
			d.Sysctls = effective(u.Device)
			d.Apart = apart(u, l)
			if d.Sysctls["rp_filter"] == 1 && !u.VMAC { // the device of a virtual MAC address has a setting of its own
				d.Refused = refused(u, l, d.Apart)
			}
			if w := waits[u.Device]; w.For > 0 {
				d.QueueMS, d.Queue = float64(w.For)/float64(time.Millisecond), w.Kind+" on "+w.Device
			}
		}
		out = append(out, d)
	}
	return out
}

// apart returns the single addresses that no network of the host on the device contains. The device of a virtual MAC address has no
// other networks than those of its own addresses.
func apart(u Use, l netlink.Link) (out []string) {
	if len(u.Single) == 0 {
		return nil
	}
	networks, err := netlink.AddrList(l, netlink.FAMILY_V4)
	if err != nil {
		return nil // it is not known
	}
	networks = slices.DeleteFunc(networks, func(n netlink.Addr) bool { ones, bits := n.Mask.Size(); return ones == bits })
	for _, a := range u.Single {
		if u.VMAC || !slices.ContainsFunc(networks, func(n netlink.Addr) bool { return n.Contains(a.AsSlice()) }) {
			out = append(out, a.String())
		}
	}
	return out
}

// refused returns the IPv4 addresses for which the kernel drops what clients send by the device. The kernel's own routing says so: nothing
// is sent, and a node can ask before it has the address. Then the question is about a broadcast, which is judged alike.
func refused(u Use, l netlink.Link, apart []string) (out []string) {
	all, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	routes, rerr := netlink.RouteList(l, netlink.FAMILY_V4)
	if err != nil || rerr != nil {
		return nil // it is not known
	}
	for _, a := range u.Serves {
		ip, to := net.IP(a.AsSlice()), net.IPv4bcast
		if slices.ContainsFunc(all, func(n netlink.Addr) bool { return n.IP.Equal(ip) }) {
			to = ip
		} else if slices.Contains(u.Led, a) {
			continue // it will bring the way to its clients with it
		}
		alone := slices.Contains(apart, a.String())
		near := slices.ContainsFunc(all, func(n netlink.Addr) bool { return n.LinkIndex == l.Attrs().Index && n.Contains(ip) })
		if !a.Is4() || alone && len(routes) > 0 || !alone && !near { // clients come by other routes, or are in a network that it will bring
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
func ethernet(d doctor.Device) (mac net.HardwareAddr, ok bool) {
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
