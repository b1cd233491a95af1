package kernel

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/dumptrace"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// foreignRoutes is the number of routes of each family that newRouter adds.
const foreignRoutes = 5000

// maxPeekBytes bounds the size of the routes that a few calls to peekRoutes read. All of a router's
// routes are several times larger.
const maxPeekBytes = 80 << 10

// newRouter returns a host with many routes of another program.
func newRouter(t *testing.T) (*Kernel, *nstest.Host) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	var batch strings.Builder
	for i := range foreignRoutes {
		fmt.Fprintf(&batch, "route add 11.%d.%d.0/24 via 192.0.2.9 proto bgp\n", i/256, i%256)
		fmt.Fprintf(&batch, "route add 2001:1:%x::/48 via 2001:db8::9 proto bgp\n", i)
	}
	file := filepath.Join(t.TempDir(), "routes")
	must.Do(t, os.WriteFile(file, []byte(batch.String()), 0o600))
	runIP(t, host, "-batch "+file)
	return k, host
}

func countDumps(t *testing.T, host *nstest.Host, f func() error) (counts dumptrace.Counts) {
	t.Helper()
	host.Run(t, func() (err error) {
		counts = dumptrace.OfCall(t, func() { err = f() })
		return err
	})
	return counts
}

// checkNothingMissing does the work of one reconciliation.
func checkNothingMissing(k *Kernel, addrs []vipctl.Address, routes []fsm.Route, rules []fsm.Rule) error {
	s, err := k.CachedSnapshot()
	if err != nil {
		return err
	}
	missing, err := s.FindMissing(addrs, routes, rules)
	if !missing.Empty() {
		return fmt.Errorf("FindMissing() = %+v, want nothing", missing)
	}
	return err
}

func TestGroupNeedsNoRouteDump(t *testing.T) {
	k, host := newRouter(t)
	at := []vipctl.Address{{Link: "eth0", Prefix: vip4}, {Link: "eth0", Prefix: pfx("2001:db8:7::1/64")}}
	routes := []fsm.Route{
		{To: pfx("0.0.0.0/0"), Via: ip("192.0.2.254"), Source: vip4.Addr()},
		{To: pfx("0.0.0.0/0"), Via: ip("192.0.2.254"), Table: 1000},
		{To: pfx("11.0.0.0/24"), Via: ip("192.0.2.254"), Metric: 9}, // behind a route of the host
		{To: pfx("10.3.0.0/16"), Via: ip("172.16.0.1"), Interface: "eth0", OnLink: true},
		{To: pfx("::/0"), Via: ip("fe80::1"), Interface: "eth0"},
		{To: pfx("2001:db8:9::/48"), Interface: "eth0", Source: ip("2001:db8::1")},
	}
	got := countDumps(t, host, func() error {
		return errors.Join(k.AddAddresses(at, long), k.AddRoutes(routes, at), k.AddRoutes(routes, at),
			checkNothingMissing(k, at, routes, nil), k.RemoveRoutes(routes), k.RemoveAddresses(at))
	})
	if got.Routes != 0 {
		t.Errorf("adding, checking and removing a group made %d route dumps, want 0", got.Routes)
	}
	if left, _ := managedEntries(t, k); len(left) > 0 {
		t.Errorf("routes after the removal = %v, want none", left)
	}

	must.Do(t, errors.Join(k.AddAddresses(at[:1], long), k.AddRoutes(routes, at)))
	restarted := open(t, host)
	got = countDumps(t, host, func() error { return restarted.RemoveRoutes(routes) })
	if left, _ := managedEntries(t, k); len(left) > 0 || got.Routes != 3 {
		t.Errorf("RemoveRoutes() after a restart left %v and made %d dumps, want nothing and one for each of 3 tables",
			left, got.Routes)
	}
}

func TestRouteToSubnetInLargeTable(t *testing.T) {
	k, host := newRouter(t)
	routes := []fsm.Route{{To: vip4.Masked(), Interface: "eth0"}}
	if got := countDumps(t, host, func() error { return k.AddRoutes(routes, nil) }); got.RouteBytes > maxPeekBytes {
		t.Errorf("AddRoutes(%v) read %d bytes of routes, want at most %d", routes, got.RouteBytes, maxPeekBytes)
	}
	must.Do(t, k.RemoveRoutes(routes))
	runIP(t, host, "route prepend 192.0.2.0/24 via 192.0.2.9")
	if err := k.AddRoutes(routes, nil); !errors.Is(err, unix.EEXIST) {
		t.Errorf("AddRoutes(%v) in front of a static route = %v, want EEXIST", routes, err)
	}
}

