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

// An AddressSpec has the settings of one address of a group on a host, besides its prefix. The zero value has the usual ones.
type AddressSpec struct {
	Interface     string // empty: the group's
	Scope         Scope  // zero: global
	Label         string // IPv4 only, DEVICE or DEVICE:TEXT, at most 15 bytes; empty: the device's name
	NoPrefixRoute bool   // no route for the address's network comes with it
	Unadvertised  bool   // VRRP adverts do not list it: routers outside know of the others only
}

// Standing returns the settings that an address of the group has on a host.
func (g Group) Standing(a netip.Addr) AddressSpec {
	s := g.Specs[a]
	s.Unadvertised = false
	return s
}

// Advertised returns the group's addresses that VRRP adverts list.
func (g Group) Advertised() []netip.Addr {
	return slices.DeleteFunc(g.Addrs(), func(a netip.Addr) bool { return g.Specs[a].Unadvertised })
}

// A Scope says how far an address or a route reaches (rtnetlink(7)).
type Scope uint8

const (
	_ Scope = iota
	ScopeGlobal
	ScopeSite
	ScopeLink
	ScopeHost
)

// String returns the scope as the configuration file has it.
func (s Scope) String() string { return enum.Name(s, "scope", "global", "site", "link", "host") }

// A Route is a route that the owner of a group has. Via or Interface is set, or both.
type Route struct {
	To        netip.Prefix // masked; 0.0.0.0/0 or ::/0 is the default route
	Via       netip.Addr   // the next hop, of To's family; zero: none, To is on the link
	Interface string       // empty: the device whose network contains Via
	Source    netip.Addr   // the source of the host's own traffic; if it is zero, the kernel chooses
	Table     uint32       // zero: main
	Metric    uint32       // zero: the kernel's default
	OnLink    bool         // Via is on the link although no network of the device contains it
}

// String returns the route as ip-route(8) writes it.
func (r Route) String() string {
	s := r.To.String() + humanize.With(" via ", r.Via) + humanize.With(" dev ", r.Interface) + humanize.With(" src ", r.Source) +
		humanize.With(" table ", r.Table) + humanize.With(" metric ", r.Metric)
	if r.OnLink {
		s += " onlink"
	}
	return s
}

// A Rule sends what it matches to a routing table (ip-rule(8)): source-based routing for a group's own addresses.
type Rule struct {
	From, To  netip.Prefix // zero: any; at least one of From, To, Interface and Mark is set
	Interface string       // incoming device; empty: any
	Mark      uint32       // firewall mark; zero: any
	Table     uint32       // 1 to 2^32-1
	Priority  uint32       // zero: the kernel chooses
}

// String returns the rule as ip-rule(8) writes it.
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
	return s + fmt.Sprint("lookup ", r.Table) + humanize.With(" priority ", r.Priority)
}

const (
	maxAlong   = 256        // routes of a group, and rules
	tableLocal = 255        // the kernel's own, of local addresses (rtnetlink(7))
	tableMain  = 254        // where a route without a table goes
	maxRule    = 0x7fffffff // priority of a rule; the kernel's own stand at 0, 32766 and 32767
)

// checkReach checks the settings of the group's addresses, and what goes with them.
func (g Group) checkReach(s section, before written) {
	addrs := g.Addrs()
	for _, a := range slicesx.Minus(slices.SortedFunc(maps.Keys(g.Specs), netip.Addr.Compare), addrs) {
		s.bad("addresses", a, "must have the address of which it is said how it stands")
	}
	for i, a := range addrs {
		g.Specs[a].check(s.item("addresses", i), a)
	}
	said := map[bool]bool{} // by whether it is IPv4
	for _, a := range g.Advertised() {
		said[a.Is4()] = true
	}
	if i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return !said[a.Is4()] }); g.VRRP.ID != 0 && i >= 0 {
		s.item("addresses", i).bad("advertise", false, "would leave adverts without an address in its family, and they need one")
	}
	between(s, "routes", len(g.Routes), 0, maxAlong)
	between(s, "rules", len(g.Rules), 0, maxAlong)
	for i, r := range g.Routes[:min(len(g.Routes), maxAlong)] {
		at := s.item("routes", i)
		r.check(at, addrs)
		// this is what the kernel takes for one route; a group that goes would take it away from another one
		key := Route{To: r.To, Table: cmp.Or(r.Table, tableMain), Metric: r.Metric}
		at.at("to").once(before, key, "the same network in the same table with the same metric is written twice")
	}
	for i, r := range g.Rules {
		at := s.item("rules", i)
		r.check(at)
		at.once(before, r, "rule written twice")
	}
}

