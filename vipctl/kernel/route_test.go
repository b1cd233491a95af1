package kernel

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

var (
	pfx = netip.MustParsePrefix
	ip  = netip.MustParseAddr
)

// managedEntries returns the routes and rules that are marked with Protocol.
func managedEntries(t *testing.T, k *Kernel) (routes []fsm.Route, rules []fsm.Rule) {
	t.Helper()
	links, linkErr := k.Links()
	allRoutes, routeErr := dump(k, "routes", tableID{}.dumpRequest(Protocol), parseRoute)
	allRules, ruleErr := k.summarizeRules()
	must.Do(t, errors.Join(linkErr, routeErr, ruleErr))
	for _, r := range allRoutes {
		routes = append(routes, r.toFSM(links[r.device].Name))
	}
	for _, r := range allRules.managed {
		rules = append(rules, ruleToFSM(r))
	}
	return routes, rules
}

// ruleToFSM converts a rule. One without addresses gets a /0 source, to preserve its family.
func ruleToFSM(h rule) fsm.Rule {
	out := fsm.Rule{From: h.from, To: h.to, Interface: h.device, Mark: h.mark, Table: h.table, Priority: h.priority}
	if !h.from.IsValid() && !h.to.IsValid() {
		out.From = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
		if h.family == unix.AF_INET6 {
			out.From = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
		}
	}
	return out
}

func TestRoutes(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	at := []vipctl.Address{
		{Link: "eth0", Prefix: vip4},
		{Link: "eth0", Prefix: vip6},
		{Link: "eth0", Prefix: pfx("198.51.100.5/24")},
	}
	routes := []fsm.Route{
		{To: pfx("203.0.113.0/24"), Via: ip("192.0.2.254"), Source: vip4.Addr()},
		{To: pfx("0.0.0.0/0"), Via: ip("192.0.2.254"), Interface: "eth0", Table: 100, Metric: 10},
		{To: pfx("10.1.0.0/16"), Interface: "eth0", Table: 1000},
		{To: pfx("10.2.0.0/16"), Via: ip("198.51.100.1")}, // only a VIP is in the gateway's subnet
		{To: pfx("10.3.0.0/16"), Via: ip("172.16.0.1"), Interface: "eth0", OnLink: true},
		{To: pfx("2001:db8:9::/48"), Via: ip("2001:db8::fe"), Source: vip6.Addr()},
		{To: pfx("::/0"), Via: ip("2001:db8::fe"), Interface: "eth0", Table: 100, Metric: 7},
	}
	// The routes fail until their source addresses exist.
	err := k.AddRoutes(routes, at)
	if err == nil || !strings.Contains(err.Error(), "not an address of this host") {
		t.Errorf("AddRoutes() with a missing source = %v, want an error that it is not an address of this host", err)
	}
	addAddrs(t, k, at...)
	for range 2 {
		must.Do(t, k.AddRoutes(routes, at))
		if got, _ := managedEntries(t, k); len(got) != len(routes) {
			t.Fatalf("after AddRoutes: %d managed routes %v, want %d", len(got), got, len(routes))
		}
		if d, err := snapshot(t, k).FindMissing(at, routes, nil); err != nil || !d.Empty() {
			t.Errorf("FindMissing() after AddRoutes = %v, %v; want no difference", d, err)
		}
	}
	host.Run(t, func() error {
		got, err := netlink.RouteGet(ip("203.0.113.9").AsSlice())
		if err != nil || got[0].Src.String() != vip4.Addr().String() || got[0].Gw.String() != "192.0.2.254" {
			t.Errorf("route to 203.0.113.9 = %v, %v; want it via 192.0.2.254 with the VIP as its source", got, err)
		}
		return nil
	})
	// Delete one route, and change the desired gateway of another.
	host.Run(t, func() error {
		return netlink.RouteDel(&netlink.Route{
			Dst:   netlinkAddr(pfx("10.1.0.0/16")).IPNet,
			Table: 1000,
			Scope: netlink.SCOPE_LINK,
		})
	})
	routes[3].Via = ip("198.51.100.2")
	d, err := snapshot(t, k).FindMissing(at, routes, nil)
	if err != nil || !slices.Equal(d.Routes, []fsm.Route{routes[2], routes[3]}) {
		t.Errorf("FindMissing() routes = %v, %v; want the deleted and the changed route, %v",
			d.Routes, err, routes[2:4])
	}
	must.Do(t, k.AddRoutes(d.Routes, at))
	if d, err := snapshot(t, k).FindMissing(at, routes, nil); err != nil || !d.Empty() {
		t.Errorf("FindMissing() after the repair = %v, %v; want no difference", d, err)
	}
	for range 2 {
		must.Do(t, k.RemoveRoutes(routes))
		if got, _ := managedEntries(t, k); len(got) != 0 {
			t.Errorf("managed routes after RemoveRoutes = %v, want none", got)
		}
	}
	must.Do(t, k.RemoveAddresses(at))
	checkOnLink(t, k, host, true)
}

