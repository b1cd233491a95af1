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
			c.reject(address, "is an address of the group itself, which moves", "write the router's own address")
		}
	}
	c.checkAdvertInterval(v, g.VRRP)
	c.checkAdvertAddresses(group, g)
	c.checkUniqueVRID(v, g, routers)
}

// checkVRRPVersion validates the settings that apply to only one VRRP version.
func (c *checker) checkVRRPVersion(v *value, g *fsm.Group) {
	version, checksum := v.child("version"), v.child("checksum")
	if version.isValid() && g.VRRP.AlsoV2 && !slices.ContainsFunc(g.Addrs(), netip.Addr.Is4) {
		c.reject(version, "version 2 knows no IPv6 addresses, and the group has no others", "write 3, or leave the key out")
	}
	if checksum.isValid() && g.VRRP.Version == 2 {
		c.reject(checksum, "version 2 has one form of checksum, and this is for version 3", "leave the key out")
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
	hint := fmt.Sprintf("leave the key out for %d, above every backup", DefaultPriority)
	switch {
	case c.election == ElectVRRP && p.parsed == nil:
		r.Priority = c.localPriority(p)
	case c.election == ElectVRRP:
		c.checkRouterPriority(p, fmt.Sprintf("write one, or leave the key out for %d", vrrpcompat.Default))
	case p.parsed == nil:
		c.reject(p, "must be one number: whichever node holds the group, to outside routers the cluster is one router",
			hint+"; which node is to hold the group is said beside vrrp, by placement: priority and priority: {n1: 150, n2: 100}")
	case own.single == int64(vrrpcompat.Owner):
		c.reject(p,
			"must be 1 to 254: 255 belongs to a router that has the address as its own (RFC 9568, section 5.2.4), and nothing could outrank it",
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
		c.reject(p, "must be 1 to 255, where 255 is for the router whose addresses these are", hint)
	}
	return v
}

// localPriority validates a mapping of VRRP priorities by node name and returns this node's
// priority. The mapping must include this node, because otherwise a default that the user never
// chose would apply.
func (c *checker) localPriority(p *value) uint8 {
	own, found := uint8(vrrpcompat.Default), false
	nodeByPriority := map[int64]string{}
	for _, node := range p.items {
		found = found || node.name == c.cfg.Node
		if !node.isValid() {
			continue
		}
		v := c.checkRouterPriority(node, "write one for each node")
		if other, dup := nodeByPriority[v]; dup {
			c.warn(node,
				fmt.Sprintf("nodes %s and %s have the same priority: the higher address decides between them", other, node.name),
				"give each its own")
		}
		nodeByPriority[v] = node.name
		if node.name == c.cfg.Node {
			own = uint8(v)
		}
	}
	if !found && c.cfg.Node != "" {
		c.reject(p, "does not name this node, "+c.cfg.Node,
			"add "+c.cfg.Node+" with its priority, or write node: with one of those that are there")
	}
	return own
}

// checkAdvertInterval verifies that VRRP backups outside the cluster wait long enough for a
// failover to complete. For VRRPv2 it only warns, because all routers must use the same interval
// and the user may be unable to change it.
func (c *checker) checkAdvertInterval(v *value, r fsm.VRRP) {
	interval := v.child("interval")
	if interval.state == stateInvalid || c.election == ElectVRRP || c.cfg.Lease == 0 {
		return
	}
	if interval.isAbsent() {
		interval.pos = v.pos
	}
	text, hint := CheckAdvertInterval(r, WorstFailover(c.cfg.Lease, c.cfg.Grace()))
	switch {
	case text == "":
	case r.Version == 2:
		c.warn(interval, text, hint)
	default:
		c.Add(interval.pos, interval.path, text, "", hint)
	}
}

// ethernetMTU is the packet size that a VRRP advert must fit into. Adverts are not fragmented, and
// the actual MTU of the interfaces is unknown here.
const ethernetMTU = 1500

// MaxAdvertAddresses returns the maximum number of addresses of family f that fit into one VRRP
// advert.
func MaxAdvertAddresses(f vrrpcompat.Family) int {
	header, each := 20, 4
	if f == vrrpcompat.IPv6 {
		header, each = 40, 16
	}
	return min(vrrpcompat.MaxAddresses, (ethernetMTU-header-vrrpcompat.HeaderLen)/each)
}

// checkAdvertAddresses verifies that the advertised VIPs of each family fit into one advert, and
// warns if the first IPv6 address is not link-local.
func (c *checker) checkAdvertAddresses(group *value, g *fsm.Group) {
	count := map[vrrpcompat.Family]int{}
	list := group.child("addresses")
	for _, a := range g.Advertised() {
		family := vrrpcompat.FamilyOf(a)
		if count[family]++; count[family] == 1 && family == vrrpcompat.IPv6 && !a.IsLinkLocalUnicast() {
			c.warn(list, fmt.Sprintf("has %v as first IPv6 address for adverts, which is not link-local (RFC 9568, section 5.2.9): "+
				"some routers, such as those with Arista EOS, ignore such adverts", a),
				"write one such as fe80::200/64 before the others if there are such routers, in their files too")
		}
	}
	for _, family := range []vrrpcompat.Family{vrrpcompat.IPv4, vrrpcompat.IPv6} {
		if capacity := MaxAdvertAddresses(family); count[family] > capacity {
			c.reject(list, fmt.Sprintf("%d %s addresses, and one advert has room for %d in %d bytes",
				count[family], family, capacity, ethernetMTU),
				"make two groups of them, each with a VRRP id of its own, or write advertise: false in some")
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
		c.reject(id, "VRRP id used twice on one link, "+describeFirstUse(first),
			"give each group its own id, or make one group of the two")
	}
	routers.Add(*g)
}
