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
func (c *checker) groups() {
	vips, groups := c.top.at("vips"), c.cfg.Document.Groups
	var addresses []netip.Prefix
	for _, g := range groups {
		addresses = append(addresses, g.Addresses...)
	}
	routers := NewRouterIndex(addresses)
	for i, v := range vips.items {
		if !v.ok() {
			continue
		}
		g := &groups[i]
		c.known(v, *g)
		for j, item := range v.at("addresses").items {
			c.standing(v, item, g.Addresses[j].Addr())
		}
		c.vrrp(v, g, routers)
		c.hooks(v.at("hooks"), &g.Hooks)
		if c.election != ElectVRRP {
			c.placed(v, g)
		}
	}
}

// known notes the places of those parts of a group that CheckHost names without an index.
func (c *checker) known(group *value, g fsm.Group) {
	for i, v := range group.at("addresses").items {
		c.where[vipPath(g.Name, g.Addresses[i])], _ = c.find(v.path + ".address")
	}
	for i, v := range group.at("routes").items {
		c.where[routePath(g.Name, g.Routes[i])] = v
	}
	for i, v := range group.at("rules").items {
		c.where[rulePath(g.Name, g.Rules[i])] = v
	}
	for i, v := range group.at("track_interfaces").items {
		c.where[trackPath(g.Name, g.TrackInterfaces[i].Interface)], _ = c.find(v.path + ".name")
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
func (c *checker) standing(group, item *value, a netip.Addr) {
	if v := item.at("address"); a.IsLinkLocalUnicast() && group.at("interface").absent() && item.at("interface").absent() {
		c.bad(v, "is a link-local address, which every device's network contains", "write interface: in the group")
	}
	if v := item.at("advertise"); v.ok() && v.read == false && group.at("vrrp").absent() {
		c.bad(v, "is about VRRP adverts, and the group has none", "remove the key, or write vrrp: {id: …} in the group")
	}
	label := item.at("label")
	own, _ := item.at("interface").read.(string)
	device, _ := group.at("interface").read.(string)
	if text, do := values.Label(label.text, cmp.Or(own, device)); label.ok() && text != "" {
		c.bad(label, text, do)
	}
}

// placed checks what a group says about the nodes that may have it.
func (c *checker) placed(group *value, g *fsm.Group) {
	if p := group.at("priority"); p.ok() && len(p.items) == 0 {
		c.bad(p, "names no node",
			fmt.Sprintf("write {n1: 150, n2: 100}, or leave the key out for %d on every node", fsm.DefaultNodePriority))
	}
	for _, v := range group.at("priority").items {
		if _, named := g.Priority[c.cfg.Node]; !named && c.cfg.Node != "" && values.SameHost(v.name, c.cfg.Node) {
			c.warn(v, "this node is called "+c.cfg.Node+", so this is not its priority", "write "+c.cfg.Node)
		}
	}
	if p := group.at("preempt"); p.ok() && g.Preempt.Yes && g.Placement == fsm.PlacementLeader && group.at("placement").have != broken {
		c.bad(p, "with placement: leader no node is better than another, and each election of a leader would "+
			"move the group for nothing", "remove the key, or write placement: priority and which node is better, "+
			"such as priority: {n1: 150, n2: 100}, or placement: spread")
	}
}

// hooks checks that the section names a program.
func (c *checker) hooks(v *value, h *fsm.Hooks) {
	if v.ok() && v.at("active").absent() && v.at("backup").absent() && v.at("fault").absent() {
		c.bad(v, "names no program",
			"write active:, backup: or fault: with a list of the program and its arguments, or leave the key out")
		*h = fsm.Hooks{}
	}
}

// complete sets what depends on several keys. It must run before the rules that all nodes have.
func (c *checker) complete() {
	for i, group := range c.top.at("vips").items {
		g := &c.cfg.Document.Groups[i]
		if c.top.at("checks").have == broken {
			g.Checks = nil // checks has an error, so nobody knows whether these names are wrong
		}
		if v := group.at("vrrp"); v.ok() {
			c.priority(v, &g.VRRP)
			g.VRRP.ID = max(g.VRRP.ID, 1) // if the id is wrong, the rest is checked all the same
		}
		for j, item := range group.at("routes").items {
			c.route(item, &g.Routes[j])
		}
	}
}

func (c *checker) route(item *value, r *fsm.Route) {
	to, via := item.at("to"), item.at("via")
	if r.Table == tableMain {
		r.Table = 0
	}
	switch {
	case !to.ok() || r.To.IsValid(): // it is not default
	case r.Via.Is6():
		r.To = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	case via.absent():
		c.bad(to, "without via it is of no family", "write 0.0.0.0/0 or ::/0")
	default: // via is an IPv4 address, or has an error of its own
		r.To = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	if r.Via.IsLinkLocalUnicast() && item.at("interface").absent() {
		c.bad(via, "is a link-local address, which every device's network contains", "write interface: beside it")
	}
}
