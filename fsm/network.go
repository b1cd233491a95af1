package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An AddressSpec holds the per-address settings of a VIP, other than its prefix. The zero value
// selects the defaults.
type AddressSpec struct {
	Interface string       // defaults to the group's interface
	Scope     AddressScope // defaults to global
	// IPv4 only: DEVICE or DEVICE:TEXT, at most 15 bytes; defaults to the interface name.
	Label         string
	NoPrefixRoute bool // do not add a route for the VIP's subnet
	Unadvertised  bool // omit the VIP from VRRP adverts, hiding it from external routers
	// Permanent installs the VIP without a lifetime and, for IPv6, as a preferred address.
	Permanent bool `json:",omitempty"`
}

// AddressSettings returns the settings with which the VIP a is configured on a host's interface. It
// clears Unadvertised, which affects only VRRP adverts.
func (g Group) AddressSettings(a netip.Addr) AddressSpec {
	s := g.Specs[a]
	s.Unadvertised = false
	return s
}

// AdvertInterface returns the interface that the group names for its adverts, or else for its VIPs. The
// result is empty if the group names neither.
func (g *Group) AdvertInterface() string { return cmp.Or(g.VRRP.Interface, g.Interface) }

// VRRPAddrs returns the VIPs that the group's VRRP adverts list.
func (g Group) VRRPAddrs() []netip.Addr {
	return slices.DeleteFunc(g.Addrs(), func(a netip.Addr) bool { return g.Specs[a].Unadvertised })
}

// An AddressScope is the kernel scope of an address or route; see rtnetlink(7).
type AddressScope uint8

const (
	_ AddressScope = iota
	ScopeGlobal
	ScopeSite
	ScopeLink
	ScopeHost
)

// String returns the scope as written in a configuration file.
func (s AddressScope) String() string { return enum.Name(s, "scope", "global", "site", "link", "host") }

// A Route is a route that is installed on the owner of a group. At least one of Via and Interface
// is set.
type Route struct {
	To        netip.Prefix // masked destination; 0.0.0.0/0 or ::/0 is the default route
	Via       netip.Addr   // next hop, in the same family as To; zero if To is on-link
	Interface string       // defaults to the interface whose subnet contains Via
	// Source address for locally generated traffic; if zero, the kernel chooses.
	Source netip.Addr
	Table  uint32 // zero selects the main table
	Metric uint32 // zero selects the kernel's default
	OnLink bool   // treat Via as on-link even if no subnet of the interface contains it
}

// String formats the route in the syntax of ip-route(8).
func (r Route) String() string {
	s := r.To.String() +
		humanize.Prefixed(" via ", r.Via) +
		humanize.Prefixed(" dev ", r.Interface) +
		humanize.Prefixed(" src ", r.Source) +
		humanize.Prefixed(" table ", r.Table) +
		humanize.Prefixed(" metric ", r.Metric)
	if r.OnLink {
		s += " onlink"
	}
	return s
}

// A Rule is a policy routing rule that directs matching traffic to a routing table; see ip-rule(8).
// It provides source-based routing for a group's VIPs.
type Rule struct {
	From, To  netip.Prefix // zero matches any; at least one of From, To, Interface and Mark is set
	Interface string       // incoming interface; empty matches any
	Mark      uint32       // firewall mark; zero matches any
	Table     uint32       // routing table, 1 to 2^32-1
	Priority  uint32       // if zero, the kernel chooses
}

// String formats the rule in the syntax of ip-rule(8).
func (r Rule) String() string {
	s := ""
	if r.From.IsValid() {
		s += "from " + r.From.String() + " "
	}
	if r.To.IsValid() {
		s += "to " + r.To.String() + " "
	}
	if r.Interface != "" {
		s += "iif " + r.Interface + " "
	}
	if r.Mark != 0 {
		s += fmt.Sprintf("fwmark %#x ", r.Mark)
	}
	return s + fmt.Sprint("lookup ", r.Table) + humanize.Prefixed(" priority ", r.Priority)
}

const (
	maxRoutesOrRules = 256        // limit per group, for routes and for rules
	tableLocal       = 255        // the kernel's table of local addresses; see rtnetlink(7)
	tableMain        = 254        // the default table for routes
	maxRulePriority  = 0x7fffffff // the kernel's own rules have priorities 0, 32766 and 32767
)

// validateNetwork validates the group's per-address settings, routes and rules.
func (g Group) validateNetwork(s section, seen seenPaths) {
	addrs := g.Addrs()
	for _, a := range slicesx.Difference(slices.SortedFunc(maps.Keys(g.Specs), netip.Addr.Compare), addrs) {
		s.addProblem("addresses", a, "has settings for an address that is not in the group")
	}
	for i, a := range addrs {
		g.Specs[a].validate(s.item("addresses", i), a)
	}
	advertised := map[bool]bool{} // keyed by whether the family is IPv4
	for _, a := range g.VRRPAddrs() {
		advertised[a.Is4()] = true
	}
	if i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return !advertised[a.Is4()] }); g.VRRP.ID != 0 && i >= 0 {
		s.item("addresses", i).addCodedProblem(ProblemNoAdvertisedAddress, "advertise", false,
			"at least one address of each family must be advertised")
	}
	checkRange(s, "routes", len(g.Routes), 0, maxRoutesOrRules)
	checkRange(s, "rules", len(g.Rules), 0, maxRoutesOrRules)
	for i, r := range g.Routes[:min(len(g.Routes), maxRoutesOrRules)] {
		item := s.item("routes", i)
		r.validate(item, addrs)
		// The kernel identifies a route by these fields. If two groups shared them, releasing one
		// group would delete the other's route.
		key := Route{To: r.To, Table: cmp.Or(r.Table, tableMain), Metric: r.Metric}
		item.child("to").checkUnique(ProblemDuplicateRoute, seen, key,
			"duplicate route: same network, table and metric")
	}
	for i, r := range g.Rules {
		item := s.item("rules", i)
		r.validate(item)
		item.checkUnique(ProblemDuplicate, seen, r, "duplicate rule")
	}
}

