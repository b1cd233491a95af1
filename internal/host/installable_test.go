package host

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// TestInstallChecker compares the prediction with the behaviour of a real kernel.
func TestInstallChecker(t *testing.T) {
	nstest.RequireRoot(t)
	to4 := netip.MustParsePrefix("198.51.100.0/24")
	to6 := netip.MustParsePrefix("2001:db8:9::/64")
	const v4, v6 = "192.0.2.200/24", "2001:db8::200/64"
	for _, tt := range []struct {
		name, vip, setup string
		route            fsm.Route
		want             string
	}{
		{name: "IPv6", vip: v6},
		{
			name:  "IPv6 disabled",
			vip:   v6,
			setup: "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6",
			want:  "IPv6 is disabled on eth0",
		},
		{name: "IPv6 disabled, IPv4 VIP", vip: v4, setup: "echo 1 >/proc/sys/net/ipv6/conf/eth0/disable_ipv6"},
		{name: "MTU too small for IPv6", vip: v6, setup: "ip link set eth0 mtu 1200", want: "MTU of at least 1280"},
		{name: "route", vip: v4, route: fsm.Route{To: to4, Interface: "eth1"}},
		{
			name:  "route on a missing interface",
			vip:   v4,
			route: fsm.Route{To: to4, Interface: "eth9"},
			want:  "eth9 does not exist",
		},
		{
			name:  "route on a down interface",
			vip:   v4,
			setup: "ip link set eth1 down",
			route: fsm.Route{To: to4, Interface: "eth1"},
			want:  "eth1 is down",
		},
		{
			name:  "IPv6 route",
			vip:   v4,
			setup: "ip link set eth1 mtu 1200",
			route: fsm.Route{To: to6, Interface: "eth1"},
			want:  "IPv6 is disabled on eth1",
		},
		{
			name:  "next hop in the VIP's subnet",
			vip:   v4,
			route: fsm.Route{To: to4, Via: netip.MustParseAddr("192.0.2.254")},
		},
		{
			name:  "next hop in the host's subnet",
			vip:   v4,
			route: fsm.Route{To: to4, Via: netip.MustParseAddr("10.0.0.254")},
		},
		{
			name:  "unreachable next hop",
			vip:   v4,
			route: fsm.Route{To: to4, Via: netip.MustParseAddr("10.9.0.254")},
			want:  "10.9.0.254",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := nstest.New(t)
			other := nstest.New(t)
			nstest.Connect(t, h, "eth0", other, "eth0")
			nstest.Connect(t, h, "eth1", other, "eth1")
			h.AddAddr(t, "eth1", "10.0.0.1/24")
			var k *kernel.Kernel
			h.Run(t, func() (err error) {
				if out, err := exec.Command("sh", "-c", tt.setup).CombinedOutput(); err != nil {
					return fmt.Errorf("%s: %w: %s", tt.setup, err, out)
				}
				k, err = kernel.Open()
				return err
			})
			defer k.Close()
			g := fsm.Group{Name: "web", Interface: "eth0", Addresses: []netip.Prefix{netip.MustParsePrefix(tt.vip)}}
			if tt.route.To.IsValid() {
				g.Routes = []fsm.Route{tt.route}
			}
			host := Host{Kernel: k, doc: func() fsm.Document { return fsm.Document{Groups: []fsm.Group{g}} }}
			predicted := host.findUninstallable(must.Get(k.Snapshot())(t))["web"]
			if (predicted != nil) != (tt.want != "") ||
				predicted != nil && !strings.Contains(predicted.Error(), tt.want) {
				t.Errorf("findUninstallable = %v, want an error containing %q (nil if that is empty)",
					predicted, tt.want)
			}

			addrs := []vipctl.Address{{Link: "eth0", Prefix: g.Addresses[0]}}
			actual := k.AddAddresses(addrs, time.Minute)
			if actual == nil {
				actual = k.AddRoutes(g.Routes, addrs)
			}
			if (actual != nil) != (predicted != nil) {
				t.Errorf("findUninstallable predicted %v, but installing the group returned %v; want both or neither to fail",
					predicted, actual)
			}
		})
	}
}