// TestForeignRoute checks that a route of the host is neither replaced nor removed, and that routes
// added earlier in the same call are rolled back.
func TestForeignRoute(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	for _, foreign := range []fsm.Route{
		{To: pfx("203.0.113.0/24"), Via: ip("192.0.2.253"), Metric: 5},
		{To: pfx("2001:db8:9::/48"), Via: ip("2001:db8::fd")},
	} {
		countHostRoutes := func() int {
			n := 0
			host.Run(t, func() error {
				list, err := netlink.RouteList(nil, netlink.FAMILY_ALL)
				for _, r := range list {
					if r.Dst.String() == foreign.To.String() && r.Gw.String() == foreign.Via.String() {
						n++
					}
				}
				return err
			})
			return n
		}
		host.Run(t, func() error {
			return netlink.RouteAdd(&netlink.Route{
				Dst:      netlinkAddr(foreign.To).IPNet,
				Gw:       foreign.Via.AsSlice(),
				Priority: int(foreign.Metric),
			})
		})
		ours := foreign
		ours.Via = foreign.Via.Next()
		err := k.AddRoutes([]fsm.Route{{To: pfx("10.1.0.0/16"), Via: ip("192.0.2.254")}, ours}, nil)
		if err == nil || !strings.Contains(err.Error(), "raise its metric") || !errors.Is(err, unix.EEXIST) {
			t.Errorf("AddRoutes(%v), which the host already routes = %v, want EEXIST with advice to raise its metric",
				foreign.To, err)
		}
		if err := k.RemoveRoutes([]fsm.Route{ours, foreign}); err != nil {
			t.Errorf("RemoveRoutes(unmanaged route) = %v, want nil", err)
		}
		if got, _ := managedEntries(t, k); len(got) != 0 || countHostRoutes() != 1 {
			t.Errorf("%v: managed routes = %v, copies of the host's route = %d; want none and 1",
				foreign.To, got, countHostRoutes())
		}
		ours.Metric += 20 // with another metric, both routes can exist
		if err := k.AddRoutes([]fsm.Route{ours}, nil); err != nil {
			t.Errorf("AddRoutes(%v) with a different metric = %v, want nil", ours.To, err)
		}
		if err := k.RemoveRoutes([]fsm.Route{ours}); err != nil || countHostRoutes() != 1 {
			t.Errorf("RemoveRoutes(%v) = %v, leaving %d copies of the host's route; want nil and 1",
				foreign.To, err, countHostRoutes())
		}
	}
}

func TestRouteErrorsAreActionable(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	host.AddAddr(t, "eth1", "192.0.2.2/24")
	for want, r := range map[string]fsm.Route{
		"onlink: true": {To: pfx("10.1.0.0/16"), Via: ip("172.16.0.1"), Interface: "eth0"},
		"interface:":   {To: pfx("10.1.0.0/16"), Via: ip("172.16.0.1")},
		"several":      {To: pfx("10.1.0.0/16"), Via: ip("192.0.2.254")},
		"eth9":         {To: pfx("10.1.0.0/16"), Interface: "eth9"},
	} {
		err := k.AddRoutes([]fsm.Route{r}, nil)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "10.1.0.0/16") {
			t.Errorf("AddRoutes(%v) = %v, want an error containing the destination and %q", r, err, want)
		}
	}
}

