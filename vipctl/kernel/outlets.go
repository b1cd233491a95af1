package kernel

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/linktopo"
	"github.com/quorate/quorate/internal/util/subnets"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// An Outlet is a device by which frames of this host reach other hosts.
type Outlet struct {
	LinkInfo
	Proxies bool // it answers ARP or Neighbor Solicitations for other hosts
	Private bool // it does so for hosts behind itself, which cannot hear each other
}

// Outlets returns the devices by which this host speaks to others. These are the devices on which it has an address in
// the network of one of the vips, the devices with these names, and all others that do not lead only to this host
// itself. If a container asks for a virtual address, its own host may answer in the name of that address, because
// nobody else hears it.
func (k *Kernel) Outlets(vips []netip.Addr, names []string) ([]Outlet, error) {
	list, err := rtnetlink.Dump("devices", k.nl.LinkList)
	if err != nil {
		return nil, err
	}
	v, err := k.Look()
	if err != nil {
		return nil, err
	}
	lan := map[int]bool{}
	k.configMu.Lock()
	for _, addr := range vips {
		for _, index := range subnets.LongestMatch(v.hostAddrsByLink, addr) {
			lan[index] = true
		}
	}
	k.configMu.Unlock()
	proxied, err := k.linksWithProxyEntries()
	if err != nil {
		return nil, err
	}
	hostOnly := linktopo.HostInternal(list)
	var out []Outlet
	for _, l := range list {
		a := l.Attrs()
		if a.RawFlags&unix.IFF_LOOPBACK != 0 || hostOnly[a.Index] && !lan[a.Index] && !slices.Contains(names, a.Name) {
			continue
		}
		private := k.isEnabled("ipv4", a.Name, "proxy_arp_pvlan")
		out = append(out, Outlet{InfoOf(a), private || proxied[a.Index] || k.hasProxySysctl(a.Name), private})
	}
	return out, nil
}

// DeviceTo returns the number of the device by which an address is reached, or false if there is no route.
func (k *Kernel) DeviceTo(addr netip.Addr) (int, bool) {
	routes, err := k.nl.RouteGet(addr.AsSlice())
	if err != nil || len(routes) == 0 {
		return 0, false
	}
	return routes[0].LinkIndex, true
}

// proxies reports whether the host answers on the device for hosts behind other devices.
func (k *Kernel) hasProxySysctl(link string) bool {
	return k.isEnabled("ipv4", "all", "proxy_arp") || k.isEnabled("ipv4", link, "proxy_arp") ||
		k.isEnabled("ipv6", "all", "proxy_ndp") || k.isEnabled("ipv6", link, "proxy_ndp")
}

// isOn reports whether a setting is on. One that cannot be read counts as off. Then an answer for another host is
// stopped like one for this host.
func (k *Kernel) isEnabled(version, device, name string) bool {
	value, err := k.Setting(version, device, name)
	return err == nil && value == "1"
}

// proxied returns the devices on which the host answers for single other addresses (ip neigh add proxy).
func (k *Kernel) linksWithProxyEntries() (map[int]bool, error) {
	links := map[int]bool{}
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		list, err := rtnetlink.Dump("neighbour proxies", func() ([]netlink.Neigh, error) { return k.nl.NeighProxyList(0, family) })
		if err != nil {
			return nil, err
		}
		for _, n := range list {
			links[n.LinkIndex] = true
		}
	}
	return links, nil
}
