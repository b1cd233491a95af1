package collect

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestFirewalledVIPs checks what a standby predicts for a VIP with a virtual MAC address.
func TestFirewalledVIPs(t *testing.T) {
	nstest.RequireRoot(t)
	const (
		v4, v6    = "192.0.2.200", "2001:db8::200"
		firewalld = "icmpv6 type { nd-router-advert, nd-neighbor-solicit } accept; " +
			"meta nfproto ipv6 fib saddr . mark . iif oif missing "
	)
	for _, tt := range []struct {
		name, vip, rules, commands string
		want                       bool
	}{
		{"firewalld's default", v6, firewalld + "drop", "", true},
		{"with LogDenied", v6, firewalld + `counter log prefix "rpfilter_DROP: " drop`, "", true},
		{"an IPv4 VIP", v4, firewalld + "drop", "", false},
		{"a link-local VIP", "fe80::200", firewalld + "drop", "", false},
		{"another subnet", "2001:db8:1::200", firewalld + "drop", "", false},
		{"the VIP's own route wins", v6, firewalld + "drop",
			"-6 route del 2001:db8::/64; -6 route add 2001:db8::/64 dev eth0 metric 1024", false},
		{"loose", v6, "meta nfproto ipv6 fib saddr . mark oif missing drop", "", false},
		{"only counted", v6, firewalld + "counter", "", false},
		{"an exemption", v6, `iifname "qv6*" accept; ` + firewalld + "drop", "", false},
		{"only for one port", v6, "udp dport 53 fib saddr . iif oif missing drop", "", false},
		{"both families", v4, "fib saddr . iif oif 0 drop", "", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := nstest.New(t)
			nstest.Connect(t, h, "eth0", nstest.New(t), "eth0")
			h.AddAddr(t, "eth0", "192.0.2.1/24")
			h.AddAddr(t, "eth0", "2001:db8::1/64")
			h.NFT(t, "table inet fw { chain pre { type filter hook prerouting priority 10; "+tt.rules+"; }; }")
			vips := []netip.Addr{netip.MustParseAddr(tt.vip)}
			h.Run(t, func() error { return runIP(tt.commands) })
			h.Run(t, func() error {
				got := describeInterfaces(t, []InterfaceUse{{Interface: "eth0", VIPs: vips, WithVMAC: vips}})[0]
				if isReported := len(got.Firewalled) == 1 && got.FirewallChain == "inet fw pre"; isReported != tt.want {
					t.Errorf("Firewalled = %q in the chain %q, want the VIP reported: %t", got.Firewalled, got.FirewallChain, tt.want)
				}
				if got := describeInterfaces(t, []InterfaceUse{{Interface: "eth0", VIPs: vips}})[0]; got.Firewalled != nil {
					t.Errorf("Firewalled without a virtual MAC address = %q, want none", got.Firewalled)
				}
				return nil
			})
		})
	}
}
