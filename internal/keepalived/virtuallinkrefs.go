package keepalived

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file replaces the names of keepalived's own interfaces, which disappear at the cut-over. It runs
// before the nodes are merged, so the rest of the import never sees such a name.

// msgLinkGone starts a finding about a virtualLink. Its argument is the name.
const msgLinkGone = "%s exists only while keepalived runs"

// replaceVirtualLinks makes the node's instances and sync groups name the parents of keepalived's
// interfaces. all holds the top-level statements of the file.
func (n *node) replaceVirtualLinks(all []*statement) {
	n.isVIP = map[netip.Addr]bool{}
	for _, in := range n.instances {
		for _, a := range in.addresses() {
			n.isVIP[a] = true
		}
	}
	for _, in := range n.instances {
		in.replaceInstanceLink()
		in.replaceVIPLinks(in.vips)
		in.replaceVIPLinks(in.excluded)
		n.replaceTrackedLinks(in.tracks, in)
		in.reportLinksOfLostEntries()
		for i := range in.routes {
			in.replaceRouteLink(&in.routes[i])
		}
		in.replaceRuleLinks()
	}
	for _, g := range n.syncGroups {
		n.replaceTrackedLinks(g.tracks, nil)
	}
	for _, s := range all {
		if slices.Contains([]string{"static_ipaddress", "static_routes", "static_rules"}, s.keyword()) {
			n.reportLinksIn(s.block)
		}
	}
}

// replaceInstanceLink changes the instance's interface only if the host shows that keepalived created it,
// because a wrong guess would move the VIPs to another LAN.
func (in *instance) replaceInstanceLink() {
	stmt := cmp.Or(in.byKeyword["interface"], in.stmt)
	switch l := in.virtualLinks[in.iface]; {
	case l == nil || l.isNameTaken:
	case l.isInDoubt:
		in.report(stmt, Decision, "%s is also the name of the interface that keepalived creates for instance %s; "+
			"imported unchanged; keep this if you created %[1]s yourself, or else replace it with %[3]s, because "+
			"keepalived deletes its interfaces when it stops", in.iface, l.owner.name, l.parent)
	default:
		in.report(stmt, Changed, msgLinkGone+"; imported as %s", in.iface, l.parent)
		in.iface = l.parent
	}
}

func (in *instance) replaceVIPLinks(vips []vip) {
	for i := range vips {
		spec := &vips[i].spec
		l := in.linkNamed(spec.Interface, in)
		if l == nil {
			continue
		}
		if l.owner != in {
			in.report(vips[i].stmt, Changed, msgLinkGone+"; imported on %s, without the MAC address of instance %s",
				spec.Interface, l.parent, l.owner.name)
		}
		spec.Interface = l.parent
		if l.parent == in.iface { // see readVIPOptions
			spec.Interface = ""
		}
	}
}

// replaceTrackedLinks needs no finding, because a virtual interface has the carrier of its parent.
func (n *node) replaceTrackedLinks(tracks []trackRef, user *instance) {
	for i, u := range tracks {
		if l := n.linkNamed(u.name, user); l != nil && u.kind == "track_interface" {
			tracks[i].name = l.parent
		}
	}
}

