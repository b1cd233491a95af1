package fence

import (
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/linktopo"
)

// isExempt reports whether an interface should be left without the fence. With tcx no interface is
// exempt, because the fence does not interfere with other programs. With clsact the fence occupies
// the only slot for the clsact and ingress qdiscs, and tools that limit the bandwidth of containers
// and VMs need that slot for ingress.
//
// An exempt interface is the bridge port of a container or VM. This is safe because the bridge
// interface itself has the fence. Frames that arrive on the port reach this host only through the
// bridge's ingress. Frames that this host sends to the guest leave through the bridge's egress,
// because the port has no address and hence no route.
//
// Other bridge ports, such as NICs, are not exempt. If one were removed from its bridge while this
// process is frozen, it would lead directly to a LAN.
func (f *Fence) isExempt(d device) bool {
	return f.AttachMode() == Clsact && f.isGuestOnly(d) && isBridgePort(d.index)
}

// isGuestOnly reports whether an interface leads to a local container or VM, has no address, and is
// not used by any group. If the ingress qdisc on such an interface prevents attaching the egress
// program, the ingress program alone is enough: the host replies to no requests there, and traffic
// that it originates there never leaves the machine.
//
// This does not hold for a NIC, even one without a group. A server that sends from a VIP keeps
// doing so after the lease expires, and its clients may be behind any NIC.
func (f *Fence) isGuestOnly(d device) bool {
	return d.guest && !f.required[d.index] && !hasAddress(d.index)
}

// isBridgePort reports whether an interface is a bridge port. It queries the kernel, because cached
// state may be out of date.
func isBridgePort(index int) bool {
	port, err := netlink.LinkByIndex(index)
	if err != nil || port.Attrs().MasterIndex == 0 {
		return false
	}
	master, err := netlink.LinkByIndex(port.Attrs().MasterIndex)
	return err == nil && master.Type() == "bridge"
}

// hasAddress reports whether an interface has an address other than IPv6 link-local ones, which
// every interface gets. It returns true if the query fails.
func hasAddress(index int) bool {
	found := false
	err := forEachAddress(index, func(linktopo.Address) { found = true })
	return err != nil || found
}
