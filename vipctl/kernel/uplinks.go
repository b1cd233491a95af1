package kernel

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/linktopo"
	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// An Uplink is an egress interface through which this host's frames reach other hosts.
type Uplink struct {
	LinkInfo
	Proxies bool // does proxy ARP or proxy Neighbor Discovery
	// Does proxy ARP even between isolated hosts on the interface's own LAN (private VLAN).
	Private bool
}

// Uplinks returns the interfaces through which this host reaches other hosts. It omits interfaces
// that stay within the host, such as those to local containers, unless they are listed in names or
// have an address in the network of one of the vips. The host is allowed to reply to its own
// containers from a VIP, because no other host sees that traffic.
func (k *Kernel) Uplinks(vips []netip.Addr, names []string) ([]Uplink, error) {
	k.deviceCache.invalidate() // the fence does not rely on notifications
	list, err := k.CachedDevices()
	if err != nil {
		return nil, err
	}
	s, err := k.Snapshot()
	if err != nil {
		return nil, err
	}
	lan := map[int]bool{}
	k.configMu.Lock()
	for _, addr := range vips {
		for _, index := range netipx.LongestMatch(s.hostAddrsByLink, addr) {
			lan[index] = true
		}
	}
	k.configMu.Unlock()
	proxied, err := k.linksWithProxyEntries()
	if err != nil {
		return nil, err
	}
	hostOnly := linktopo.HostInternal(list)
	var out []Uplink
	for _, l := range list {
		a := l.Attrs()
		staysOnHost := hostOnly[a.Index] && !lan[a.Index] && !slices.Contains(names, a.Name)
		if a.RawFlags&unix.IFF_LOOPBACK != 0 || staysOnHost {
			continue
		}
		private := k.isEnabled("ipv4", a.Name, "proxy_arp_pvlan")
		out = append(out, Uplink{InfoOf(a), private || proxied[a.Index] || k.hasProxySysctl(a.Name), private})
	}
	return out, nil
}

// RouteInterface returns the index of the interface through which addr is routed, or false if there
// is no route.
func (k *Kernel) RouteInterface(addr netip.Addr) (int, bool) {
	routes, err := k.nl.RouteGet(addr.AsSlice())
	if err != nil || len(routes) == 0 {
		return 0, false
	}
	return routes[0].LinkIndex, true
}

// hasProxySysctl reports whether proxy_arp or proxy_ndp is enabled for the interface.
func (k *Kernel) hasProxySysctl(link string) bool {
	return k.isEnabled("ipv4", "all", "proxy_arp") || k.isEnabled("ipv4", link, "proxy_arp") ||
		k.isEnabled("ipv6", "all", "proxy_ndp") || k.isEnabled("ipv6", link, "proxy_ndp")
}

// isEnabled reports whether a sysctl is set to 1. An unreadable sysctl counts as disabled. That is
// the safe choice for the proxy ARP and NDP sysctls: the fence then blocks proxy replies just as it
// blocks the host's own replies.
func (k *Kernel) isEnabled(version, device, name string) bool {
	value, err := k.Sysctl(version, device, name)
	return err == nil && value == "1"
}

// linksWithProxyEntries returns the indexes of the interfaces that have proxy neighbor entries (ip
// neigh add proxy).
func (k *Kernel) linksWithProxyEntries() (links map[int]bool, err error) {
	err = k.InNamespace(func() error {
		links, err = rtnetlink.ProxyInterfaces()
		return err
	})
	return links, err
}
