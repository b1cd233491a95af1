package preflight

import (
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// addHostRoutes adds the host's own routes and rules to links. It includes only the routes that
// those in doc could conflict with or depend on, because a router can have a million others, and it
// includes rules only if doc has any.
func addHostRoutes(links []config.Link, names map[int]string, doc fsm.Document) error {
	wanted := map[netip.Prefix]bool{}
	rules := false
	for _, g := range doc.Groups {
		for _, r := range g.Routes {
			wanted[r.To] = true
		}
		rules = rules || len(g.Rules) > 0
	}
	if len(links) > 0 && len(wanted) > 0 {
		dumped, err := listHostRoutes(wanted)
		if err != nil {
			return err
		}
		for _, r := range dumped {
			l := findLinkOrLoopback(links, names[r.LinkIndex])
			via, _ := netip.AddrFromSlice(r.Gw)
			l.Routes = append(l.Routes, fsm.Route{
				To:        destinationPrefix(r.Dst, r.Family),
				Via:       via.Unmap(),
				Interface: names[r.LinkIndex],
				Table:     uint32(r.Table),
				Metric:    uint32(r.Priority),
			})
		}
	}
	if len(links) == 0 || !rules {
		return nil
	}
	dumped, err := rtnetlink.Dump("this host's rules", func() ([]netlink.Rule, error) {
		return netlink.RuleList(netlink.FAMILY_ALL)
	})
	for _, r := range dumped {
		if !isManagedProtocol(int(r.Protocol)) {
			l := findLinkOrLoopback(links, "")
			l.Rules = append(l.Rules, fsm.Rule{
				From:      rulePrefix(r.Src),
				To:        rulePrefix(r.Dst),
				Interface: r.IifName,
				Mark:      r.Mark,
				Table:     uint32(r.Table),
				Priority:  uint32(r.Priority),
			})
		}
	}
	return err
}

// isManagedProtocol reports whether a route or rule with this protocol number was installed by
// quorate or by a keepalived that is being replaced.
func isManagedProtocol(protocol int) bool {
	return protocol == kernel.Protocol || protocol == unix.RTPROT_KEEPALIVED
}

// listHostRoutes returns the host's own routes to the wanted destinations, and its directly
// connected routes.
func listHostRoutes(wanted map[netip.Prefix]bool) ([]netlink.Route, error) {
	return rtnetlink.Dump("this host's routes", func() (out []netlink.Route, err error) {
		err = netlink.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE,
			func(r netlink.Route) bool {
				if r.Table == unix.RT_TABLE_LOCAL || isManagedProtocol(int(r.Protocol)) {
					return true
				}
				hasGateway := r.Gw != nil || r.Via != nil || len(r.MultiPath) > 0
				direct := !hasGateway && r.Type == unix.RTN_UNICAST
				if direct || wanted[destinationPrefix(r.Dst, r.Family)] {
					out = append(out, r)
				}
				return true
			})
		return out, err
	})
}

// findLinkOrLoopback returns the interface with the given name, or the loopback interface if there
// is no such interface.
func findLinkOrLoopback(links []config.Link, name string) *config.Link {
	i := slices.IndexFunc(links, func(l config.Link) bool { return l.Name == name })
	if i < 0 {
		i = max(0, slices.IndexFunc(links, func(l config.Link) bool { return l.Loopback }))
	}
	return &links[i]
}

// destinationPrefix converts a route's destination to a prefix. The default route has either a nil
// destination or one with prefix length 0.
func destinationPrefix(n *net.IPNet, family int) netip.Prefix {
	if p := rtnetlink.PrefixOf(n); p.IsValid() {
		return p
	}
	if family == unix.AF_INET6 {
		return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
}

// rulePrefix converts a rule's source or destination to a prefix. The zero Prefix matches any
// address.
func rulePrefix(n *net.IPNet) netip.Prefix {
	if p := rtnetlink.PrefixOf(n); p.Bits() > 0 {
		return p
	}
	return netip.Prefix{}
}
