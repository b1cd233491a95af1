package admin

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// checkVIPNetworks returns an error if a VIP in after would divert traffic that the owner now sends to
// another network. A VIP does that through the route to its subnet. It also does so without such a
// route, because the owner keeps the traffic for the address itself.
func checkVIPNetworks(before, after fsm.Document, links []config.Link, user string) error {
	// On its owner, a VIP with noprefixroute would otherwise look like a subnet of the host.
	links = config.WithoutVIPs(before, links)
	known := findKnownNetworks(before, links)
	for _, g := range after.Groups {
		for _, p := range g.Addresses {
			hasRoute := addsRoute(g, p)
			if hasRoute && !known.byLink[config.VIPInterface(g, p.Addr(), links)].covers(p) {
				return fmt.Errorf("vips.%s.addresses: %s would add a route to %s on the owner, and user %s may "+
					"not change routing: correct the address or its interface, or apply it as root",
					g.Name, p, p.Masked(), user)
			}
			if !hasRoute && !known.all.covers(p) && !known.hasVIP(p) {
				return fmt.Errorf("vips.%s.addresses: %s is outside the networks of this host and of the cluster "+
					"configuration, and user %s may not redirect traffic for it: correct the address, or apply it as root",
					g.Name, p, user)
			}
		}
	}
	return nil
}

// addsRoute reports whether the kernel adds a route to the subnet of the VIP p.
func addsRoute(g fsm.Group, p netip.Prefix) bool {
	return !p.IsSingleIP() && !g.Specs[p.Addr()].NoPrefixRoute
}

// knownNetworks holds the subnets that a host reaches directly while it owns all groups, and the
// VIPs of those groups. A VIP without a route contributes no subnet.
type knownNetworks struct {
	all    prefixSet
	byLink map[string]prefixSet          // by interface name, or "" if a VIP's interface is unknown on this host
	vips   map[netip.Addr][]netip.Prefix // groups may share a link-local address
}

func findKnownNetworks(doc fsm.Document, links []config.Link) knownNetworks {
	known := knownNetworks{prefixSet{}, map[string]prefixSet{}, map[netip.Addr][]netip.Prefix{}}
	for _, l := range links {
		for _, a := range l.Addresses {
			known.addSubnet(l.Name, a.Prefix)
		}
	}
	for _, g := range doc.Groups {
		for _, p := range g.Addresses {
			known.vips[p.Addr()] = append(known.vips[p.Addr()], p)
			if addsRoute(g, p) {
				known.addSubnet(config.VIPInterface(g, p.Addr(), links), p)
			}
		}
	}
	return known
}

func (k knownNetworks) addSubnet(link string, p netip.Prefix) {
	if k.byLink[link] == nil {
		k.byLink[link] = prefixSet{}
	}
	k.byLink[link].add(p)
	k.all.add(p)
}

// hasVIP reports whether p is already a VIP, or is the /32 or /128 of one. Any other change of the prefix
// length matters even with noprefixroute, because the kernel claims the subnet's broadcast address.
func (k knownNetworks) hasVIP(p netip.Prefix) bool {
	same := k.vips[p.Addr()]
	return slices.Contains(same, p) || p.IsSingleIP() && len(same) > 0
}

// A prefixSet is a set of subnets.
type prefixSet map[netip.Prefix]bool

func (s prefixSet) add(p netip.Prefix) { s[p.Masked()] = true }

// covers reports whether s contains the subnet of p, or a wider one other than /0.
func (s prefixSet) covers(p netip.Prefix) bool {
	for bits := p.Bits(); bits > 0; bits-- {
		if wider, _ := p.Addr().Prefix(bits); s[wider] {
			return true
		}
	}
	return false
}
