package collect

import (
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Addresses that stand for a remote client in route lookups. Nothing is sent to them.
var (
	remoteClient4 = netip.MustParseAddr("203.0.113.251")
	remoteClient6 = netip.MustParseAddr("2001:db8:ffff:ffff::1")
)

// otherDefaultRoute returns the name of an interface other than l through which this host would
// reply to a remote client of one of the vips, or "" if there is none or that cannot be determined.
func (h *hostView) otherDefaultRoute(vips []netip.Addr, l netlink.Link) string {
	checked := map[netip.Addr]bool{}
	for _, vip := range vips {
		// A rule for the VIP usually exists to route it through its own interface.
		if vip.IsLinkLocalUnicast() || anyContains(h.ruleSources, vip) {
			continue
		}
		client := remoteClient4
		if vip.Is6() {
			client = remoteClient6
		}
		if checked[client] {
			continue
		}
		checked[client] = true
		routes, err := netlink.RouteGet(client.AsSlice())
		if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_UNICAST ||
			routes[0].LinkIndex == l.Attrs().Index {
			continue
		}
		if via, err := netlink.LinkByIndex(routes[0].LinkIndex); err == nil {
			return via.Attrs().Name
		}
	}
	return ""
}