// replaceRouteLink moves a route to the parent interface. That fails if only a VIP with the virtual MAC
// address provides the subnet of the next hop. Unless the parent is known to have the subnet too, such a
// route gets no interface, so that the daemon can select its own virtual MAC interface.
func (in *instance) replaceRouteLink(r *sourced[fsm.Route]) {
	route := &r.item
	name := route.Interface
	l := in.linkNamed(name, in)
	if l == nil {
		return
	}
	route.Interface = l.parent
	result := "imported with interface: " + l.parent
	source, hasGatewaySubnet := slicesx.Find(l.vips, func(v vip) bool {
		return v.Contains(route.Via) && !v.spec.NoPrefixRoute
	})
	mayNeedVMAC := hasGatewaySubnet && l.isVMAC && l.owner == in && !route.Via.IsLinkLocalUnicast()
	if mayNeedVMAC && !in.hasOwnAddressFor(route.Via, source.Prefix) {
		route.Interface = ""
		route.OnLink = false
		result = "imported without an interface, so the next hop selects one; if " + l.parent + " has its own " +
			"address in " + source.Masked().String() + ", add interface: " + l.parent + ", or the group cannot " +
			"start while another interface, such as one of keepalived's, has an address there too"
	}
	if !hasGatewaySubnet && len(l.vips) > 0 {
		source = l.vips[0]
	}
	advice := ""
	// The source is only offered, because it would also apply to the daemon's traffic to the other voters.
	if l.owner == in && !route.Source.IsValid() && source.Addr().Is4() && route.To.Addr().Is4() {
		advice = "; the host may now send from its own address, so add source: " + source.Addr().String() +
			" if it must use the VIP"
	}
	in.linkRoutes = append(in.linkRoutes, linkRoute{*r, name, result, advice})
}

// A linkRoute is a route as replaceRouteLink has left it, for reportRouteLinks.
type linkRoute struct {
	sourced[fsm.Route]
	link   string // the interface that the file names
	result string // describes the replacement
	advice string
}

// hasOwnAddressFor reports whether the instance's interface is known to reach a next hop in subnet without
// a VIP. The host's addresses can show that, and so can the addresses that the adverts use.
func (in *instance) hasOwnAddressFor(nextHop netip.Addr, subnet netip.Prefix) bool {
	link, _ := in.hostLink(in.iface)
	hostShowsSubnet := slices.ContainsFunc(link.Addresses, func(a config.LinkAddress) bool {
		return a.Prefix.Contains(nextHop) && !in.isVIP[a.Prefix.Addr()]
	})
	hasPeerInSubnet := slices.ContainsFunc(in.Unicast, func(p fsm.UnicastPeer) bool { return subnet.Contains(p.Addr) })
	return hostShowsSubnet || subnet.Contains(in.source) || hasPeerInSubnet
}

// replaceRuleLinks drops the rules for a virtual MAC interface. Traffic for that MAC address arrives on an
// interface whose name differs between hosts, so a rule for the parent would never match it.
func (in *instance) replaceRuleLinks() {
	var kept []sourced[fsm.Rule]
	for _, r := range in.rules {
		name := r.item.Interface
		switch l := in.linkNamed(name, in); {
		case l == nil:
		case l.isVMAC:
			in.report(r.stmt, Lost, msgLinkGone+", and the name of quorate's interface, %s, depends on the host; match "+
				"the traffic by its addresses, or by a mark that the firewall sets", name, l.owner.vmacNamePattern())
			continue
		default:
			r.item.Interface = l.parent
			in.report(r.stmt, Changed, msgLinkGone+"; imported with interface: %s, so the rule matches all traffic "+
				"that arrives there", name, l.parent)
		}
		kept = append(kept, r)
	}
	in.rules = kept
}

// reportLinksOfLostEntries calls reportLinksIn for the routes and rules that could not be parsed.
func (in *instance) reportLinksOfLostEntries() {
	isParsed := map[*statement]bool{}
	for _, r := range in.routes {
		isParsed[r.stmt] = true
	}
	for _, r := range in.rules {
		isParsed[r.stmt] = true
	}
	for _, s := range in.stmt.block {
		if s.keyword() == "virtual_routes" || s.keyword() == "virtual_rules" {
			in.reportLinksIn(slices.DeleteFunc(slices.Clone(s.block), func(e *statement) bool { return isParsed[e] }))
		}
	}
}

// reportLinksIn reports keepalived's interfaces in entries that the user must move elsewhere by hand.
func (n *node) reportLinksIn(entries []*statement) {
	for _, e := range entries {
		for i, name := range e.words[1:] {
			l := n.linkNamed(name, nil)
			if l != nil && slices.Contains([]string{"dev", "iif", "oif"}, e.words[i]) {
				n.report(e, Lost, msgLinkGone+", so do not copy that name; its parent is %s", name, l.parent)
			}
		}
	}
}
