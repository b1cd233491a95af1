package main

// This file keeps track of the nodes' subnets, which Kubernetes does not know. They show which
// addresses no host can use, and on which LAN an interface is.

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/netipx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// The subnets are read again when they are older than maxSubnetsAge, or older than minSubnetsAge if a
// decision depends on them.
const (
	minSubnetsAge = time.Second
	maxSubnetsAge = time.Minute
)

// A subnetTable holds the subnets that each member last reported, by member name and interface name.
// An unreachable member keeps its entry, and so does an interface that has lost its addresses.
// Otherwise the VIPs of a LAN whose nodes are all down would move to the nodes of another LAN.
type subnetTable map[string]map[string][]netip.Prefix

// refreshSubnets reads the members' subnets if that is due, and reports whether they have changed.
// groups is the result of pl.desiredGroups.
func (c *controller) refreshSubnets(ctx context.Context, st nodestatus.Status, pl *plan, groups []group) bool {
	maxAge := maxSubnetsAge
	if slices.ContainsFunc(groups, pl.isNewPlacement) || c.hasNewMember(pl) {
		maxAge = minSubnetsAge
	}
	if c.now().Sub(c.writer.subnetsRefreshed) < maxAge && !c.writer.subnetsRefreshed.IsZero() {
		return false
	}
	c.writer.subnetsRefreshed = c.now()
	replies, err := c.daemon.Subnets(ctx)
	c.logLimited("read the subnets of the nodes", err)
	next := subnetTable{}
	for _, m := range st.Members {
		if last, known := c.writer.state.Subnets[m.Name]; known {
			next[m.Name] = last
		}
	}
	named := pl.namedInterfaces(groups)
	for _, r := range replies {
		for _, iface := range named {
			if subnets := keepLostSubnets(next[r.Node][iface], r.Interfaces[iface]); len(subnets) > 0 {
				mapsx.Set(&r.Interfaces, iface, subnets)
			}
		}
		next[r.Node] = r.Interfaces
	}
	changed := !next.equal(c.writer.state.Subnets)
	c.writer.state.Subnets = next
	return changed
}

// namedInterfaces returns the interfaces that are chosen for VIPs by name. Only their lost subnets
// are kept, because a node can have any number of short-lived interfaces.
func (pl *plan) namedInterfaces(groups []group) []string {
	names := []string{pl.defaultInterface}
	for _, p := range pl.pools {
		for _, s := range p.Scopes {
			names = append(names, s.Interfaces...)
		}
	}
	return sortedUnion(names, slicesx.Map(groups, func(g group) string { return g.Interface }))
}

// keepLostSubnets returns the subnets to record for an interface: those that it reports now, and the
// last ones of each IP family that it has lost.
//
// A network manager removes the addresses of a link that is down, and a DHCP lease can expire, but the
// interface still leads to the same LAN. That is in doubt only if the other family has been renumbered.
func keepLostSubnets(last, reported []netip.Prefix) []netip.Prefix {
	wasKnown := func(p netip.Prefix) bool { return slices.Contains(last, p) }
	hadFamily := func(p netip.Prefix) bool { return len(ofFamily(last, p.Addr())) > 0 }
	if slices.ContainsFunc(reported, hadFamily) && !slices.ContainsFunc(reported, wasKnown) {
		return reported
	}
	isLost := func(p netip.Prefix) bool { return len(ofFamily(reported, p.Addr())) == 0 }
	subnets := append(slicesx.Filter(last, isLost), reported...)
	slices.SortFunc(subnets, netip.Prefix.Compare)
	return subnets
}

// isNewPlacement reports whether g is a new VIP, or one that moves to another interface.
func (pl *plan) isNewPlacement(g group) bool {
	previous, configured := pl.interfaces.Interfaces[g.addr]
	return !configured || previous.Interface != g.Interface
}

// hasNewMember reports whether a reachable member has yet to report its subnets.
func (c *controller) hasNewMember(pl *plan) bool {
	return slices.ContainsFunc(pl.members, func(m string) bool {
		_, known := c.writer.state.Subnets[m]
		return !known && !pl.unreachable[m]
	})
}

func (t subnetTable) equal(other subnetTable) bool {
	return maps.EqualFunc(t, other, func(a, b map[string][]netip.Prefix) bool {
		return maps.EqualFunc(a, b, slices.Equal)
	})
}

// reservedAddrs returns the network and broadcast addresses of the subnets, each with a description.
func (t subnetTable) reservedAddrs() map[netip.Addr]string {
	var all []netip.Prefix
	for _, interfaces := range t {
		for _, subnets := range interfaces {
			all = append(all, subnets...)
		}
	}
	// Nested subnets can have an address in common, and its description must not change between passes.
	slices.SortFunc(all, netip.Prefix.Compare)
	out := map[netip.Addr]string{}
	for _, subnet := range slices.Compact(all) {
		network, broadcast := netipx.ReservedAddrs(subnet)
		out[network] = "is the network address of the subnet " + subnet.String()
		out[broadcast] = "is the broadcast address of the subnet " + subnet.String()
	}
	delete(out, netip.Addr{})
	return out
}

// contains reports whether a member has the subnet of the address a on an interface.
func (t subnetTable) contains(member, iface string, a netip.Addr) bool {
	return slices.ContainsFunc(t[member][iface], func(p netip.Prefix) bool { return p.Contains(a) })
}

// ofFamily returns the subnets that have the IP family of a.
func ofFamily(subnets []netip.Prefix, a netip.Addr) []netip.Prefix {
	return slicesx.Filter(subnets, func(p netip.Prefix) bool { return p.Addr().Is4() == a.Is4() })
}

// onOtherLANs returns those of the members whose interface iface is not on the LAN of the VIP a.
//
// The same name can lead to a different LAN in each rack, and one LAN can carry several subnets. A
// member is therefore on another LAN only if it shares no subnet, of either IP family, with the members
// that have the VIP's subnet. Nothing is known about an interface without an address of the VIP's
// family, or about a VIP outside all subnets.
func (t subnetTable) onOtherLANs(members []string, iface string, a netip.Addr) []string {
	var lanSubnets []netip.Prefix
	for _, m := range members {
		if t.contains(m, iface, a) {
			lanSubnets = append(lanSubnets, t[m][iface]...)
		}
	}
	if len(lanSubnets) == 0 {
		return nil
	}
	isOnLAN := func(p netip.Prefix) bool { return slices.ContainsFunc(lanSubnets, p.Overlaps) }
	return slicesx.Filter(members, func(m string) bool {
		return len(ofFamily(t[m][iface], a)) > 0 && !slices.ContainsFunc(t[m][iface], isOnLAN)
	})
}

// explainOtherLAN returns why a member that onOtherLANs returned cannot hold the VIP a.
func (t subnetTable) explainOtherLAN(member, iface string, a netip.Addr) string {
	return fmt.Sprintf("interface %s was last seen in another subnet (%s) than the address; if it is on the "+
		"same LAN, give it an address in a subnet that the nodes there have", iface,
		humanize.JoinTruncated(humanize.Strings(ofFamily(t[member][iface], a))))
}
