package preflight

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// routeSearchTimeout limits the search of large routing tables. A node has three seconds to validate
// a change.
const routeSearchTimeout = time.Second

// addHostRoutesAndRules adds to links the host's own routes and rules that matter for doc.
func addHostRoutesAndRules(links []config.Link, doc fsm.Document) error {
	return errors.Join(addHostRoutes(links, doc), addHostRules(links, doc))
}

// addHostRoutes adds the host's own routes to links. It includes only the routes that those in doc
// could conflict with, be hidden by or depend on, because a router can have a million others.
func addHostRoutes(links []config.Link, doc fsm.Document) error {
	routes, nextHops := listGroupRoutes(doc, config.WithoutVIPs(doc, links))
	if len(links) == 0 || len(routes) == 0 {
		return nil
	}
	k, err := kernel.Open()
	if err != nil {
		return err
	}
	defer k.Close()
	found, err := k.FindHostRoutes(routes, nextHops, routeSearchTimeout)
	// A search that runs out of time must not block a change. The kernel still rejects a wrong route.
	if err != nil && !errors.Is(err, rtnetlink.ErrTooSlow) {
		return err
	}
	for i := range links {
		links[i].RoutesKnown = err == nil
	}
	for _, r := range found {
		l := findLinkOrLoopback(links, r.Interface)
		l.Routes = append(l.Routes, r)
	}
	return nil
}

// listGroupRoutes returns the routes of all groups, and the next hops to which the host needs a route.
func listGroupRoutes(doc fsm.Document, links []config.Link) (routes []fsm.Route, nextHops []kernel.NextHop) {
	for _, g := range doc.Groups {
		routes = append(routes, g.Routes...)
		for _, r := range g.Routes {
			if config.NeedsRouteToNextHop(g, r, links) {
				nextHops = append(nextHops, kernel.NextHop{Addr: r.Via, Interface: config.RouteInterface(g, r, links)})
			}
		}
	}
	return routes, nextHops
}

// addHostRules adds the host's own rules to links, if doc has any rules.
func addHostRules(links []config.Link, doc fsm.Document) error {
	hasRules := slices.ContainsFunc(doc.Groups, func(g fsm.Group) bool { return len(g.Rules) > 0 })
	if len(links) == 0 || !hasRules {
		return nil
	}
	dumped, err := rtnetlink.Dump("this host's rules", func() ([]netlink.Rule, error) {
		return netlink.RuleList(netlink.FAMILY_ALL)
	})
	for _, r := range dumped {
		if !kernel.IsFailoverProtocol(r.Protocol) {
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

// findLinkOrLoopback returns the interface with the given name, or the loopback interface if there
// is no such interface.
func findLinkOrLoopback(links []config.Link, name string) *config.Link {
	i := slices.IndexFunc(links, func(l config.Link) bool { return l.Name == name })
	if i < 0 {
		i = max(0, slices.IndexFunc(links, func(l config.Link) bool { return l.Loopback }))
	}
	return &links[i]
}

// rulePrefix converts a rule's source or destination to a prefix. The zero Prefix matches any
// address.
func rulePrefix(n *net.IPNet) netip.Prefix {
	if p := rtnetlink.PrefixOf(n); p.Bits() > 0 {
		return p
	}
	return netip.Prefix{}
}