// TestChangedRouteIsMissing checks that the Kernel's memory of a route hides no change.
func TestChangedRouteIsMissing(t *testing.T) {
	for spec, r := range map[string]fsm.Route{
		"203.0.113.0/24":          {To: pfx("203.0.113.0/24"), Via: ip("192.0.2.254")},
		"2001:db8:9::/48":         {To: pfx("2001:db8:9::/48"), Via: ip("2001:db8::fe")},
		"2001:db8:9::/48 table 7": {To: pfx("2001:db8:9::/48"), Via: ip("2001:db8::fe"), Table: 7},
	} {
		for _, change := range []string{"del " + spec, "replace " + spec + " via " + r.Via.String()} {
			k, host, _ := newLAN(t)
			addHostAddrs(t, host, "1")
			routes := []fsm.Route{r}
			must.Do(t, k.AddRoutes(routes, nil))
			k.tableOf(newRouteKey(r)).nextRefreshAt = time.Now().Add(time.Hour) // as in a large table
			runIP(t, host, "route "+change)
			before := listRoutes(t, host, vipctl.Address{Prefix: r.To})
			if missing := must.Get(snapshot(t, k).FindMissing(nil, routes, nil))(t); missing.Empty() {
				t.Errorf("FindMissing() after `ip route %s` is empty, want the route", change)
			}
			must.Do(t, k.RemoveRoutes(routes))
			if after := listRoutes(t, host, vipctl.Address{Prefix: r.To}); after != before {
				t.Errorf("after `ip route %s`, FindMissing and RemoveRoutes changed %q to %q", change, before, after)
			}
		}
	}
}

func TestRemovingLostRouteKeepsOtherMetric(t *testing.T) {
	k, host, _ := newLAN(t)
	lost := fsm.Route{To: pfx("203.0.113.0/24"), Interface: "eth0"}
	other := fsm.Route{To: lost.To, Interface: "eth0", Metric: 9}
	must.Do(t, k.AddRoutes([]fsm.Route{lost, other}, nil))
	runIP(t, host, "route del 203.0.113.0/24")
	must.Do(t, k.RemoveRoutes([]fsm.Route{lost}))
	if left, _ := managedEntries(t, k); !slices.Equal(left, []fsm.Route{other}) {
		t.Errorf("routes after RemoveRoutes(%v) = %v, want %v", lost, left, other)
	}
}

// TestUnusedRouteBetweenRefreshes covers an IPv6 route that only a dump can show.
func TestUnusedRouteBetweenRefreshes(t *testing.T) {
	k, host := newRouter(t)
	routes := []fsm.Route{{To: pfx("2001:1:1::/48"), Via: ip("2001:db8::fe"), Metric: 2000}}
	table := k.tableOf(newRouteKey(routes[0]))
	table.nextRefreshAt = time.Now().Add(time.Hour)
	must.Do(t, errors.Join(k.AddRoutes(routes, nil), checkNothingMissing(k, nil, routes, nil)))
	got := countDumps(t, host, func() error { return checkNothingMissing(k, nil, routes, nil) })
	if got.Routes != 0 {
		t.Errorf("%d route dumps before the next refresh is due, want 0", got.Routes)
	}
	runIP(t, host, "route del 2001:1:1::/48 metric 2000")
	table.nextRefreshAt = time.Now()
	if missing := must.Get(snapshot(t, k).FindMissing(nil, routes, nil))(t); missing.Empty() {
		t.Error("FindMissing() is empty when the refresh is due, want the deleted route")
	}
}

