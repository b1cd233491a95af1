package config

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vrrpcompat"
)

// checkVRRP validates the vrrp section of a group.
func (c *checker) checkVRRP(group *value, g *fsm.Group, routers *RouterIndex) {
	v := group.child("vrrp")
	if !v.isValid() {
		return
	}
	c.checkVRRPVersion(v, g)
	own := slicesx.Set(g.Addrs())
	for i, item := range v.child("unicast").items {
		if address, _ := c.lookup(item.path + ".address"); address.isValid() && own[g.VRRP.Unicast[i].Addr] {
			c.reject(address, "is a VIP of this group, which moves between hosts", "use the router's permanent address")
		}
	}
	c.checkAdvertInterval(v, g.VRRP)
	c.checkAdvertAddresses(group, g)
	c.checkUniqueVRID(v, g, routers)
}

// checkVRRPVersion validates the settings that apply to only one VRRP version.
func (c *checker) checkVRRPVersion(v *value, g *fsm.Group) {
	version := v.child("version")
	checksum := v.child("checksum")
	if version.isValid() && g.VRRP.AlsoV2 && !slices.ContainsFunc(g.Addrs(), netip.Addr.Is4) {
		c.reject(version, "version 2 does not support IPv6, and the group has only IPv6 addresses",
			"use 3, or omit the key")
	}
	if checksum.isValid() && g.VRRP.Version == 2 {
		c.reject(checksum, "applies only to version 3", "remove the key")
	}
}

// checkVRRPPriority validates the priority that this node advertises, and resolves a per-node
// mapping to this node's value.
func (c *checker) checkVRRPPriority(v *value, r *fsm.VRRP) {
	p := v.child("priority")
	if !p.isValid() {
		return
	}
	own, _ := p.parsed.(vrrpPriority)
	hint := fmt.Sprintf("omit the key for the default of %d, which outranks every backup router", DefaultPriority)
	switch {
	case c.election == ElectVRRP && p.parsed == nil:
		r.Priority = c.localPriority(p)
	case c.election == ElectVRRP:
		c.checkRouterPriority(p,
			fmt.Sprintf("use a priority in this range, or omit the key for the default of %d",
				vrrpcompat.PriorityDefault))
	case p.parsed == nil:
		c.reject(p, "must be a single number, because the whole cluster appears to external routers as one router",
			hint+"; to prefer a node, set placement: priority and priority: {n1: 150, n2: 100} in the group")
	case own.single == int64(vrrpcompat.PriorityOwner):
		c.reject(p,
			"must be 1 to 254: 255 is reserved for the router that owns the address (RFC 9568, section 5.2.4)",
			hint)
	case !p.key.inRange(own.single):
		c.reject(p, p.key.rangeMessage(), hint)
	}
	if c.election != ElectVRRP && !p.isValid() {
		r.Priority = DefaultPriority // later rules need a valid priority
	}
}

// checkRouterPriority validates and returns the priority of a standalone VRRP router.
func (c *checker) checkRouterPriority(p *value, hint string) int64 {
	v := p.parsed.(vrrpPriority).single
	if v < 1 || v > 255 {
		c.reject(p, "must be 1 to 255, where 255 is reserved for the router that owns the addresses", hint)
	}
	return v
}

// localPriority validates a mapping of VRRP priorities by node name and returns this node's
// priority. The mapping must include this node, because otherwise a default that the user never
// chose would apply.
func (c *checker) localPriority(p *value) uint8 {
	own := uint8(vrrpcompat.PriorityDefault)
	found := false
	nodeByPriority := map[int64]string{}
	for _, node := range p.items {
		found = found || node.name == c.cfg.Node
		if !node.isValid() {
			continue
		}
		v := c.checkRouterPriority(node, "use a priority in this range for each node")
		if other, dup := nodeByPriority[v]; dup {
			c.warn(node,
				fmt.Sprintf("nodes %s and %s have the same priority, so the one with the higher IP address wins",
					other, node.name),
				"give each node a different priority")
		}
		nodeByPriority[v] = node.name
		if node.name == c.cfg.Node {
			own = uint8(v)
		}
	}
	if !found && c.cfg.Node != "" {
		c.reject(p, "has no entry for this node, "+c.cfg.Node,
			"add "+c.cfg.Node+" with its priority, or set node to one of the listed names")
	}
	return own
}

// checkAdvertInterval warns if the advert interval is too short for the lease. That is no error,
// because there may be no external router, or the user may be unable to change its interval.
func (c *checker) checkAdvertInterval(v *value, r fsm.VRRP) {
	interval := v.child("interval")
	if interval.state == stateInvalid || c.election == ElectVRRP {
		return
	}
	if interval.isAbsent() {
		interval.pos = v.pos
	}
	if text, hint := CheckAdvertInterval(r, c.cfg.ServeTime()); text != "" {
		c.warn(interval, text, hint)
	}
}

// ethernetMTU is the packet size that a VRRP advert must fit into. Adverts are not fragmented, and
// the actual MTU of the interfaces is unknown here.
const ethernetMTU = 1500

// MaxAdvertAddresses returns the maximum number of addresses of family f that fit into one VRRP
// advert.
func MaxAdvertAddresses(f vrrpcompat.Family) int {
	header := 20
	each := 4
	if f == vrrpcompat.IPv6 {
		header = 40
		each = 16
	}
	return min(vrrpcompat.MaxAddresses, (ethernetMTU-header-vrrpcompat.HeaderLen)/each)
}

// checkAdvertAddresses verifies that the advertised VIPs of each family fit into one advert, and
// warns if the first IPv6 address is not link-local.
func (c *checker) checkAdvertAddresses(group *value, g *fsm.Group) {
	count := map[vrrpcompat.Family]int{}
	list := group.child("addresses")
	for _, a := range g.VRRPAddrs() {
		family := vrrpcompat.FamilyOf(a)
		count[family]++
		if count[family] == 1 && family == vrrpcompat.IPv6 && !a.IsLinkLocalUnicast() {
			c.warn(list, fmt.Sprintf("advertises %v as its first IPv6 address, which is not link-local (RFC 9568, "+
				"section 5.2.9); some routers, such as Arista EOS, ignore such adverts", a),
				"if you have such routers, list a link-local address such as fe80::200/64 first, here and in their configuration")
		}
	}
	for _, family := range []vrrpcompat.Family{vrrpcompat.IPv4, vrrpcompat.IPv6} {
		if capacity := MaxAdvertAddresses(family); count[family] > capacity {
			c.reject(list, fmt.Sprintf("has %d %s addresses, but only %d fit in one advert of %d bytes",
				count[family], family, capacity, ethernetMTU),
				"split the group in two with different VRRP ids, or set advertise: false on some addresses")
		}
	}
}

// checkUniqueVRID verifies that no preceding group uses the same VRRP ID on the same link and in
// the same address family. For a group without an interface, the link can only be inferred from its
// networks, so CheckHost repeats the check with the host's actual interfaces.
func (c *checker) checkUniqueVRID(v *value, g *fsm.Group, routers *RouterIndex) {
	id := v.child("id")
	if !id.isValid() {
		return
	}
	if name, used := routers.Find(g.VRRP.ID, *g); used {
		first, _ := c.lookup("vips." + name + ".vrrp.id")
		c.reject(id, "duplicate VRRP id on one link, "+describeFirstUse(first),
			"give each group its own id, or merge the two groups")
	}
	routers.Add(*g)
}
