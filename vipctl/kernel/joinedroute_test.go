package kernel

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
)

// TestJoinedIPv6Route checks that a route of the host, which the kernel has joined to a group's
// route, outlasts everything that is done to the group's route.
func TestJoinedIPv6Route(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	host.WaitForIPv6(t)
	to := pfx("2001:db8:7::/48")
	list := func() string { return listRoutes(t, host, vipctl.Address{Prefix: to}) }
	for spec, r := range map[string]fsm.Route{
		"":          {To: to, Via: ip("2001:db8::a"), Source: ip("2001:db8::1")},
		" metric 5": {To: to, Via: ip("2001:db8:ff::a"), Interface: "eth0", OnLink: true, Metric: 5},
		" table 7":  {To: to, Via: ip("fe80::a"), Interface: "eth0", Table: 7},
	} {
		routes := []fsm.Route{r}
		hostRoute := to.String() + " via 2001:db8::b dev eth0 proto static" + spec
		runIP(t, host, "route add "+hostRoute)
		hostOnly := list()
		for remover, removing := range map[string]*Kernel{"the same run": k, "a later run": open(t, host)} {
			runIP(t, host, "route del "+hostRoute)
			must.Do(t, k.AddRoutes(routes, nil))
			runIP(t, host, "route append "+hostRoute)
			joined := list()
			if err := checkNothingMissing(k, nil, routes, nil); err != nil {
				t.Errorf("with the host's route joined to %v: %v", r, err)
			}
			if err := k.AddRoutes(routes, nil); err != nil || list() != joined {
				t.Errorf("AddRoutes(%v) again = %v with the routes:\n%swant nil and:\n%s", r, err, list(), joined)
			}
			found := must.Get(k.FindHostRoutes(routes, nil, eventually.Slack))(t)
			if len(found) != 1 || found[0].Via != ip("2001:db8::b") {
				t.Errorf("FindHostRoutes(%v) = %v, want the host's route via 2001:db8::b", r, found)
			}
			if err := removing.RemoveRoutes(routes); err != nil || list() != hostOnly {
				t.Fatalf("RemoveRoutes(%v) in %s = %v with the routes:\n%swant nil and:\n%s",
					r, remover, err, list(), hostOnly)
			}
		}
		runIP(t, host, "route del "+hostRoute)
	}
}

// TestDeletingDirectRouteKeepsGateways removes a VIP that has no prefix route, while a group's route
// and the host's are joined under the key of that route.
func TestDeletingDirectRouteKeepsGateways(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	vip := vipctl.Address{Link: "eth0", Prefix: vip6}
	addAddrs(t, k, vip)
	must.Do(t, k.AddRoutes([]fsm.Route{{To: vip6.Masked(), Via: ip("2001:db8::a"), Metric: prefixRouteMetric}}, nil))
	runIP(t, host, "route append 2001:db8::/64 via 2001:db8::b metric 257")
	remove(t, k, vip6)
	got := listRoutes(t, host, vip)
	if words := strings.Fields(got); !slices.Contains(words, "2001:db8::a") || !slices.Contains(words, "2001:db8::b") {
		t.Errorf("routes after the removal of %s:\n%swant those via 2001:db8::a and 2001:db8::b kept", vip6, got)
	}
}