func (spec AddressSpec) validate(s section, a netip.Addr) {
	if spec.Interface != "" {
		s.checkInterfaceName("interface", spec.Interface)
	}
	checkEnum(s, "scope", spec.Scope, 0, ScopeHost)
	if !a.Is4() && spec.Scope > ScopeGlobal {
		s.addCodedProblem(ProblemIPv4Only, "scope", spec.Scope,
			"applies only to IPv4: the kernel derives the scope of an IPv6 address from its prefix")
	}
	if spec.Label == "" {
		return
	}
	if !a.Is4() {
		s.addCodedProblem(ProblemIPv4Only, "label", spec.Label, "applies only to IPv4: IPv6 addresses have no label")
	}
	device, suffix, hasSuffix := strings.Cut(spec.Label, ":")
	badSuffix := hasSuffix && !isInterfaceName(suffix)
	if len(spec.Label) > maxInterfaceNameLen || !isInterfaceName(device) || badSuffix {
		s.addCodedProblem(ProblemInvalidLabel, "label", spec.Label,
			"must be INTERFACE or INTERFACE:TEXT, at most %d bytes", maxInterfaceNameLen)
	}
}

// validate reports the problems of a route in a group whose VIPs are addrs.
func (r Route) validate(s section, addrs []netip.Addr) {
	sameFamily := func(a netip.Addr) bool { return a.Is4() == r.To.Addr().Is4() && !a.Is4In6() && a.Zone() == "" }
	if !r.To.IsValid() || r.To != r.To.Masked() || r.To.Addr().Is4In6() {
		s.addProblem("to", r.To, "must be a network with no host bits set")
	}
	if r.Interface != "" {
		s.checkInterfaceName("interface", r.Interface)
	}
	switch {
	case !r.Via.IsValid() && r.Interface == "":
		s.addCodedProblem(ProblemNoNextHop, "via", "", "required")
	case slices.Contains(addrs, r.Via):
		s.addCodedProblem(ProblemNextHopIsVIP, "via", r.Via,
			"is a VIP of this group, so the host would be its own next hop")
	case r.OnLink && !r.Via.IsValid():
		s.addCodedProblem(ProblemOnLinkWithoutNextHop, "onlink", true, "requires via")
	case r.OnLink && r.Interface == "":
		s.addCodedProblem(ProblemOnLinkWithoutInterface, "onlink", true, "requires interface, because the interface "+
			"cannot be derived from the next hop")
	case r.Via.IsValid() && !sameFamily(r.Via):
		s.addCodedProblem(ProblemRouteFamilyMismatch, "via", r.Via, "is in a different address family than %s", r.To)
	}
	switch {
	case !r.Source.IsValid():
	case !slices.Contains(addrs, r.Source):
		s.addProblem("source", r.Source, "must be a VIP of the group, so that it exists whenever the route does")
	case !sameFamily(r.Source):
		s.addCodedProblem(ProblemRouteFamilyMismatch, "source", r.Source, "is in a different address family than %s",
			r.To)
	}
	if r.Table == tableLocal {
		s.addProblem("table", r.Table, "is the kernel's reserved local table")
	}
}

func (r Rule) validate(s section) {
	for _, p := range []netip.Prefix{r.From, r.To} {
		if p.IsValid() && (p.Bits() == 0 || p != p.Masked() || p.Addr().Is4In6()) {
			s.addProblem("", p, "from and to must be networks with a prefix length of at least 1 and no host bits set")
		}
	}
	if r.From.IsValid() && r.To.IsValid() && r.From.Addr().Is4() != r.To.Addr().Is4() {
		s.addCodedProblem(ProblemRuleFamilyMismatch, "to", r.To, "is in a different address family than from (%s), so "+
			"the rule can never match", r.From)
	}
	if !r.From.IsValid() && !r.To.IsValid() && r.Interface == "" && r.Mark == 0 {
		s.addCodedProblem(ProblemRuleWithoutSelector, "", r,
			"has no selector, so all of the host's traffic would use the table")
	}
	if r.Interface != "" {
		s.checkInterfaceName("interface", r.Interface)
	}
	if r.Table == 0 || r.Table == tableLocal {
		s.addProblem("table", r.Table, "must be a routing table other than 0 and 255, which are reserved")
	}
	if r.Priority > maxRulePriority {
		s.addProblem("priority", r.Priority, "must be at most %d", maxRulePriority)
	}
}
