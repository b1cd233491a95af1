package kernel

import (
	"net/netip"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// runIP runs ip(8) on the host and returns its output.
func runIP(t *testing.T, host *nstest.Host, args string) string {
	t.Helper()
	var out []byte
	var err error
	host.Run(t, func() error {
		out, err = exec.Command("ip", strings.Fields(args)...).CombinedOutput()
		return nil
	})
	if err != nil {
		t.Fatalf("ip %s: %v: %s", args, err, out)
	}
	return string(out)
}

var expiresPattern = regexp.MustCompile(`expires (-?\d+)sec`)

// expiryOf returns the remaining lifetime of a route that ip(8) has printed, or 0 if it has none.
func expiryOf(route string) time.Duration {
	match := expiresPattern.FindStringSubmatch(route)
	if match == nil {
		return 0
	}
	seconds, _ := strconv.Atoi(match[1])
	return time.Duration(seconds) * time.Second
}

// advertisePrefix makes the router advertise the prefix of vip6 as on-link for a day, until the
// host has the route.
func advertisePrefix(t *testing.T, router, host *nstest.Host) {
	t.Helper()
	router.AddAddr(t, "eth0", "fe80::99/64")
	advert := must.Get(ndp.MarshalMessage(&ndp.RouterAdvertisement{Options: []ndp.Option{&ndp.PrefixInformation{
		Prefix:        vip6.Masked().Addr(),
		PrefixLength:  64,
		OnLink:        true,
		ValidLifetime: 24 * time.Hour,
	}}}))(t)
	allNodes := &unix.SockaddrInet6{Addr: netip.IPv6LinkLocalAllNodes().As16()}
	nstest.Eventually(t, "the host has the advertised route", func() bool {
		router.Run(t, func() error {
			fd := must.Get(unix.Socket(unix.AF_INET6, unix.SOCK_RAW, unix.IPPROTO_ICMPV6))(t)
			defer unix.Close(fd)
			must.Do(t, unix.BindToDevice(fd, "eth0"))
			must.Do(t, unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255))
			return unix.Sendto(fd, advert, 0, allNodes)
		})
		return expiryOf(runIP(t, host, "-6 route show 2001:db8::/64 metric 256")) > time.Hour
	})
}

// TestHostRouteToPrefixIsUntouched checks that no step in the life of a VIP removes or shortens the
// host's own route to the VIP's prefix, whichever of the two came first.
func TestHostRouteToPrefixIsUntouched(t *testing.T) {
	for _, tt := range []struct {
		name     string
		vip      netip.Prefix
		addRoute string // arguments of ip(8), or empty for a router advertisement
		selector string // selects the host's route in `ip route show`
	}{
		{"advertised", vip6, "", "metric 256"},
		{"static", vip6, "route add 2001:db8::/64 dev eth0", "metric 1024"},
		{"expiring", vip6, "route add 2001:db8::/64 dev eth0 metric 256 expires 86400", "metric 256"},
		{"IPv4", vip4, "route prepend 192.0.2.0/24 dev eth0 proto static", "proto static"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			k, host, router := newLAN(t)
			host.AddAddr(t, "eth0", "192.0.2.1/32")
			host.AddAddr(t, "eth0", "2001:db8::1/128")
			show := "route show " + tt.vip.Masked().String() + " " + tt.selector
			if tt.vip.Addr().Is6() {
				show = "-6 " + show
			}
			check := func(step string, at vipctl.Address) {
				t.Helper()
				got := runIP(t, host, show)
				if expiry := expiryOf(got); got == "" || expiry != 0 && expiry < time.Hour {
					t.Fatalf("after %s %v (%+v): ip %s = %q, want the route with its own lifetime",
						step, at, at.Spec, show, got)
				}
			}
			add(t, k, tt.vip, time.Minute)
			if tt.addRoute == "" {
				advertisePrefix(t, router, host)
			} else {
				runIP(t, host, tt.addRoute)
			}
			for _, spec := range []fsm.AddressSpec{{}, {}, {Permanent: true}} {
				at := vipctl.Address{Link: "eth0", Prefix: tt.vip, Spec: spec}
				addAddrs(t, k, at)
				check("adding or renewing", at)
				remove(t, k, tt.vip)
				check("removing", at)
			}
		})
	}
}

// TestIPv6PrefixRoute checks the route that IPv6 VIPs provide on a host without one of its own.
func TestIPv6PrefixRoute(t *testing.T) {
	k, host, neighbour := newLAN(t)
	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	routeOn := func(link string) string { return runIP(t, host, "-6 route show 2001:db8::/64 dev "+link) }
	first := vipctl.Address{Link: "eth0", Prefix: vip6}
	second := vipctl.Address{Link: "eth0", Prefix: netip.MustParsePrefix("2001:db8::201/64")}
	elsewhere := vipctl.Address{Link: "eth1", Prefix: netip.MustParsePrefix("2001:db8::202/64")}
	all := []vipctl.Address{first, second, elsewhere}

	must.Do(t, k.AddAddresses(all, time.Minute))
	must.Do(t, k.AddAddresses(all, maxLifetime))
	for _, link := range []string{"eth0", "eth1"} {
		if got := routeOn(link); expiryOf(got) <= time.Minute || expiryOf(got) > maxLifetime {
			t.Errorf("route on %s after a renewal = %q, want it to expire with the VIPs in %v", link, got, maxLifetime)
		}
	}

	remove(t, k, first.Prefix)
	if routeOn("eth0") == "" {
		t.Error("no route after removing one of two VIPs in the prefix, want it kept")
	}

	runIP(t, host, "route del 2001:db8::/64 dev eth0")
	missing := must.Get(snapshot(t, k).FindMissing(all[1:], nil, nil))(t).Addresses
	if len(missing) != 1 || missing[0] != second {
		t.Errorf("FindMissing() after the route was deleted = %v, want %v", missing, second)
	}
	addAddrs(t, k, missing...)
	if routeOn("eth0") == "" {
		t.Error("no route after the repair, want it restored")
	}

	remove(t, k, second.Prefix)
	if got := routeOn("eth0"); got != "" {
		t.Errorf("route on eth0 after removing its last VIP = %q, want none", got)
	}
	if routeOn("eth1") == "" {
		t.Error("no route on eth1 after removing the VIPs of eth0, want it kept")
	}

	first.Spec.NoPrefixRoute = true
	addAddrs(t, k, first)
	if got := routeOn("eth0"); got != "" {
		t.Errorf("route for a VIP with NoPrefixRoute = %q, want none", got)
	}
}
