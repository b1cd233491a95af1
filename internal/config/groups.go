package config

import (
	"cmp"
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
)

// tableLocal is the kernel's own table of local addresses. tableMain is the table that it uses unless a rule names another one
// (rtnetlink(7)).
const (
	tableMain  = 254
	tableLocal = 255
)

// groups checks each group by itself, and then against the others.
func (c *checker) checkGroups() {
	vips, groups := c.root.child("vips"), c.cfg.Document.Groups
	var addresses []netip.Prefix
	for _, g := range groups {
		addresses = append(addresses, g.Addresses...)
	}
	routers := NewRouterIndex(addresses)
	for i, v := range vips.items {
		if !v.isValid() {
			continue
		}
		g := &groups[i]
		c.indexGroupPaths(v, *g)
		for j, item := range v.child("addresses").items {
			c.checkAddressSpec(v, item, g.Addresses[j].Addr())
		}
		c.checkVRRP(v, g, routers)
		c.checkHooks(v.child("hooks"), &g.Hooks)
		if c.election != ElectVRRP {
			c.checkPlacement(v, g)
		}
	}
}

// known notes the places of those parts of a group that CheckHost names without an index.
func (c *checker) indexGroupPaths(group *value, g fsm.Group) {
	for i, v := range group.child("addresses").items {
		c.byPath[vipPath(g.Name, g.Addresses[i])], _ = c.lookup(v.path + ".address")
	}
	for i, v := range group.child("routes").items {
		c.byPath[routePath(g.Name, g.Routes[i])] = v
	}
	for i, v := range group.child("rules").items {
		c.byPath[rulePath(g.Name, g.Rules[i])] = v
	}
	for i, v := range group.child("track_interfaces").items {
		c.byPath[trackPath(g.Name, g.TrackInterfaces[i].Interface)], _ = c.lookup(v.path + ".name")
	}
}

// vipPath returns the path under which the place of an address is noted. It has the address and not its index, because a caller
// of CheckHost does not know the index.
func vipPath(group string, p netip.Prefix) string {
	return fmt.Sprintf("vips.%s.addresses[%s]", group, p.Addr())
}

// routePath, rulePath and trackPath do the same for routes, rules and tracked devices.
func routePath(group string, r fsm.Route) string {
	return fmt.Sprintf("vips.%s.routes[%s]", group, fsm.Route{To: r.To, Table: r.Table, Metric: r.Metric})
}

func rulePath(group string, r fsm.Rule) string { return fmt.Sprintf("vips.%s.rules[%s]", group, r) }

func trackPath(group, device string) string {
	return fmt.Sprintf("vips.%s.track_interfaces[%s]", group, device)
}

// standing checks how one address of a group stands on a host.
func (c *checker) checkAddressSpec(group, item *value, a netip.Addr) {
	if v := item.child("address"); a.IsLinkLocalUnicast() && group.child("interface").isAbsent() && item.child("interface").isAbsent() {
		c.reject(v, "is a link-local address, which every device's network contains", "write interface: in the group")
	}
	if v := item.child("advertise"); v.isValid() && v.parsed == false && group.child("vrrp").isAbsent() {
		c.reject(v, "is about VRRP adverts, and the group has none", "remove the key, or write vrrp: {id: …} in the group")
	}
	label := item.child("label")
	own, _ := item.child("interface").parsed.(string)
	device, _ := group.child("interface").parsed.(string)
	if text, hint := values.CheckLabel(label.text, cmp.Or(own, device)); label.isValid() && text != "" {
		c.reject(label, text, hint)
	}
}

// placed checks what a group says about the nodes that may have it.
func (c *checker) checkPlacement(group *value, g *fsm.Group) {
	if p := group.child("priority"); p.isValid() && len(p.items) == 0 {
		c.reject(p, "names no node",
			fmt.Sprintf("write {n1: 150, n2: 100}, or leave the key out for %d on every node", fsm.DefaultNodePriority))
	}
	for _, v := range group.child("priority").items {
		if _, named := g.Priority[c.cfg.Node]; !named && c.cfg.Node != "" && values.SameHost(v.name, c.cfg.Node) {
			c.warn(v, "this node is called "+c.cfg.Node+", so this is not its priority", "write "+c.cfg.Node)
		}
	}
	if p := group.child("preempt"); p.isValid() && g.Preempt.Yes && g.Placement == fsm.PlacementLeader && group.child("placement").state != stateInvalid {
		c.reject(p, "with placement: leader no node is better than another, and each election of a leader would "+
			"move the group for nothing", "remove the key, or write placement: priority and which node is better, "+
			"such as priority: {n1: 150, n2: 100}, or placement: spread")
	}
}

// hooks checks that the section names a program.
func (c *checker) checkHooks(v *value, h *fsm.Hooks) {
	if v.isValid() && v.child("active").isAbsent() && v.child("backup").isAbsent() && v.child("fault").isAbsent() {
		c.reject(v, "names no program",
			"write active:, backup: or fault: with a list of the program and its arguments, or leave the key out")
		*h = fsm.Hooks{}
	}
}

// complete sets what depends on several keys. It must run before the rules that all nodes have.
func (c *checker) resolveDependentKeys() {
	for i, group := range c.root.child("vips").items {
		g := &c.cfg.Document.Groups[i]
		if c.root.child("checks").state == stateInvalid {
			g.Checks = nil // checks has an error, so nobody knows whether these names are wrong
		}
		if v := group.child("vrrp"); v.isValid() {
			c.checkVRRPPriority(v, &g.VRRP)
			g.VRRP.ID = max(g.VRRP.ID, 1) // if the id is wrong, the rest is checked all the same
		}
		for j, item := range group.child("routes").items {
			c.resolveRoute(item, &g.Routes[j])
		}
	}
}

func (c *checker) resolveRoute(item *value, r *fsm.Route) {
	to, via := item.child("to"), item.child("via")
	if r.Table == tableMain {
		r.Table = 0
	}
	switch {
	case !to.isValid() || r.To.IsValid(): // it is not default
	case r.Via.Is6():
		r.To = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	case via.isAbsent():
		c.reject(to, "without via it is of no family", "write 0.0.0.0/0 or ::/0")
	default: // via is an IPv4 address, or has an error of its own
		r.To = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	if r.Via.IsLinkLocalUnicast() && item.child("interface").isAbsent() {
		c.reject(via, "is a link-local address, which every device's network contains", "write interface: beside it")
	}
}
