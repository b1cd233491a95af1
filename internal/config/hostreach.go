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

// WithoutVIPs returns the devices without the document's own addresses that a running daemon has put there, because their
// networks do not belong to the host. It keeps addresses that somebody configured on the host.
func WithoutVIPs(doc fsm.Document, links []Link) []Link {
	vips := slicesx.Set(doc.Addrs())
	return WithoutAddresses(links, func(a LinkAddress) bool { return !a.Permanent && vips[a.Prefix.Addr()] })
}

// Without returns the devices without the addresses for which gone returns true.
func WithoutAddresses(links []Link, drop func(LinkAddress) bool) []Link {
	out := slices.Clone(links)
	for i, l := range out {
		out[i].Addresses = slices.DeleteFunc(slices.Clone(l.Addresses), drop)
	}
	return out
}

// DeviceOf returns the device for an address of a group on this host. If neither the address nor the group names one, it is the
// device whose network contains the address. It returns an empty name if there is no such device, or if there are several.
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

// RouteDevice returns the device of a route on this host. If the route names none, it is the device whose network contains the
// next hop. The network may also come with an address of the group. It returns an empty name if there is no such device, or if
// there are several.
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

// label checks that an address goes to the device that its label names.
func (h *hostChecker) checkLabel(g fsm.Group, p netip.Prefix, device string) {
	label := g.Specs[p.Addr()].Label
	if named, _, _ := strings.Cut(label, ":"); label != "" && device != "" && named != device {
		h.add(vipPath(g.Name, p), fmt.Sprintf("has the label %s, and goes to device %s on this host", label, device), p.String(),
			"write interface: "+named+" beside it, or a label that begins with "+device+", or none")
	}
}

// routes checks the devices of a group's routes and rules.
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

// route checks that the kernel takes a route beside those that the host has.
func (h *hostChecker) checkRoute(g fsm.Group, r fsm.Route) {
	haveRoutes, direct, device := false, r.OnLink || !r.Via.IsValid() || r.Via.IsLinkLocalUnicast(), RouteInterface(g, r, h.links)
	for _, l := range h.links {
		for _, own := range l.Routes {
			haveRoutes = true
			if own.To == r.To && cmp.Or(own.Table, tableMain) == cmp.Or(r.Table, tableMain) && effectiveMetric(own) == effectiveMetric(r) {
				h.add(routePath(g.Name, r), "is in the way of a route that this host has of its own, "+own.String(), "",
					"write another metric or table, or remove the route from the host's own settings")
				return
			}
			direct = direct || l.hasName(device) && !own.Via.IsValid() && own.To.Contains(r.Via)
		}
	}
	for _, p := range g.Addresses { // it brings its network along, unless the host has an address there
		direct = direct || p.Contains(r.Via) && VIPInterface(g, p.Addr(), h.links) == device && len(InterfacesFor(p.Addr(), h.links)) == 0 &&
			!g.Specs[p.Addr()].NoPrefixRoute
	}
	if haveRoutes && !direct {
		h.add(routePath(g.Name, r), "has a next hop that is in no network which this host has on "+device, r.Via.String(),
			"correct it or the length of the host's own network ("+h.listNetworks()+"), or write onlink: true if it is there all the same")
	}
}

// metric returns the metric that the kernel gives a route.
func effectiveMetric(r fsm.Route) uint32 {
	if r.To.Addr().Is6() {
		return cmp.Or(r.Metric, 1024)
	}
	return r.Metric
}

// http checks that this host has the address for metrics, health and the API, or that it stands for all addresses.
func (h *hostChecker) checkHTTP(address string) {
	a, err := netip.ParseAddrPort(address)
	if err != nil || a.Addr().IsUnspecified() || h.hasAddress(a.Addr()) {
		return
	}
	h.add("http", "is not an address of this host", address,
		fmt.Sprintf("write 127.0.0.1:%d, or one of %s with the port", a.Port(), h.listAddresses()))
}
