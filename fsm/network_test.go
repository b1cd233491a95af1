package fsm

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
)

var (
	vip4 = netip.MustParseAddr("10.0.0.200")
	vip6 = netip.MustParseAddr("2001:db8::200")
)

// dualStackDoc returns a configuration of one group with an IPv4 and an IPv6 VIP, with change
// applied.
func dualStackDoc(change func(*Group)) Document {
	return withVRRP(func(g *Group) {
		g.VRRP = VRRP{}
		g.Addresses = []netip.Prefix{netip.PrefixFrom(vip4, 24), netip.PrefixFrom(vip6, 64)}
		change(g)
	})
}

func TestValidateNetwork(t *testing.T) {
	network := netip.MustParsePrefix("192.0.2.0/24")
	via := netip.MustParseAddr("10.0.0.254")
	route := func(change func(*Route)) func(*Group) {
		return func(g *Group) {
			r := Route{To: network, Via: via, Source: vip4}
			change(&r)
			g.Routes = []Route{r}
		}
	}
	rule := func(change func(*Rule)) func(*Group) {
		return func(g *Group) {
			r := Rule{From: netip.PrefixFrom(vip4, 32), Table: 100}
			change(&r)
			g.Rules = []Rule{r}
		}
	}
	spec := func(a netip.Addr, s AddressSpec) func(*Group) {
		return func(g *Group) { g.Specs = map[netip.Addr]AddressSpec{a: s} }
	}
	for name, tt := range map[string]struct {
		change func(*Group)
		want   string
	}{
		"plain": {func(*Group) {}, ""},
		"a spec": {spec(vip4, AddressSpec{
			Interface:     "eth1",
			Scope:         ScopeLink,
			Label:         "eth1:web",
			NoPrefixRoute: true,
		}), ""},
		"a spec of another address": {spec(via, AddressSpec{}),
			"vips.web.addresses: has settings for an address that is not in the group"},
		"invalid interface name": {spec(vip4, AddressSpec{Interface: "a/b"}),
			"vips.web.addresses[0].interface: must be an interface name of 1 to 15 bytes without spaces or /"},
		"a scope for IPv6":         {spec(vip6, AddressSpec{Scope: ScopeLink}), "only to IPv4"},
		"a label that is too long": {spec(vip4, AddressSpec{Label: "eth1:abcdefghijk"}), "at most 15 bytes"},
		"a label with empty text":  {spec(vip4, AddressSpec{Label: "eth1:"}), "INTERFACE:TEXT"},
		"nothing advertised": {func(g *Group) {
			g.VRRP = withVRRP(func(*Group) {}).Groups[0].VRRP
			g.Specs = map[netip.Addr]AddressSpec{vip6: {Unadvertised: true}}
		}, "vips.web.addresses[1].advertise: at least one address of each family must be advertised"},
		"a route":         {route(func(*Route) {}), ""},
		"a default route": {route(func(r *Route) { r.To = netip.MustParsePrefix("0.0.0.0/0") }), ""},
		"a route with host bits": {route(func(r *Route) { r.To = netip.PrefixFrom(vip4, 24) }),
			"no host bits set"},
		"a route without next hop": {route(func(r *Route) { r.Via = netip.Addr{} }),
			"vips.web.routes[0].via: required"},
		"a next hop of the other family": {route(func(r *Route) { r.Via = netip.MustParseAddr("fe80::1") }),
			"vips.web.routes[0].via: is in a different address family than 192.0.2.0/24"},
		"a VIP as next hop": {route(func(r *Route) { r.Via = vip4 }), "is a VIP of this group"},
		"a source that is not a VIP": {route(func(r *Route) { r.Source = via }),
			"vips.web.routes[0].source: must be a VIP of the group, so that it exists whenever the route does"},
		"onlink without interface":   {route(func(r *Route) { r.OnLink = true }), "onlink"},
		"a route in the local table": {route(func(r *Route) { r.Table = 255 }), "reserved local table"},
		"a rule":                     {rule(func(*Rule) {}), ""},
		"a rule without selector": {rule(func(r *Rule) { r.From = netip.Prefix{} }),
			"vips.web.rules[0]: has no selector, so all of the host's traffic would use the table"},
		"a rule of two families": {rule(func(r *Rule) { r.To = netip.PrefixFrom(vip6, 128) }),
			"vips.web.rules[0].to: is in a different address family than from (10.0.0.200/32)"},
		"a rule without table": {rule(func(r *Rule) { r.Table = 0 }),
			"vips.web.rules[0].table: must be a routing table other than 0 and 255, which are reserved"},
		"a rule from 0.0.0.0/0": {rule(func(r *Rule) { r.From = netip.MustParsePrefix("0.0.0.0/0") }),
			"vips.web.rules[0]: from and to must be networks with a prefix length of at least 1 and no host bits set"},
	} {
		err := dualStackDoc(tt.change).Check()
		switch {
		case tt.want == "" && err != nil:
			t.Errorf("%s: Check() = %v, want nil", name, err)
		case tt.want != "" && (!errors.Is(err, ErrBadDocument) || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s: Check() = %v, want ErrBadDocument that contains %q", name, err, tt.want)
		}
	}
}

// TestRoutesAreUniqueAcrossGroups checks that two groups cannot have routes or rules that the
// kernel treats as identical.
func TestRoutesAreUniqueAcrossGroups(t *testing.T) {
	d := dualStackDoc(func(g *Group) {
		g.Routes = []Route{{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"}}
		g.Rules = []Rule{{Mark: 1, Table: 100}}
	})
	second := d.Groups[0]
	second.Name = "second"
	second.Addresses = []netip.Prefix{netip.MustParsePrefix("10.0.0.222/24")}
	for name, tt := range map[string]struct {
		change func(*Group)
		want   string
	}{
		"same route and rule": {func(*Group) {}, "first at vips.web.routes[0].to"},
		"the main table": {func(g *Group) {
			g.Routes = []Route{{To: g.Routes[0].To, Interface: "eth1", Table: 254}}
		}, "first at vips.web.routes[0].to"},
		"same rule": {func(g *Group) { g.Routes = nil }, "duplicate rule, first at vips.web.rules[0]"},
		"another metric": {func(g *Group) {
			g.Routes = []Route{{To: g.Routes[0].To, Interface: "eth0", Metric: 5}}
			g.Rules = nil
		}, ""},
	} {
		g := second
		tt.change(&g)
		both := d
		both.Groups = []Group{d.Groups[0], g}
		if err := both.Check(); (err == nil) != (tt.want == "") ||
			err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: Check() = %v, want an error that contains %q (nil if that is empty)", name, err, tt.want)
		}
	}
}

// TestSameReachOfSpecs checks that SameVIPConfig compares per-address settings but ignores routes
// and rules.
func TestSameReachOfSpecs(t *testing.T) {
	was := dualStackDoc(func(*Group) {}).Groups[0]
	for name, tt := range map[string]struct {
		change func(*Group)
		want   bool
	}{
		"an empty spec": {func(g *Group) { g.Specs = map[netip.Addr]AddressSpec{vip4: {}} }, true},
		"another interface": {func(g *Group) {
			g.Specs = map[netip.Addr]AddressSpec{vip4: {Interface: "eth1"}}
		}, false},
		"another scope": {func(g *Group) {
			g.Specs = map[netip.Addr]AddressSpec{vip4: {Scope: ScopeLink}}
		}, false},
		"announced by BGP": {func(g *Group) { g.Announce.By = AnnounceByBGP }, false},
		"not advertised": {func(g *Group) {
			g.Specs = map[netip.Addr]AddressSpec{vip4: {Unadvertised: true}}
		}, true},
		"a route":          {func(g *Group) { g.Routes = []Route{{Interface: "eth0"}} }, true},
		"a rule":           {func(g *Group) { g.Rules = []Rule{{Mark: 1, Table: 100}} }, true},
		"connections kept": {func(g *Group) { g.KeepConnections = true }, true},
	} {
		is := was
		tt.change(&is)
		if got := SameVIPConfig(was, is); got != tt.want {
			t.Errorf("SameVIPConfig() after a change (%s) = %v, want %v", name, got, tt.want)
		}
	}
}