func TestFindHostRoutes(t *testing.T) {
	k, host := newRouter(t)
	runIP(t, host, "route add 10.0.0.0/8 via 192.0.2.9 metric 5")
	runIP(t, host, "route add 10.0.0.0/8 via 192.0.2.8 metric 6")
	runIP(t, host, "route add blackhole 10.1.0.0/16 table 7")
	runIP(t, host, "route add 10.2.0.0/16 dev eth0 table 7")
	runIP(t, host, "route add 12.0.0.0/8 via 192.0.2.9 proto 18") // keepalived
	for _, tt := range []struct {
		route    fsm.Route
		nextHop  string
		want     string // the destinations of the routes that are found
		needsAll bool   // whether the search may read the whole main table
	}{
		{route: fsm.Route{To: pfx("0.0.0.0/0")}},
		{route: fsm.Route{To: pfx("::/0")}},
		{route: fsm.Route{To: pfx("10.1.0.0/16")}},
		{route: fsm.Route{To: pfx("10.0.0.0/8"), Metric: 4}},
		{route: fsm.Route{To: pfx("10.0.0.0/8"), Metric: 5}, want: "10.0.0.0/8"},
		{route: fsm.Route{To: pfx("10.0.0.0/8"), Metric: 6}, want: "10.0.0.0/8 10.0.0.0/8", needsAll: true},
		{route: fsm.Route{To: pfx("11.19.0.0/24"), Metric: 1}, want: "11.19.0.0/24", needsAll: true},
		{route: fsm.Route{To: pfx("11.19.0.0/24")}, want: "11.19.0.0/24"},
		{route: fsm.Route{To: pfx("2001:1:1000::/48")}, want: "2001:1:1000::/48"},
		{route: fsm.Route{To: pfx("12.0.0.0/8")}},
		{route: fsm.Route{To: pfx("10.1.0.0/16"), Table: 7}, want: "10.1.0.0/16"},
		{route: fsm.Route{To: pfx("10.1.0.0/16"), Table: 8}},
		{route: fsm.Route{To: pfx("192.0.2.1/32")}, needsAll: true}, // a local address
		{nextHop: "192.0.2.254", want: "192.0.2.0/24"},
		{nextHop: "2001:db8::fe", want: "2001:db8::/64"},
		{nextHop: "10.2.0.1", want: "10.2.0.0/16", needsAll: true},
		{nextHop: "203.0.113.1", needsAll: true},
	} {
		routes, nextHops := []fsm.Route{tt.route}, []NextHop(nil)
		if tt.nextHop != "" {
			routes, nextHops = nil, []NextHop{{ip(tt.nextHop), "eth0"}}
		}
		var found []fsm.Route
		dumps := countDumps(t, host, func() (err error) {
			found, err = k.FindHostRoutes(routes, nextHops, eventually.Slack)
			return err
		})
		got := strings.Join(slicesx.Map(found, func(r fsm.Route) string { return r.To.String() }), " ")
		if readAll := dumps.RouteBytes > maxPeekBytes; got != tt.want || readAll != tt.needsAll {
			t.Errorf("FindHostRoutes(%v, %v) = %v after %d bytes, want a route to %q, and a full dump = %t",
				routes, nextHops, found, dumps.RouteBytes, tt.want, tt.needsAll)
		}
	}
	_, err := k.FindHostRoutes(nil, []NextHop{{ip("203.0.113.1"), "eth0"}}, 0)
	if !errors.Is(err, rtnetlink.ErrTooSlow) {
		t.Errorf("FindHostRoutes() without time for a dump = %v, want ErrTooSlow", err)
	}
}

// TestFindUnreachableHostRoutes covers the routes for which a lookup fails as if there were none.
func TestFindUnreachableHostRoutes(t *testing.T) {
	k, host, _ := newLAN(t)
	runIP(t, host, "route add throw 10.1.0.0/16")
	runIP(t, host, "route add throw 2001:db8:1::/48")
	runIP(t, host, "route add 10.2.0.0/16 dev eth0")
	runIP(t, host, "rule add to 10.2.0.0/16 unreachable")
	runIP(t, host, "route add 2001:db8:2::/48 dev eth0")
	runIP(t, host, "-6 rule add to 2001:db8:2::/48 unreachable")
	for _, to := range []string{"10.1.0.0/16", "10.2.0.0/16", "2001:db8:1::/48", "2001:db8:2::/48"} {
		found, err := k.FindHostRoutes([]fsm.Route{{To: pfx(to)}}, nil, eventually.Slack)
		if err != nil || len(found) != 1 || found[0].To != pfx(to) {
			t.Errorf("FindHostRoutes(%s) = %v, %v; want the host's route to that network", to, found, err)
		}
	}
}

func TestFindHostRoutesSharesOneDump(t *testing.T) {
	k, host, _ := newLAN(t)
	var routes []fsm.Route
	for i := range 20 {
		routes = append(routes, fsm.Route{To: pfx(fmt.Sprintf("10.%d.0.0/16", i)), Interface: "eth0"})
	}
	must.Do(t, k.AddRoutes(routes, nil))
	runIP(t, host, "route append blackhole 10.7.0.0/16")
	var found []fsm.Route
	dumps := countDumps(t, host, func() (err error) {
		found, err = k.FindHostRoutes(routes, nil, eventually.Slack)
		return err
	})
	if len(found) != 1 || dumps.Routes != 1 {
		t.Errorf("FindHostRoutes(20 installed routes) = %v after %d dumps, want the blackhole route after 1",
			found, dumps.Routes)
	}
}
