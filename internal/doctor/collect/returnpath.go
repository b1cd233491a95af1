package collect

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A returnPathFinder detects routes that keep replies from reaching the clients in a VIP's subnet,
// such as a VPN's route to the host's own LAN. It uses route lookups, so nothing is sent.
//
// It reports only routes into a tunnel and routes that discard packets. A route through another
// Ethernet interface or a gateway may well reach the clients.
type returnPathFinder struct {
	*hostView
	link netlink.Link
	// The addresses on link, with their prefix lengths.
	subnets []netip.Prefix
	cache   map[returnPathKey]string
}

// A returnPathKey identifies the VIPs that share a return path. source is set only if a routing
// rule selects it.
type returnPathKey struct {
	subnet netip.Prefix
	source netip.Addr
}

// misroutedVIPs returns the VIPs on the interface whose replies do not reach the LAN, and a
// description of where the replies of the first one go.
func (h *hostView) misroutedVIPs(u InterfaceUse, l netlink.Link) (vips []string, where string) {
	// A VIP on a tunnel has no LAN, and an interface in a VRF does not use the default rules.
	if !isEthernet(l) || l.Attrs().MasterIndex != 0 {
		return nil, ""
	}
	subnets := slices.DeleteFunc(h.subnetsOn(l), func(p netip.Prefix) bool { return p.Addr().IsLinkLocalUnicast() })
	f := &returnPathFinder{hostView: h, link: l, subnets: subnets, cache: map[returnPathKey]string{}}
	for _, vip := range u.VIPs {
		if !f.local[vip] && slices.Contains(u.WithRoutes, vip) {
			continue // the group will install its own return route
		}
		if problem := f.check(vip); problem != "" {
			vips = append(vips, vip.String())
			if where == "" {
				where = problem
			}
		}
	}
	return vips, where
}

func isEthernet(l netlink.Link) bool { return l.Attrs().EncapType == "ether" }

// check returns where replies from vip go instead of to its subnet, or "" if they are routed
// correctly or that cannot be determined.
func (f *returnPathFinder) check(vip netip.Addr) string {
	i := slices.IndexFunc(f.subnets, func(p netip.Prefix) bool { return p.Contains(vip) })
	if i < 0 {
		return ""
	}
	key := returnPathKey{subnet: f.subnets[i].Masked()}
	source := vip
	if !f.local[vip] {
		// The kernel looks up routes only for a local source, so a standby uses its own address.
		// That gives the same result only if the rules treat both addresses alike.
		source = f.subnets[i].Addr()
		if slices.ContainsFunc(f.ruleSources,
			func(p netip.Prefix) bool { return p.Contains(vip) != p.Contains(source) }) {
			return ""
		}
	}
	if anyContains(f.ruleSources, source) {
		key.source = source
	}
	problem, cached := f.cache[key]
	if !cached {
		problem = f.checkSubnet(key.subnet, source)
		f.cache[key] = problem
	}
	return problem
}

// checkSubnet looks up the route to several clients in the subnet. It reports a problem only if all
// of them have one, because a route to a single host is usually deliberate.
func (f *returnPathFinder) checkSubnet(subnet netip.Prefix, source netip.Addr) (problem string) {
	for _, bit := range []byte{1, 2, 4, 8, 64} {
		raw := source.AsSlice()
		raw[len(raw)-1] ^= bit
		client, _ := netip.AddrFromSlice(raw)
		if !subnet.Contains(client) {
			continue
		}
		where, isRemote := f.lookup(client, source)
		if !isRemote {
			continue
		}
		if where == "" {
			return ""
		}
		problem = "replies to " + subnet.String() + " " + where
	}
	return problem
}

// lookup returns what is wrong with the route from source to client, or "" if nothing is. isRemote
// is false if client is a local, broadcast or anycast address.
func (f *returnPathFinder) lookup(client, source netip.Addr) (where string, isRemote bool) {
	routes, err := netlink.RouteGetWithOptions(client.AsSlice(), &netlink.RouteGetOptions{SrcAddr: source.AsSlice()})
	switch {
	case isDiscarded(err):
		return "are discarded by a route or rule", true
	case err != nil || len(routes) == 0:
		return "", true
	case routes[0].Type != unix.RTN_UNICAST:
		return "", false
	case routes[0].LinkIndex == f.link.Attrs().Index:
		return "", true
	}
	via, err := netlink.LinkByIndex(routes[0].LinkIndex)
	if err != nil || isEthernet(via) {
		return "", true
	}
	return "are routed into the tunnel " + via.Attrs().Name, true
}

// isDiscarded reports whether err is the result of a lookup that has found a route of the type blackhole,
// prohibit or unreachable.
func isDiscarded(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.EHOSTUNREACH)
}
