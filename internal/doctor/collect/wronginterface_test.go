package collect

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestMisplacedVIPs checks each setup on a real kernel, first as a standby and then as the owner.
func TestMisplacedVIPs(t *testing.T) {
	nstest.RequireRoot(t)
	const (
		v4     = "192.0.2.200/24"
		v6     = "2001:db8::200/64"
		bridge = "link add br0 up type bridge; link set eth0 master br0; "
		number = "addr add 203.0.113.1/24 dev x0"
	)
	for _, tt := range []struct{ name, vip, iface, commands, want string }{
		{"right interface", v4, "eth0", "", ""},
		{"IPv4", v4, "eth1", "", "192.0.2.0/24 on eth0"},
		{"IPv6", v6, "eth1", "", "2001:db8::/64 on eth0"},
		{"host address in the other subnet", "192.0.2.200/32", "eth1", "", "192.0.2.0/24 on eth0"},
		{"host address in no subnet", "203.0.113.9/32", "eth1", "", ""},
		{"subnet of its own", "203.0.113.9/24", "eth1", "", ""},
		{"smaller subnet of its own", "192.0.2.200/28", "eth1", "", ""},
		{"link-local", "fe80::200/64", "eth1", "addr flush dev eth1 scope link", ""},
		{"two NICs in one subnet", v4, "eth1", "addr add 192.0.2.2/24 dev eth1", ""},
		{"two NICs in one subnet of the other family", v6, "eth1", "addr add 192.0.2.2/24 dev eth1", ""},
		{"NIC without addresses", v4, "eth1", "addr flush dev eth1", ""},
		{"macvlan", v4, "x0", "link add x0 link eth0 up type macvlan; " + number, ""},
		{"macvlan on the wrong NIC", v4, "x0", "link add x0 link eth1 up type macvlan; " + number,
			"192.0.2.0/24 on eth0"},
		{"bridge", v4, "x0", bridge + "link add x0 up type veth peer name x1; link set x1 up master br0; " + number, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := nstest.New(t)
			other := nstest.New(t)
			nstest.Connect(t, h, "eth0", other, "eth0")
			nstest.Connect(t, h, "eth1", other, "eth1")
			h.AddAddr(t, "eth0", "192.0.2.1/24")
			h.AddAddr(t, "eth0", "2001:db8::1/64")
			h.AddAddr(t, "eth1", "198.51.100.1/24")
			h.Run(t, func() error { return runIP(tt.commands) })
			doc := fsm.Document{Groups: []fsm.Group{{Addresses: []netip.Prefix{netip.MustParsePrefix(tt.vip)}}}}
			uses := InterfaceUses(doc, func(fsm.Group, netip.Addr) string { return tt.iface })
			check := func(role string) {
				got := ""
				h.Run(t, func() error {
					if m := describeInterfaces(t, uses)[0].Misplaced; m != nil {
						got = m.Subnet + " on " + m.Interface
					}
					return nil
				})
				if got != tt.want {
					t.Errorf("as the %s, the other subnet of %s on %s = %q, want %q",
						role, tt.vip, tt.iface, got, tt.want)
				}
			}
			check("standby")
			h.AddAddr(t, tt.iface, tt.vip)
			check("owner")
		})
	}
}
