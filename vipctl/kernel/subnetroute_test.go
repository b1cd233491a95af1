package kernel

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// listRoutes returns the routes of all tables to a subnet, without their remaining lifetimes.
func listRoutes(t *testing.T, host *nstest.Host, vip vipctl.Address) string {
	t.Helper()
	family := "-6"
	if vip.Prefix.Addr().Is4() {
		family = "-4"
	}
	routes := runIP(t, host, fmt.Sprint(family, " route show table all exact ", vip.Prefix.Masked()))
	return expiresPattern.ReplaceAllString(routes, "expires")
}

// routesToSubnet returns the forms of a group's route to the subnet of vip.
func routesToSubnet(vip vipctl.Address) (all []fsm.Route) {
	addr := vip.Prefix.Addr()
	for _, r := range []fsm.Route{{}, {Source: addr}, {Via: addr.Next()}} {
		r.To = vip.Prefix.Masked()
		r.Interface = vip.Link
		for _, r.Metric = range []uint32{0, permanentMetric, kernelPrefixMetric, prefixRouteMetric} {
			all = append(all, r)
		}
		r.Metric = 0
		r.Table = 100
		all = append(all, r)
	}
	return all
}

// TestRouteToSubnetOfVIP checks that a group's route can be added, kept and removed alongside the
// prefix route of a VIP or of the host, which must stay as it is.
func TestRouteToSubnetOfVIP(t *testing.T) {
	for _, hostInSubnet := range []bool{false, true} {
		k, host, _ := newLAN(t)
		if hostInSubnet {
			addHostAddrs(t, host, "1")
		}
		for _, vip := range []vipctl.Address{
			{Link: "eth0", Prefix: vip4}, permanentOn("eth0", vip4), {Link: "eth0", Prefix: vip6},
		} {
			withoutVIP := listRoutes(t, host, vip)
			addAddrs(t, k, vip)
			host.WaitForIPv6(t)
			for _, r := range routesToSubnet(vip) {
				checkRouteAlongsidePrefixRoute(t, k, host, vip, r)
			}
			remove(t, k, vip.Prefix)
			if got := listRoutes(t, host, vip); got != withoutVIP {
				t.Errorf("routes after the removal of %s:\n%swant:\n%s", vip.Prefix, got, withoutVIP)
			}
		}
	}
}

func checkRouteAlongsidePrefixRoute(t *testing.T, k *Kernel, host *nstest.Host, vip vipctl.Address, r fsm.Route) {
	t.Helper()
	routes := []fsm.Route{r}
	prefixOnly := listRoutes(t, host, vip)
	if err := k.AddRoutes(routes, nil); err != nil { // without addrs, as for the VIP of another group
		t.Fatalf("AddRoutes(%v) alongside %q = %v, want nil", r, prefixOnly, err)
	}
	both := listRoutes(t, host, vip)
	if !strings.Contains(both, prefixOnly) || strings.Count(both, "\n") != 2 {
		t.Errorf("routes after AddRoutes(%v):\n%swant that route and:\n%s", r, both, prefixOnly)
	}
	restarted := open(t, host)
	addAddrs(t, restarted, vip) // renews the lifetimes
	must.Do(t, restarted.AddRoutes(routes, nil))
	missing := must.Get(snapshot(t, restarted).FindMissing([]vipctl.Address{vip}, routes, nil))(t)
	if got := listRoutes(t, host, vip); got != both || !missing.Empty() {
		t.Errorf("after a restart and a renewal with %v, FindMissing() = %+v, and the routes are:\n%s"+
			"want nothing missing, and:\n%s", r, missing, got, both)
	}
	must.Do(t, restarted.RemoveRoutes(routes))
	if got := listRoutes(t, host, vip); got != prefixOnly {
		t.Errorf("routes after RemoveRoutes(%v):\n%swant:\n%s", r, got, prefixOnly)
	}
}

// TestStaticRouteToSubnet checks that a route of the host to a local subnet is an obstacle unless
// it is the subnet's prefix route.
func TestStaticRouteToSubnet(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	runIP(t, host, "link add other type bridge")
	runIP(t, host, "link set other up")
	v4, v6 := vip4.Masked(), vip6.Masked()
	for static, r := range map[string]fsm.Route{
		"append 192.0.2.0/24 via 192.0.2.9":                    {To: v4},
		"append 192.0.2.0/24 dev other":                        {To: v4},
		"append 192.0.2.0/24 via inet6 fe80::9 dev eth0":       {To: v4},
		"append blackhole 192.0.2.0/24":                        {To: v4},
		"add 192.0.2.0/24 via 192.0.2.9 metric 5":              {To: v4, Metric: 5},
		"add 192.0.2.0/24 dev eth0 table 100":                  {To: v4, Table: 100},
		"append 2001:db8::/64 via fe80::9 dev eth0 metric 256": {To: v6, Via: vip6.Addr(), Metric: 256},
		"add 2001:db8::/64 dev eth0 metric 256 table 9":        {To: v6, Via: vip6.Addr(), Metric: 256, Table: 9},
	} {
		r.Interface = "eth0"
		runIP(t, host, "route "+static)
		subnet := vipctl.Address{Prefix: r.To}
		before := listRoutes(t, host, subnet)
		if err := k.AddRoutes([]fsm.Route{r}, nil); !errors.Is(err, unix.EEXIST) {
			t.Errorf("AddRoutes(%v) after `ip route %s` = %v, want EEXIST", r, static, err)
		}
		if got := listRoutes(t, host, subnet); got != before {
			t.Errorf("routes after AddRoutes(%v):\n%swant:\n%s", r, got, before)
		}
		must.Do(t, k.RemoveRoutes([]fsm.Route{r}))
		_, spec, _ := strings.Cut(static, " ")
		runIP(t, host, "route del "+spec)
	}
}

