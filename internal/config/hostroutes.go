package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// WithoutVIPs returns a copy of links without the VIPs of doc that a running daemon has installed,
// because their subnets are not the host's own. Statically configured addresses are kept.
func WithoutVIPs(doc fsm.Document, links []Link) []Link {
	vips := slicesx.Set(doc.Addrs())
	return WithoutAddresses(links, func(a LinkAddress) bool { return !a.Permanent && vips[a.Prefix.Addr()] })
}

// WithoutAddresses returns a copy of links without the addresses for which drop returns true.
func WithoutAddresses(links []Link, drop func(LinkAddress) bool) []Link {
	out := slices.Clone(links)
	for i, l := range out {
		out[i].Addresses = slices.DeleteFunc(slices.Clone(l.Addresses), drop)
	}
	return out
}

// VIPInterface returns the interface for a VIP of group g on this host. If neither the VIP nor the
// group names one, it selects the interface whose subnet contains the VIP, and returns "" unless
// there is exactly one.
func VIPInterface(g fsm.Group, a netip.Addr, links []Link) string {
	if named := g.DeviceOf(a); named != "" {
		if i := slices.IndexFunc(links, func(l Link) bool { return l.hasName(named) }); i >= 0 {
			return links[i].Name
		}
		return named
	}
	if names := InterfacesFor(a, links); len(names) == 1 {
		return names[0]
	}
	return ""
}

// RouteInterface returns the interface for a route of group g on this host. If the route names
// none, it selects the interface whose subnet contains the next hop, also considering the subnets
// of the group's VIPs. It returns "" unless there is exactly one such interface.
func RouteInterface(g fsm.Group, r fsm.Route, links []Link) string {
	if r.Interface != "" {
		return r.Interface
	}
	names := InterfacesFor(r.Via, links)
	if len(names) == 0 {
		for _, p := range g.Addresses {
			if p.Contains(r.Via) && !g.Specs[p.Addr()].NoPrefixRoute {
				if name := VIPInterface(g, p.Addr(), links); name != "" && !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
		}
	}
	if len(names) == 1 {
		return names[0]
	}
	return ""
}

// checkLabel verifies that a VIP's label starts with the name of the interface that the VIP is
// assigned to.
func (h *hostChecker) checkLabel(g fsm.Group, p netip.Prefix, device string) {
	label := g.Specs[p.Addr()].Label
	if named, _, _ := strings.Cut(label, ":"); label != "" && device != "" && named != device {
		h.add(vipPath(g.Name, p), fmt.Sprintf("has the label %s, and goes to device %s on this host", label, device), p.String(),
			"write interface: "+named+" beside it, or a label that begins with "+device+", or none")
	}
}

// checkRoutesAndRules verifies that the interfaces of a group's routes and rules exist, and that
// the routes and rules do not conflict with the host's own.
func (h *hostChecker) checkRoutesAndRules(g fsm.Group) {
	for _, r := range g.Routes {
		path := routePath(g.Name, r)
		switch {
		case r.Interface != "" && !h.hasInterface(r.Interface):
			h.add(path, "is by a device that this host does not have", r.Interface,
				"write interface: with one of "+h.listInterfaces())
		case RouteInterface(g, r, h.links) == "":
			h.add(path, "has a next hop that is in no one network of this host ("+h.listNetworks()+")", r.Via.String(),
				"write interface: with the device that leads to it ("+h.listInterfaces()+"), "+
					"and onlink: true if none of its networks contains it")
		default:
			h.checkRoute(g, r)
		}
	}
	for _, r := range g.Rules {
		if r.Interface != "" && !h.hasInterface(r.Interface) {
			h.add(rulePath(g.Name, r), "is for traffic of a device that this host does not have", r.Interface,
				"write interface: with one of "+h.listInterfaces()+", or lo")
		}
		if r.Priority != 0 && slices.ContainsFunc(h.links, func(l Link) bool { return slices.Contains(l.Rules, r) }) {
			h.add(rulePath(g.Name, r), "is a rule that this host has already, and the kernel cannot tell the two apart", "",
				"write another priority, or remove the rule from the host's own settings")
		}
	}
}

// checkRoute verifies that the kernel would accept r: it must not duplicate one of the host's
// routes, and its next hop must be directly reachable.
func (h *hostChecker) checkRoute(g fsm.Group, r fsm.Route) {
	haveRoutes := false
	direct := r.OnLink || !r.Via.IsValid() || r.Via.IsLinkLocalUnicast()
	device := RouteInterface(g, r, h.links)
	for _, l := range h.links {
		for _, own := range l.Routes {
			haveRoutes = true
			if own.To == r.To && cmp.Or(own.Table, tableMain) == cmp.Or(r.Table, tableMain) && effectiveMetric(own) == effectiveMetric(r) {
				h.add(routePath(g.Name, r), "is in the way of a route that this host has of its own, "+own.String(), "",
					"write another metric or table, or remove the route from the host's own settings")
				return
			}
			if !direct && l.hasName(device) {
				direct = !own.Via.IsValid() && own.To.Contains(r.Via)
			}
		}
	}
	// A VIP adds a route to its subnet, unless the host already has an address there.
	for _, p := range g.Addresses {
		if direct {
			break
		}
		if p.Contains(r.Via) && VIPInterface(g, p.Addr(), h.links) == device {
			hostInSubnet := len(InterfacesFor(p.Addr(), h.links)) > 0
			direct = !hostInSubnet && !g.Specs[p.Addr()].NoPrefixRoute
		}
	}
	if haveRoutes && !direct {
		h.add(routePath(g.Name, r), "has a next hop that is in no network which this host has on "+device, r.Via.String(),
			"correct it or the length of the host's own network ("+h.listNetworks()+"), or write onlink: true if it is there all the same")
	}
}

// effectiveMetric returns the metric of r after applying the kernel's default.
func effectiveMetric(r fsm.Route) uint32 {
	if r.To.Addr().Is6() {
		return cmp.Or(r.Metric, 1024)
	}
	return r.Metric
}

// checkHTTP verifies that the HTTP listen address is local to this host or is a wildcard address.
func (h *hostChecker) checkHTTP(address string) {
	a, err := netip.ParseAddrPort(address)
	if err != nil || a.Addr().IsUnspecified() || h.hasAddress(a.Addr()) {
		return
	}
	h.add("http", "is not an address of this host", address,
		fmt.Sprintf("write 127.0.0.1:%d, or one of %s with the port", a.Port(), h.listAddresses()))
}
