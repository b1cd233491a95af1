package main

// This file derives the interfaces of a VIP from the advertisements. A node's interfaces come only
// from the advertisements that select that node.

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// vipInterfaces specifies the network interfaces of a VIP.
type vipInterfaces struct {
	// The interface that the VIP is added to; empty means the one whose subnet contains the VIP.
	Interface string `json:"interface,omitempty"`
	// The only interfaces on which ARP requests for the VIP are answered; empty means all.
	ARP []string `json:"arp,omitempty"`
	// The key of the arpOverrides for the VIP; empty if ARP applies to every member.
	OverridesKey string `json:"arpOverrides,omitempty"`
}

// arpOverrides holds the ARP interfaces of the members that have only some of vipInterfaces.ARP.
type arpOverrides map[string][]string

// key returns a hash of o, or "" if o is empty.
func (o arpOverrides) key() string {
	if len(o) == 0 {
		return ""
	}
	sum := sha256.Sum256(fmt.Append(nil, o))
	return fmt.Sprintf("%x", sum[:8])
}

// An interfaceTable holds the interfaces of all VIPs.
type interfaceTable struct {
	Interfaces map[netip.Addr]vipInterfaces `json:"interfaces,omitempty"`
	// VIPs share their overrides, because a copy for each of them might not fit into a ConfigMap.
	Overrides map[string]arpOverrides `json:"arpOverrides,omitempty"`
}

func newInterfaceTable(groups []group) interfaceTable {
	t := interfaceTable{Interfaces: map[netip.Addr]vipInterfaces{}}
	for _, g := range groups {
		t.Interfaces[g.addr] = g.vipInterfaces
		if g.OverridesKey != "" {
			mapsx.Set(&t.Overrides, g.OverridesKey, g.arpOverrides)
		}
	}
	return t
}

// arpOn returns the only interfaces on which a member answers ARP requests for the VIP a; empty
// means all.
func (t interfaceTable) arpOn(a netip.Addr, member string) []string {
	vip := t.Interfaces[a]
	if own, found := t.Overrides[vip.OverridesKey][member]; found {
		return own
	}
	return vip.ARP
}

// A coverage describes where the advertisements of a VIP allow it.
type coverage struct {
	// The sorted names of the interfaces of each selected member; empty means all.
	byMember map[string][]string
	// The sorted values that the group's interface can have; see vipInterfaces.Interface.
	choices []string
}

func newCoverage(scopes []*pool.Scope) coverage {
	c := coverage{byMember: map[string][]string{}}
	for _, s := range scopes {
		for _, n := range s.Nodes {
			names, selected := c.byMember[n]
			if len(s.ARPInterfaces) == 0 || selected && len(names) == 0 {
				c.byMember[n] = nil
			} else {
				c.byMember[n] = sortedUnion(names, s.ARPInterfaces)
			}
		}
		if len(s.Nodes) > 0 {
			c.choices = sortedUnion(c.choices, s.Interfaces)
		}
	}
	if len(c.choices) > 1 {
		c.choices = sortedUnion(c.choices, []string{""}) // a group has one name for all nodes
	}
	return c
}