func (spec AddressSpec) check(s section, a netip.Addr) {
	if spec.Interface != "" {
		s.device("interface", spec.Interface)
	}
	choice(s, "scope", spec.Scope, 0, ScopeHost)
	if !a.Is4() && spec.Scope > ScopeGlobal {
		s.bad("scope", spec.Scope, "is for IPv4: the kernel gives an IPv6 address the scope that its number says")
	}
	if spec.Label == "" {
		return
	}
	if !a.Is4() {
		s.bad("label", spec.Label, "is for IPv4: the kernel keeps no label of an IPv6 address")
	}
	if device, text, has := strings.Cut(spec.Label, ":"); len(spec.Label) > maxDevice || !isDevice(device) || has && !isDevice(text) {
		s.bad("label", spec.Label, "must be DEVICE or DEVICE:TEXT, at most %d bytes", maxDevice)
	}
}

// check checks a route of a group with these addresses.
func (r Route) check(s section, addrs []netip.Addr) {
	sameFamily := func(a netip.Addr) bool { return a.Is4() == r.To.Addr().Is4() && !a.Is4In6() && a.Zone() == "" }
	if !r.To.IsValid() || r.To != r.To.Masked() || r.To.Addr().Is4In6() {
		s.bad("to", r.To, "must be a network, without bits beyond its prefix")
	}
	if r.Interface != "" {
		s.device("interface", r.Interface)
	}
	switch {
	case !r.Via.IsValid() && r.Interface == "":
		s.bad("via", "", "required")
	case slices.Contains(addrs, r.Via):
		s.bad("via", r.Via, "is an address of the group itself: a host is no next hop of its own")
	case r.OnLink && !r.Via.IsValid():
		s.bad("onlink", true, "is about the next hop, and the route has none")
	case r.OnLink && r.Interface == "":
		s.bad("onlink", true, "needs interface: no network says on which device the next hop is")
	case r.Via.IsValid() && !sameFamily(r.Via):
		s.bad("via", r.Via, "is of another family than %s", r.To)
	}
	switch {
	case !r.Source.IsValid():
	case !slices.Contains(addrs, r.Source):
		s.bad("source", r.Source, "must be an address of the group, which is there whenever the route is")
	case !sameFamily(r.Source):
		s.bad("source", r.Source, "is of another family than %s", r.To)
	}
	if r.Table == tableLocal {
		s.bad("table", r.Table, "is the kernel's own")
	}
}

func (r Rule) check(s section) {
	for _, p := range []netip.Prefix{r.From, r.To} {
		if p.IsValid() && (p.Bits() == 0 || p != p.Masked() || p.Addr().Is4In6()) {
			s.bad("", p, "must be from and to networks of 1 bit at least, without bits beyond their prefixes")
		}
	}
	if r.From.IsValid() && r.To.IsValid() && r.From.Addr().Is4() != r.To.Addr().Is4() {
		s.bad("to", r.To, "is of another family than from, %s: nothing matches both", r.From)
	}
	if !r.From.IsValid() && !r.To.IsValid() && r.Interface == "" && r.Mark == 0 {
		s.bad("", r, "selects nothing, and would send all traffic of the host to the table")
	}
	if r.Interface != "" {
		s.device("interface", r.Interface)
	}
	if r.Table == 0 || r.Table == tableLocal {
		s.bad("table", r.Table, "must be the number of a routing table that is not the kernel's own")
	}
	if r.Priority > maxRule {
		s.bad("priority", r.Priority, "must be at most %d", maxRule)
	}
}
