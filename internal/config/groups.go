package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
)

// Reserved routing tables, see rtnetlink(7). The kernel uses tableMain unless a rule selects
// another table, and maintains tableLocal itself for local addresses.
const (
	tableMain  = 254
	tableLocal = 255
)

// checkGroups validates each group, both on its own and against the preceding groups.
func (c *checker) checkGroups() {
	vips := c.root.child("vips")
	groups := c.cfg.Document.Groups
	var addresses []netip.Prefix
	for _, g := range groups {
		addresses = append(addresses, g.Addresses...)
	}
	routers := NewRouterIndex(addresses)
	for i, v := range vips.items {
		if !v.isValid() || c.IsDone() {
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

// indexGroupPaths adds the addresses, routes, rules and tracked interfaces of a group to the value
// index, under the paths by which CheckHost reports them.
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

// vipPath returns the path under which a VIP's file position is indexed. The path contains the
// address instead of its list index, which callers of CheckHost do not know.
func vipPath(group string, p netip.Prefix) string {
	return fmt.Sprintf("vips.%s.addresses[%s]", group, p.Addr())
}

// routePath returns the key path under which a route's position in the file is indexed, as vipPath
// does for a VIP. rulePath and trackPath do the same for rules and tracked interfaces.
func routePath(group string, r fsm.Route) string {
	return fmt.Sprintf("vips.%s.routes[%s]", group, fsm.Route{To: r.To, Table: r.Table, Metric: r.Metric})
}

func rulePath(group string, r fsm.Rule) string { return fmt.Sprintf("vips.%s.rules[%s]", group, r) }

func trackPath(group, iface string) string {
	return fmt.Sprintf("vips.%s.track_interfaces[%s]", group, iface)
}

// checkAddressSpec validates the interface, advertise and label settings of one VIP.
func (c *checker) checkAddressSpec(group, item *value, a netip.Addr) {
	if v := item.child("address"); a.IsLinkLocalUnicast() && group.child("interface").isAbsent() &&
		item.child("interface").isAbsent() {
		c.reject(v, "is a link-local address, so its interface cannot be derived from the subnet",
			"set interface in the group")
	}
	if v := item.child("advertise"); v.isValid() && v.parsed == false && group.child("vrrp").isAbsent() {
		c.reject(v, "applies only to VRRP adverts, which this group does not send",
			"remove the key, or add vrrp: {id: …} to the group")
	}
	label := item.child("label")
	own, _ := item.child("interface").parsed.(string)
	iface, _ := group.child("interface").parsed.(string)
	if text, hint := values.CheckLabel(label.text, cmp.Or(own, iface)); label.isValid() && text != "" {
		c.reject(label, text, hint)
	}
}

// checkPlacement validates a group's node priorities and its preempt setting.
func (c *checker) checkPlacement(group *value, g *fsm.Group) {
	if p := group.child("priority"); p.isValid() && len(p.items) == 0 {
		c.reject(p, "lists no nodes",
			fmt.Sprintf("use a mapping such as {n1: 150, n2: 100}, or omit the key for %d on every node",
				fsm.DefaultNodePriority))
	}
	for _, v := range group.child("priority").items {
		if _, named := g.Priority[c.cfg.Node]; !named && c.cfg.Node != "" && values.SameHost(v.name, c.cfg.Node) {
			c.warn(v, "does not apply to this node, whose name is "+c.cfg.Node+", so this is not its priority",
				"use "+c.cfg.Node)
		}
	}
	p := group.child("preempt")
	preempts := p.isValid() && g.Preempt.Yes
	if preempts && g.Placement == fsm.PlacementLeader && group.child("placement").state != stateInvalid {
		c.reject(p, "cannot be combined with placement: leader, because every leader election would move the group",
			"remove the key, set placement: priority with "+
				"priorities such as priority: {n1: 150, n2: 100}, or set placement: spread")
	}
}

// checkHooks rejects a hooks section that names no program.
func (c *checker) checkHooks(v *value, h *fsm.Hooks) {
	isSet := func(key string) bool { return !v.child(key).isAbsent() }
	if v.isValid() && !slices.ContainsFunc([]string{"before_active", "active", "backup", "fault", "stop"}, isSet) {
		c.reject(v, "defines no hook",
			"set before_active, active, backup, fault or stop to a list of the program and its arguments, or omit the key")
		*h = fsm.Hooks{}
	}
}

// resolveDependentKeys sets the fields whose values depend on several keys. It must run before
// checkDocumentRules.
func (c *checker) resolveDependentKeys() {
	roles := findRoleChecks(c.cfg.Document.Checks)
	for i, group := range c.root.child("vips").items {
		g := &c.cfg.Document.Groups[i]
		if c.root.child("checks").state == stateInvalid {
			g.Checks = nil // the checks section is invalid, so references to it cannot be verified
		}
		if c.election != ElectVRRP && group.child("when_all_fail").isAbsent() && roles.anyUsedBy(g) {
			g.WhenAllFail = fsm.AllFailRelease
		}
		if v := group.child("vrrp"); v.isValid() {
			c.checkVRRPPriority(v, &g.VRRP)
			// Replace a missing or invalid ID with 1, so that the other keys are still validated.
			g.VRRP.ID = max(g.VRRP.ID, 1)
		}
		for j, item := range group.child("routes").items {
			c.resolveRoute(item, &g.Routes[j])
		}
	}
}

func (c *checker) resolveRoute(item *value, r *fsm.Route) {
	to := item.child("to")
	via := item.child("via")
	if r.Table == tableMain {
		r.Table = 0
	}
	switch {
	case !to.isValid() || r.To.IsValid(): // the destination is not the keyword "default"
	case r.Via.Is6():
		r.To = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	case via.isAbsent():
		c.reject(to, "is ambiguous without via, which determines the address family", "use 0.0.0.0/0 or ::/0")
	default: // via is an IPv4 address, or was already reported as invalid
		r.To = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	if r.Via.IsLinkLocalUnicast() && item.child("interface").isAbsent() {
		c.reject(via, "is a link-local address, so its interface cannot be derived from the subnet",
			"set interface in the route")
	}
}
