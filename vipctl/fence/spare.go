package fence

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// spared reports whether a device can do without the fence. With tcx none is spared, because the fence disturbs nobody
// there. With clsact the fence takes the only place that a device has for the queueing disciplines clsact and ingress,
// and programs that limit the bandwidth of containers and virtual machines need ingress there.
//
// A spared device is the port by which a container or a virtual machine is on a bridge. The bridge takes the frames
// that come in there, and they reach this host only by the incoming side of the bridge's own device. What this host
// sends to the container leaves by the outgoing side of that device, because the port has no address and so no route.
// The bridge's device has the fence.
//
// Ports of other kinds, such as a network card, are covered all the same. If one is taken out of its bridge while this
// process is frozen, it leads to a LAN.
func (f *Fence) isExempt(d device) bool {
	return f.Kind() == Clsact && f.isGuestOnly(d) && isBridgePort(d.index)
}

// inside reports whether a device leads to a container or a virtual machine of this host, and has nothing to do with a
// group. If such a device has ingress, the fence on its incoming side is enough: this host answers nobody there, and
// what it sends there by itself stays on this host.
//
// That is not true for a network card, even if no group is on it. A server that speaks as a virtual address goes on
// doing so when the lease is over, and its clients may be behind any card.
func (f *Fence) isGuestOnly(d device) bool {
	return d.guest && !f.required[d.index] && !hasAddress(d.index)
}

// onBridge reports whether a device is a port of a bridge. It asks the kernel, because what is known about the device
// may be out of date.
func isBridgePort(index int) bool {
	port, err := netlink.LinkByIndex(index)
	if err != nil || port.Attrs().MasterIndex == 0 {
		return false
	}
	master, err := netlink.LinkByIndex(port.Attrs().MasterIndex)
	return err == nil && master.Type() == "bridge"
}

// hasAddress reports whether a device has an address besides the link-local one that IPv6 gives to each device. If that
// cannot be found out, it returns true. The kernel leaves out the addresses of other devices, of which there may be
// many.
func hasAddress(index int) bool {
	c, err := rtnetlink.Open(unix.NETLINK_ROUTE)
	if err != nil {
		return true
	}
	defer c.Close()
	found := false
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		// This is struct ifaddrmsg: family, prefix length, flags, scope, index.
		list := rtnetlink.List(unix.RTM_GETADDR, binary.NativeEndian.AppendUint32([]byte{family, 0, 0, 0}, uint32(index)))
		err := c.Ask(list, time.Time{}, func(entry []byte) {
			for kind, value := range rtnetlink.Attributes(entry[unix.SizeofIfAddrmsg:]) {
				a, ok := netip.AddrFromSlice(value)
				found = found || ok && kind == unix.IFA_ADDRESS && !(a.Is6() && a.IsLinkLocalUnicast())
			}
		})
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // other devices have changed, and the list has everything about this one
			return true
		}
	}
	return found
}