func TestRules(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	rules := []fsm.Rule{
		{From: pfx("192.0.2.200/32"), Table: 100, Priority: 100},
		{From: pfx("2001:db8::200/128"), To: pfx("2001:db8:1::/48"), Table: 100},
		{Interface: "eth0", Mark: 0x17, Table: 1000}, // both families
		{To: pfx("10.0.0.0/8"), Mark: 3, Table: 254, Priority: 90},
	}
	for range 2 {
		must.Do(t, k.AddRules(rules))
		if _, got := managedEntries(t, k); len(got) != 5 {
			t.Fatalf("managed rules after AddRules = %v, want 5", got)
		}
		if d, err := snapshot(t, k).FindMissing(nil, nil, rules); err != nil || !d.Empty() {
			t.Errorf("FindMissing() after AddRules = %v, %v; want no difference", d, err)
		}
	}
	if _, got := managedEntries(t, k); !slices.Contains(got, rules[0]) {
		t.Errorf("managed rules = %v, want them to include %v", got, rules[0])
	}
	host.Run(t, func() error {
		r := netlink.NewRule()
		r.Src = netlinkAddr(rules[0].From).IPNet
		r.Table = 100
		r.Priority = 100
		return netlink.RuleDel(r)
	})
	d, err := snapshot(t, k).FindMissing(nil, nil, rules)
	if err != nil || !slices.Equal(d.Rules, rules[:1]) {
		t.Errorf("FindMissing() rules = %v, %v; want only the deleted rule, %v", d.Rules, err, rules[0])
	}
	// Rules added before a rejected one are rolled back.
	if err := k.AddRules([]fsm.Rule{{From: pfx("10.9.0.0/16"), Table: 7}, {From: pfx("10.8.0.0/16")}}); err == nil {
		t.Error("AddRules(rule without a table) = nil, want an error")
	}
	if _, got := managedEntries(t, k); len(got) != 4 {
		t.Errorf("managed rules after the rollback = %v, want the previous 4", got)
	}
	// An identical rule of the host is kept. The kernel distinguishes the two by their protocol.
	host.Run(t, func() error {
		r := netlink.NewRule()
		r.Src = netlinkAddr(rules[0].From).IPNet
		r.Table = 100
		r.Priority = 100
		return netlink.RuleAdd(r)
	})
	// Older kernels cannot distinguish them and reject the rule.
	if err := k.AddRules(rules); err != nil && !strings.Contains(err.Error(), "a different priority") {
		t.Errorf("AddRules() with an identical host rule = %v, want nil or advice to use a different priority", err)
	}
	if _, got := managedEntries(t, k); len(got) != 5 {
		t.Errorf("managed rules next to an identical host rule = %v, want 5", got)
	}
	for range 2 {
		must.Do(t, k.RemoveRules(rules))
		if _, got := managedEntries(t, k); len(got) != 0 {
			t.Errorf("managed rules after RemoveRules = %v, want none", got)
		}
	}
	host.Run(t, func() error {
		list, err := netlink.RuleList(netlink.FAMILY_V4)
		if !slices.ContainsFunc(list, func(r netlink.Rule) bool { return r.Priority == 100 && r.Table == 100 }) {
			t.Errorf("rules after RemoveRules = %v, want the host's rule with priority 100 kept", list)
		}
		return err
	})
}

// TestRemoveEntriesOfPreviousRun checks that a restarted daemon finds the routes and rules of the
// previous run by their mark, and can remove them.
func TestRemoveEntriesOfPreviousRun(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	routes := []fsm.Route{
		{To: pfx("203.0.113.0/24"), Via: ip("192.0.2.254")},
		{To: pfx("2001:db8:9::/48"), Via: ip("2001:db8::fe"), Table: 500},
	}
	rules := []fsm.Rule{{From: pfx("192.0.2.200/32"), Table: 500}, {Mark: 5, Table: 500}}
	must.Do(t, errors.Join(k.AddRoutes(routes, nil), k.AddRules(rules)))
	restarted := open(t, host)
	gotRoutes, gotRules := managedEntries(t, restarted)
	if len(gotRoutes) != 2 || len(gotRules) != 3 {
		t.Fatalf("after a restart: managed routes = %v, rules = %v; want 2 routes and 3 rules", gotRoutes, gotRules)
	}
	must.Do(t, errors.Join(restarted.RemoveRules(gotRules), restarted.RemoveRoutes(gotRoutes)))
	if gotRoutes, gotRules = managedEntries(t, restarted); len(gotRoutes)+len(gotRules) != 0 {
		t.Errorf("after the removal: managed routes = %v, rules = %v; want none", gotRoutes, gotRules)
	}
}
