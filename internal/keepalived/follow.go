package keepalived

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// This file distributes the routes and rules of an instance among the groups into which it was
// split. A node installs those groups independently and in any order, so a route must not depend on
// an address of another group.

// A provider is a VIP or a direct route that other routes and rules can depend on.
type provider struct {
	group *group // nil for a VIP that the import omits
	iface string // empty if each node selects the interface
}

// A networkKey is a network on an interface. An empty iface stands for any interface.
type networkKey struct {
	network netip.Prefix
	iface   string
}

// A providerIndex finds the group that contains the address which a route or rule needs. Among
// equal candidates, the one that was added first wins.
type providerIndex struct {
	main     *group
	vips     []netip.Addr            // sorted, without the omitted ones
	byVIP    map[networkKey]provider // by single address
	bySubnet map[networkKey]provider
	// The network is the default route of an address family, or the zero Prefix for both families.
	byFamily map[networkKey]provider
}

func newProviderIndex(main *group) *providerIndex {
	x := &providerIndex{
		main:     main,
		byVIP:    map[networkKey]provider{},
		bySubnet: map[networkKey]provider{},
		byFamily: map[networkKey]provider{},
	}
	for _, g := range append([]*group{main}, main.companions...) {
		for _, vip := range g.Addresses {
			p := provider{g, g.InterfaceOf(vip.Addr())}
			x.addVIP(vip, p)
			p.register(x.byFamily, familyOf(vip.Addr()))
			p.register(x.byFamily, netip.Prefix{})
			x.vips = append(x.vips, vip.Addr())
		}
	}
	slices.SortFunc(x.vips, netip.Addr.Compare)
	for _, v := range main.omitted {
		x.addVIP(v.Prefix, provider{iface: v.spec.Interface})
	}
	return x
}

func (x *providerIndex) addVIP(vip netip.Prefix, p provider) {
	p.register(x.byVIP, singleAddr(vip.Addr()))
	p.register(x.bySubnet, vip.Masked())
}

// register adds p to an index, both for its own interface and for any interface.
func (p provider) register(index map[networkKey]provider, network netip.Prefix) {
	for _, key := range []networkKey{{network, p.iface}, {network, ""}} {
		if _, taken := index[key]; !taken {
			index[key] = p
		}
	}
}

func singleAddr(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
func familyOf(a netip.Addr) netip.Prefix   { return netip.PrefixFrom(a, 0).Masked() }

// findVIP returns the provider of the VIP a, preferably on iface.
func (x *providerIndex) findVIP(a netip.Addr, iface string) (provider, bool) {
	if p, ok := x.byVIP[networkKey{singleAddr(a), iface}]; ok {
		return p, true
	}
	p, ok := x.byVIP[networkKey{singleAddr(a), ""}]
	return p, ok && a.IsValid()
}

// findSubnet returns the provider of the most specific subnet on iface that contains a.
func (x *providerIndex) findSubnet(a netip.Addr, iface string) (provider, bool) {
	for bits := a.BitLen(); bits > 0; bits-- {
		if p, ok := x.bySubnet[networkKey{netip.PrefixFrom(a, bits).Masked(), iface}]; ok {
			return p, true
		}
	}
	return provider{}, false
}

// findGateway returns the provider of the subnet through which r reaches its next hop. Every host
// has its own link-local subnet.
func (x *providerIndex) findGateway(r fsm.Route) (provider, bool) {
	if r.OnLink || fsm.IsIPv6LinkLocal(r.Via) {
		return provider{}, false
	}
	return x.findSubnet(r.Via, r.Interface)
}

// groupByFamily returns the group that has an address of a's family on iface. Failing that, it
// returns one with that family, then one with that interface, and finally the main group.
func (x *providerIndex) groupByFamily(a netip.Addr, iface string) *group {
	for _, key := range []networkKey{{familyOf(a), iface}, {familyOf(a), ""}, {netip.Prefix{}, iface}} {
		if p, ok := x.byFamily[key]; ok {
			return p.group
		}
	}
	return x.main
}

// groupForRoute returns the group for r, or nil if r needs an omitted VIP. The source address
// decides first, because it must be a VIP of the route's own group.
func (x *providerIndex) groupForRoute(r fsm.Route) *group {
	gateway, needsGateway := x.findGateway(r)
	source, needsSource := x.findVIP(r.Source, r.Interface)
	switch {
	case needsGateway && gateway.group == nil:
		return nil
	case needsSource && r.Source.Is4() == r.To.Addr().Is4(): // see dropInvalidRoutes
		return source.group
	case needsGateway:
		return gateway.group
	}
	if p, ok := x.findSubnet(r.To.Addr(), r.Interface); ok && p.group != nil && !r.Via.IsValid() {
		return p.group
	}
	return x.groupByFamily(r.To.Addr(), r.Interface)
}

// groupForRule returns the group for r. The kernel accepts a rule without any address, so a rule is
// never omitted.
func (x *providerIndex) groupForRule(r fsm.Rule) *group {
	for _, selector := range []netip.Prefix{r.From, r.To} {
		i, _ := slices.BinarySearchFunc(x.vips, selector.Addr(), netip.Addr.Compare)
		if i < len(x.vips) && selector.Contains(x.vips[i]) {
			p, _ := x.findVIP(x.vips[i], r.Interface)
			return cmp.Or(p.group, x.main)
		}
		if p, ok := x.findSubnet(selector.Addr(), ""); ok && p.group != nil {
			return p.group
		}
	}
	return x.groupByFamily(cmp.Or(r.From, r.To).Addr(), r.Interface)
}

// distributeRoutesAndRules moves each route and rule of main to the group that contains the address
// which it needs.
func (t *translation) distributeRoutesAndRules(main *group) {
	if len(main.companions) == 0 && len(main.omitted) == 0 {
		return
	}
	x := newProviderIndex(main)
	routes, rules := main.routes, main.rules
	main.routes, main.rules = nil, nil
	for _, r := range routes {
		g := x.groupForRoute(r.item)
		if !r.item.Via.IsValid() { // later routes may reach their next hops through this one
			provider{g, r.item.Interface}.register(x.bySubnet, r.item.To)
		}
		if g == nil {
			t.report(r.stmt, Lost, "needs an address that is not imported; move it to that address's instance")
			continue
		}
		// A VIP without an interface is in one of the host's own subnets, so the host reaches the
		// next hop by itself.
		if gateway, ok := x.findGateway(r.item); ok && gateway.group != g && gateway.iface != "" {
			r.item.Interface = gateway.iface
			r.item.OnLink = true
			t.report(r.stmt, Changed, "imported with onlink: true, because the source address and the subnet of the "+
				"next hop are in different groups")
		}
		g.routes = append(g.routes, r)
	}
	for _, r := range rules {
		g := x.groupForRule(r.item)
		g.rules = append(g.rules, r)
	}
}
