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
	if named := g.InterfaceOf(a); named != "" {
		return primaryName(named, links)
	}
	if names := InterfacesFor(a, links); len(names) == 1 {
		return names[0]
	}
	return ""
}

// primaryName resolves an alternative name of an interface. It returns any other name unchanged.
func primaryName(name string, links []Link) string {
	if l, found := slicesx.Find(links, func(l Link) bool { return l.HasName(name) }); found {
		return l.Name
	}
	return name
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
func (h *hostChecker) checkLabel(g fsm.Group, p netip.Prefix, iface string) {
	label := g.Specs[p.Addr()].Label
	if named, _, _ := strings.Cut(label, ":"); label != "" && iface != "" && named != iface {
		h.add(vipPath(g.Name, p),
			fmt.Sprintf("has the label %s, but belongs on interface %s on this host", label, iface), p.String(),
			"set interface: "+named+" for this address, use a label that starts with "+iface+", or remove the label")
	}
}

// checkRoutesAndRules verifies that the interfaces of a group's routes and rules exist, and that
// the routes and rules do not conflict with the host's own.
func (h *hostChecker) checkRoutesAndRules(g fsm.Group) {
	for _, r := range g.Routes {
		path := routePath(g.Name, r)
		switch {
		case r.Interface != "" && !h.hasInterface(r.Interface):
			h.add(path, "uses an interface that does not exist on this host", r.Interface,
				"set interface to one of "+h.listInterfaces())
		case RouteInterface(g, r, h.links) == "":
			h.add(path, "has a next hop that is not in exactly one subnet of this host ("+h.listNetworks()+")",
				r.Via.String(),
				"set interface to the one that leads to the next hop ("+h.listInterfaces()+
					"), and add onlink: true if the next hop is outside its subnets")
		default:
			h.checkRoute(g, r)
		}
	}
	for _, r := range g.Rules {
		if r.Interface != "" && !h.hasInterface(r.Interface) {
			h.add(rulePath(g.Name, r), "matches an interface that does not exist on this host", r.Interface,
				"set interface to one of "+h.listInterfaces()+", or lo")
		}
		if r.Priority != 0 && slices.ContainsFunc(h.links, func(l Link) bool { return slices.Contains(l.Rules, r) }) {
			h.add(rulePath(g.Name, r), "duplicates a rule that already exists on this host", "",
				"use another priority, or remove the rule from the host's network configuration")
		}
	}
}

// checkRoute verifies that the kernel would accept r: it must not duplicate one of the host's
// routes, and its next hop must be directly reachable.
func (h *hostChecker) checkRoute(g fsm.Group, r fsm.Route) {
	direct := !NeedsRouteToNextHop(g, r, h.links)
	iface := RouteInterface(g, r, h.links)
	for _, l := range h.links {
		for _, own := range l.Routes {
			if sameDestination(own, r) && effectiveMetric(own) == effectiveMetric(r) && !h.isPrefixRoute(own, l) {
				h.add(routePath(g.Name, r), "conflicts with an existing route on this host, "+own.String(), "",
					adviseHostMetric(r))
				return
			}
			if !direct && l.HasName(iface) {
				direct = !own.Via.IsValid() && own.To.Contains(r.Via)
			}
		}
	}
	if !direct && slices.ContainsFunc(h.links, func(l Link) bool { return l.RoutesKnown }) {
		h.add(routePath(g.Name, r), "has a next hop outside this host's subnets on "+iface, r.Via.String(),
			"correct the next hop or the host's prefix length ("+h.listNetworks()+
				"), or add onlink: true if the next hop is directly connected")
	}
}

// HiddenRoutes returns a warning for each route of a group that has no effect on this host, because
// the host has a route to the same network with a lower metric. Such a route is valid: it may be
// meant as a fallback.
func HiddenRoutes(cfg *Config, doc fsm.Document, links []Link) []Problem {
	h := &hostChecker{cfg: cfg, links: WithoutVIPs(doc, links), groups: doc.Groups}
	for _, g := range doc.Groups {
		if g.Excludes(cfg.Node) {
			continue
		}
		for _, r := range g.Routes {
			h.checkHidden(g, r)
		}
	}
	return h.problems
}

// checkHidden records a problem if the kernel prefers a route of the host to r. Of several such
// routes, it names the one that is in use.
func (h *hostChecker) checkHidden(g fsm.Group, r fsm.Route) {
	preferred := r
	var link Link
	for _, l := range h.links {
		for _, own := range l.Routes {
			if sameDestination(own, r) && effectiveMetric(own) < effectiveMetric(preferred) {
				preferred = own
				link = l
			}
		}
	}
	if preferred == r {
		return
	}
	metric := effectiveMetric(preferred)
	hint := adviseHostMetric(r)
	if h.isPrefixRoute(preferred, link) { // the kernel adds that route, and the host needs it
		hint = "remove metric from the group's route"
		if metric > 0 {
			hint = fmt.Sprintf("give the group's route a metric below %d", metric)
		}
	}
	h.add(routePath(g.Name, r),
		fmt.Sprintf("has no effect while this host has the route %s, whose metric is lower", preferred), "", hint)
}

// adviseHostMetric returns the hint for a route of the host that keeps r from being used. Changing
// the metric of r rarely helps, because the host's route usually has the lowest one possible.
func adviseHostMetric(r fsm.Route) string {
	return fmt.Sprintf("in the host's network configuration, give the host's route a metric above %d, or remove it",
		effectiveMetric(r))
}

// sameDestination reports whether two routes lead to the same network and are in the same table.
func sameDestination(a, b fsm.Route) bool {
	return a.To == b.To && cmp.Or(a.Table, tableMain) == cmp.Or(b.Table, tableMain)
}

// NeedsRouteToNextHop reports whether a route of group g depends on a direct route of the host to
// its next hop. links must not contain VIPs; see WithoutVIPs.
func NeedsRouteToNextHop(g fsm.Group, r fsm.Route, links []Link) bool {
	if r.OnLink || !r.Via.IsValid() || r.Via.IsLinkLocalUnicast() {
		return false
	}
	iface := RouteInterface(g, r, links)
	// A VIP adds a route to its subnet, unless the host already has an address there.
	return !slices.ContainsFunc(g.Addresses, func(p netip.Prefix) bool {
		if !p.Contains(r.Via) || VIPInterface(g, p.Addr(), links) != iface {
			return false
		}
		hostInSubnet := len(InterfacesFor(p.Addr(), links)) > 0
		return !hostInSubnet && !g.Specs[p.Addr()].NoPrefixRoute
	})
}

// isPrefixRoute reports whether r, a route listed on l, is in the main table and leads directly to
// the subnet of a VIP or of a host address on its interface. The daemon adds a group's route
// alongside such a route (see kernel.Kernel.AddRoutes).
func (h *hostChecker) isPrefixRoute(r fsm.Route, l Link) bool {
	const ipv6PrefixMetric = 256
	if r.Via.IsValid() || cmp.Or(r.Table, tableMain) != tableMain {
		return false
	}
	if r.To.Addr().Is6() && r.Metric != ipv6PrefixMetric {
		return false
	}
	if slices.ContainsFunc(l.Addresses, func(a LinkAddress) bool { return a.Prefix.Masked() == r.To }) {
		return true
	}
	// h.links omits virtual MAC interfaces, so their routes are listed on another interface.
	onVirtualMAC := r.Interface != "" && !h.hasInterface(r.Interface)
	return slices.ContainsFunc(h.groups, func(g fsm.Group) bool {
		return slices.ContainsFunc(g.Addresses, func(p netip.Prefix) bool {
			return p.Masked() == r.To && (onVirtualMAC || VIPInterface(g, p.Addr(), h.links) == l.Name)
		})
	})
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
		fmt.Sprintf("use 127.0.0.1:%d, or the same port on one of %s", a.Port(), h.listAddresses()))
}
