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

// TestRPFilteredVIPs asks a real kernel with strict rp_filter whether it would take the packets of
// clients, before and after it has the address.
func TestRPFilteredVIPs(t *testing.T) {
	nstest.RequireRoot(t)
	for name, c := range map[string]struct {
		address string
		own     []string // the host's own addresses, by "device address"
		route   string   // to clients, by eth1
		want    bool
	}{
		"alone":                           {"192.0.2.200/32", []string{"eth0 10.0.0.1/24"}, "", true},
		"alone, and clients are by there": {"192.0.2.200/32", []string{"eth0 10.0.0.1/24"}, "198.51.100.0/24", false},
		"in the device's network":         {"192.0.2.200/24", []string{"eth1 192.0.2.1/24"}, "", false},
		"it brings its network":           {"192.0.2.200/24", []string{"eth0 10.0.0.1/24"}, "", false},
		"two cards in one network": {"192.0.2.200/24", []string{"eth0 192.0.2.1/24", "eth1 192.0.2.2/24"}, "",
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
			for _, there := range []bool{false, true} {
				if there {
					h.AddAddr(t, "eth1", c.address)
				}
				h.Run(t, func() error {
					if got := DescribeInterfaces([]InterfaceUse{u}, nil)[0].RPFiltered; slices.Contains(got,
						p.Addr().String()) != c.want {
						t.Errorf("with the address %v: refused %q, want %v", there, got, c.want)
					}
					return nil
				})
			}
		})
	}
}
