package collect

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestRPFilteredVIPs asks a real kernel with strict rp_filter whether it would accept client
// packets, before and after the VIP is added.
func TestRPFilteredVIPs(t *testing.T) {
	nstest.RequireRoot(t)
	for name, c := range map[string]struct {
		address string
		own     []string // the host's own addresses, as "INTERFACE ADDRESS"
		route   string   // a route to clients through eth1
		want    bool
	}{
		"/32 VIP without a route":         {"192.0.2.200/32", []string{"eth0 10.0.0.1/24"}, "", true},
		"/32 VIP with a route to clients": {"192.0.2.200/32", []string{"eth0 10.0.0.1/24"}, "198.51.100.0/24", false},
		"VIP in the interface's subnet":   {"192.0.2.200/24", []string{"eth1 192.0.2.1/24"}, "", false},
		"VIP that adds its own subnet":    {"192.0.2.200/24", []string{"eth0 10.0.0.1/24"}, "", false},
		"two NICs in one subnet": {"192.0.2.200/24", []string{"eth0 192.0.2.1/24", "eth1 192.0.2.2/24"}, "",
			true},
	} {
		t.Run(name, func(t *testing.T) {
			h := nstest.New(t)
			other := nstest.New(t)
			nstest.Connect(t, h, "eth0", other, "eth0")
			nstest.Connect(t, h, "eth1", other, "eth1")
			for _, own := range c.own {
				h.AddAddr(t, own[:4], own[5:])
			}
			h.Run(t, func() error {
				l, err := netlink.LinkByName("eth1")
				if err == nil && c.route != "" {
					_, to, _ := net.ParseCIDR(c.route)
					err = netlink.RouteAdd(&netlink.Route{
						LinkIndex: l.Attrs().Index,
						Dst:       to,
						Scope:     netlink.SCOPE_LINK,
					})
				}
				return errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/eth1/rp_filter", []byte("1"), 0o644))
			})
			p := netip.MustParsePrefix(c.address)
			u := InterfaceUse{Interface: "eth1", VIPs: []netip.Addr{p.Addr()}}
			if p.IsSingleIP() {
				u.Slash32 = u.VIPs
			}
			for _, hasVIP := range []bool{false, true} {
				if hasVIP {
					h.AddAddr(t, "eth1", c.address)
				}
				h.Run(t, func() error {
					got := describeInterfaces(t, []InterfaceUse{u})[0].RPFiltered
					if slices.Contains(got, p.Addr().String()) != c.want {
						t.Errorf("with the VIP installed = %v, RPFiltered = %q, want the VIP listed = %v", hasVIP, got, c.want)
					}
					return nil
				})
			}
		})
	}
}