// TestPrefixRouteArrivesLater checks that a group's route does not keep the host from getting its
// own prefix route, and that the group's source address applies until the route is removed.
func TestPrefixRouteArrivesLater(t *testing.T) {
	k, host, _ := newLAN(t)
	at := []vipctl.Address{{Link: "eth0", Prefix: vip4}, {Link: "eth0", Prefix: vip6}}
	routes := []fsm.Route{
		{To: vip4.Masked(), Interface: "eth0", Source: vip4.Addr()},
		{To: vip6.Masked(), Interface: "eth0", Source: vip6.Addr(), Metric: kernelPrefixMetric},
	}
	addAddrs(t, k, at...)
	host.WaitForIPv6(t)
	must.Do(t, k.AddRoutes(routes, at))
	addHostAddrs(t, host, "1")
	addAddrs(t, k, at...)
	for _, vip := range vips {
		want := fmt.Sprintf("src %s ", vip.Addr())
		if got := runIP(t, host, "route get "+vip.Addr().Next().String()); !strings.Contains(got, want) {
			t.Errorf("route to a neighbour of %s = %q, want %q", vip, got, want)
		}
	}
	must.Do(t, k.RemoveRoutes(routes))
	must.Do(t, k.RemoveAddresses(at))
	checkOnLink(t, k, host, true)
}

// TestNoPrefixRouteTakesEffectAtOnce checks that the route to an IPv6 subnet goes with the last VIP
// that provides it, and does not wait for its lifetime to end.
func TestNoPrefixRouteTakesEffectAtOnce(t *testing.T) {
	k, host, _ := newLAN(t)
	at := []vipctl.Address{{Link: "eth0", Prefix: vip6}, {Link: "eth0", Prefix: pfx("2001:db8::201/64")}}
	addAddrs(t, k, at...)
	for i, wantRoute := range []bool{true, false} {
		at[i].Spec.NoPrefixRoute = true
		addAddrs(t, k, at[i])
		if got := listRoutes(t, host, at[i]); (got != "") != wantRoute {
			t.Errorf("routes with NoPrefixRoute on %d of 2 VIPs = %q, want a route = %t", i+1, got, wantRoute)
		}
	}
}

// TestReplacedAddressKeepsRoutes checks that a VIP never leaves the host when its settings change.
// The kernel would delete the route along with its source address.
func TestReplacedAddressKeepsRoutes(t *testing.T) {
	k, _, _ := newLAN(t)
	routes := []fsm.Route{{To: pfx("203.0.113.0/24"), Interface: "eth0", Source: vip4.Addr()}}
	add(t, k, vip4, long)
	must.Do(t, k.AddRoutes(routes, nil))
	for _, vip := range []vipctl.Address{
		{Link: "eth0", Prefix: vip4, Spec: fsm.AddressSpec{Label: "eth0:web"}},
		{Link: "eth0", Prefix: vip4},
		{Link: "eth0", Prefix: pfx("192.0.2.200/32")},
		{Link: "eth0", Prefix: pfx("192.0.2.200/31"), Spec: fsm.AddressSpec{Scope: fsm.ScopeLink}},
	} {
		at := []vipctl.Address{vip}
		if before := must.Get(snapshot(t, k).FindMissing(at, nil, nil))(t); before.Empty() {
			t.Errorf("FindMissing(%s, %+v) before the change is empty, want the address", vip.Prefix, vip.Spec)
		}
		addAddrs(t, k, vip)
		if after := must.Get(snapshot(t, k).FindMissing(at, routes, nil))(t); !after.Empty() {
			t.Errorf("FindMissing(%s, %+v) after the change = %+v, want nothing", vip.Prefix, vip.Spec, after)
		}
	}
}

// addVirtualMAC adds an interface like that of a group with vmac, on top of eth0.
func addVirtualMAC(t *testing.T, host *nstest.Host) {
	t.Helper()
	runIP(t, host, "link add qv4 link eth0 type macvlan")
	host.Run(t, func() error {
		return exec.Command("ip", "link", "set", "qv4", "alias", VirtualMACAliasPrefix+"test", "up").Run()
	})
}

// Network managers give the route to the host's subnet a metric, so the route of a VIP would beat it.
func TestVIPLosesRouteWhenHostAddressReturns(t *testing.T) {
	k, host, _ := newLAN(t)
	addVirtualMAC(t, host)
	vip := vipctl.Address{Link: "qv4", Prefix: vip4}
	addAddrs(t, k, vip)
	runIP(t, host, "address add 192.0.2.1/24 dev eth0 metric 100")
	if missing := must.Get(snapshot(t, k).FindMissing([]vipctl.Address{vip}, nil, nil))(t); missing.Empty() {
		t.Error("FindMissing() finds nothing after the host's address has returned, want the VIP")
	}
	addAddrs(t, k, vip)
	if got := listRoutes(t, host, vip); strings.Contains(got, "qv4") {
		t.Errorf("routes to the subnet:\n%swant none through qv4", got)
	}
}

// dhcpcd takes a lease on every interface.
func TestLeaseOnVirtualMACIsNoHostNetwork(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	before := snapshot(t, k).Networks()
	addVirtualMAC(t, host)
	runIP(t, host, "address add 192.0.2.50/24 dev qv4")
	if got, err := k.LinkFor(vip4.Addr()); got != "eth0" || err != nil {
		t.Errorf("LinkFor(%s) = %q, %v; want eth0", vip4.Addr(), got, err)
	}
	if got := snapshot(t, k).Networks(); !slices.Equal(got, before) {
		t.Errorf("Networks() = %v, want %v as without the lease", got, before)
	}
}
