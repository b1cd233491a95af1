package checktrial

import (
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// This file recognizes a health check that cannot pass before the change, because its target is a
// VIP that the change adds, or lies behind a subnet or route that the change adds.

// networks maps each destination that the cluster is known to reach after the change to whether it
// is the change that adds it.
type networks map[netip.Prefix]bool

// compareNetworks returns the networks for a change. owners has the groups that are up.
func compareNetworks(
	before, after *fsm.Document, members []nodestatus.MemberStatus, owners map[string]string,
) networks {
	n := networks{}
	for i := range after.Groups {
		for _, p := range slices.Concat(connectedPrefixes(&after.Groups[i]), routedPrefixes(&after.Groups[i])) {
			n[p] = true
		}
	}
	routes := map[fsm.Route]bool{}
	for i := range before.Groups {
		g := &before.Groups[i]
		if owners[g.Name] == "" {
			continue // the change may bring the group up, and its VIPs and routes with it
		}
		for _, p := range slices.Concat(connectedPrefixes(g), routedPrefixes(g)) {
			n[p] = false
		}
		for _, r := range g.Routes {
			routes[r] = true
		}
	}
	for i := range after.Groups {
		for _, r := range after.Groups[i].Routes {
			if !routes[r] { // the destination may be old, and only the next hop new
				n[r.To] = true
			}
		}
	}
	n.addNodeAddresses(after, members)
	return n
}

// addNodeAddresses records that the hosts reach each other, and the subnets that they are in, without any VIP.
func (n networks) addNodeAddresses(after *fsm.Document, members []nodestatus.MemberStatus) {
	for _, m := range members {
		node, err := netip.ParseAddrPort(m.Address)
		if err != nil || m.Role != fsm.Member.String() {
			continue
		}
		n[hostPrefix(node.Addr())] = false
		for i := range after.Groups {
			for _, p := range after.Groups[i].Addresses {
				if p.Contains(node.Addr()) {
					n[p.Masked()] = false
				}
			}
		}
	}
}

// connectedPrefixes returns the group's VIPs and their subnets.
func connectedPrefixes(g *fsm.Group) (all []netip.Prefix) {
	for _, p := range g.Addresses {
		all = append(all, hostPrefix(p.Addr()), p.Masked())
	}
	return all
}

// routedPrefixes returns the destinations of the group's routes and rules.
func routedPrefixes(g *fsm.Group) (all []netip.Prefix) {
	for _, r := range g.Routes {
		all = append(all, r.To)
	}
	for _, r := range g.Rules {
		if r.To.IsValid() {
			all = append(all, r.To.Masked())
		}
	}
	return all
}

func hostPrefix(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// isAdded reports whether the longest prefix that contains target is one that the change adds.
func (n networks) isAdded(target netip.Addr) bool {
	target = target.Unmap().WithZone("")
	if !target.IsValid() || target.IsLoopback() {
		return false
	}
	for bits := target.BitLen(); bits >= 0; bits-- {
		if isAdded, ok := n[netip.PrefixFrom(target, bits).Masked()]; ok {
			return isAdded
		}
	}
	return false
}