func sortedUnion(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

func (c coverage) selects(member string) bool {
	_, selected := c.byMember[member]
	return selected
}

// allows reports whether the advertisements let a member hold the VIP with the given choice.
func (c coverage) allows(member, iface string) bool {
	names, selected := c.byMember[member]
	return selected && (iface == "" || len(names) == 0 || slices.Contains(names, iface))
}

// arpInterfaces returns the interfaces of all members together, and those of the members that have fewer.
func (c coverage) arpInterfaces() (all []string, overrides arpOverrides) {
	lists := slices.Collect(maps.Values(c.byMember))
	if !slices.ContainsFunc(lists, func(names []string) bool { return len(names) == 0 }) {
		all = sortedUnion(lists...)
	}
	overrides = maps.Clone(c.byMember)
	maps.DeleteFunc(overrides, func(_ string, names []string) bool { return slices.Equal(names, all) })
	return all, overrides
}

// capableNodes returns the members that c allows to hold the VIP a on an interface, and that can do so.
func (pl *plan) capableNodes(a netip.Addr, c coverage, iface string) []string {
	allowed := slicesx.Filter(pl.members, func(n string) bool { return c.allows(n, iface) })
	return pl.withUsableInterface(allowed, a, iface)
}

// withUsableInterface returns those of the members that have not refused the VIP a on an interface, and
// on which that interface is not known to lead to another LAN.
func (pl *plan) withUsableInterface(members []string, a netip.Addr, iface string) []string {
	onLAN := slicesx.Difference(members, pl.subnets.onOtherLANs(members, iface, a))
	return slicesx.Filter(onLAN, func(n string) bool { return !pl.hasRefused(n, a, iface) })
}

func (pl *plan) hasRefused(node string, a netip.Addr, iface string) bool {
	return pl.refusals[placementKey{a, iface, node}].reason != ""
}

// chooseInterface sets g's interface to the choice in c that the most nodes can use, and returns
// those nodes. If no running node can use any of them, a configured VIP stays on its interface.
func (pl *plan) chooseInterface(g *group, c coverage) (capable []string) {
	g.ARP, g.arpOverrides = c.arpInterfaces()
	g.OverridesKey = g.arpOverrides.key()
	// An unreachable node refuses nothing, so a choice that only such nodes have left comes last.
	works := false
	for i, iface := range c.choices {
		nodes := pl.capableNodes(g.addr, c, iface)
		usable := slices.ContainsFunc(nodes, pl.isUsable)
		isBetter := usable && !works || usable == works && len(nodes) > len(capable)
		if i == 0 || isBetter {
			g.Interface = iface
			capable = nodes
			works = usable
		}
	}
	selected := slicesx.Filter(pl.members, c.selects)
	previous, configured := pl.interfaces.Interfaces[g.addr]
	if works || !configured || previous.Interface == g.Interface {
		return capable
	}
	if !slices.ContainsFunc(selected, pl.isUsable) {
		// No node could refuse another choice now, and none would be asked when it returns.
		if slices.Contains(c.choices, previous.Interface) {
			g.Interface = previous.Interface
		}
		return pl.capableNodes(g.addr, c, g.Interface)
	}
	for _, cl := range pl.claimsByAddr[g.addr] {
		cl.setWarning(reasonInterfaceUnavailable, "no node can use spec.interfaces of the L2Advertisement for VIP %s, "+
			"so the VIP stays on its previous interface", g.addr)
	}
	for _, iface := range c.choices {
		pl.unusableInterfaces[iface] = true
	}
	g.vipInterfaces = previous
	g.arpOverrides = pl.interfaces.Overrides[previous.OverridesKey]
	return pl.withUsableInterface(selected, g.addr, previous.Interface)
}

const reasonInterfaceUnavailable = "InterfaceUnavailable"

// warnLeftOut warns the Services of the VIP a about selected nodes that cannot hold it: because no
// single choice of interface suits all nodes, or because they seem to be on another LAN. The latter is
// normal in a cluster with several racks, so it is reported only if it leaves the VIP without a standby.
func (pl *plan) warnLeftOut(a netip.Addr) {
	placed := pl.placements[a]
	isCandidate := func(n string) bool { return placed.selects(n) && !pl.excludedNodes[n] }
	leftOut := slicesx.Filter(slicesx.Difference(pl.members, placed.capable), isCandidate)
	remaining := slicesx.Filter(placed.capable, isCandidate)
	var problem string
	switch {
	case len(remaining) == 1 && slices.ContainsFunc(leftOut, func(n string) bool { return pl.isOnOtherLAN(a, n) }):
		problem = fmt.Sprintf("VIP %s has no standby, because only %s can hold it", a, pl.nodeName(remaining[0]))
	case len(leftOut) > 0 && len(placed.choices) > 1 && slices.Contains(placed.choices, placed.iface):
		problem = fmt.Sprintf("some selected nodes cannot hold VIP %s", a)
	default:
		return
	}
	reasons := pl.explainByNode(leftOut, func(n string) string { return pl.explainExclusion(a, n) })
	for _, c := range pl.claimsByAddr[a] {
		if c.warning == "" { // a Service shows one warning, and this one may be permanent
			c.setWarning(reasonInterfaceUnavailable, "%s%s", problem, reasons)
		}
	}
}

// isOnOtherLAN reports whether the subnets of a member are what keeps the placed VIP a off that member.
func (pl *plan) isOnOtherLAN(a netip.Addr, member string) bool {
	placed := pl.placements[a]
	return placed.allows(member, placed.iface) && !pl.hasRefused(member, a, placed.iface) &&
		!slices.Contains(placed.capable, member)
}

// isRefusedEverywhere reports whether no node is left to try g on, with any interface.
func (pl *plan) isRefusedEverywhere(g group) bool {
	placed := pl.placements[g.addr]
	isLeft := func(n string) bool { return !pl.hasRefused(n, g.addr, g.Interface) }
	hasNode := func(iface string) bool {
		return slices.ContainsFunc(pl.capableNodes(g.addr, placed.coverage, iface), pl.isUsable)
	}
	return !slices.ContainsFunc(placed.allowed, isLeft) && !slices.ContainsFunc(placed.choices, hasNode)
}
