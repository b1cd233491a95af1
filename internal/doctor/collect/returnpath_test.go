package collect

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/nstest"
)

// TestMisroutedVIPs checks the return path on a real kernel, first as a standby and then as the
// owner of the VIP.
func TestMisroutedVIPs(t *testing.T) {
	nstest.RequireRoot(t)
	const (
		v4, v6    = "192.0.2.200/24", "2001:db8::200/64"
		vpn       = "route add 192.0.2.0/24 dev vpn0 table 52; "
		tunnel    = "replies to 192.0.2.0/24 are routed into the tunnel vpn0"
		discarded = "replies to 192.0.2.0/24 are discarded by a route or rule"
	)
	for _, tt := range []struct {
		name, vip, commands string
		standby, owner      string
	}{
		{"no policy routing", v4, "", "", ""},
		{"VPN route to the LAN", v4, vpn + "rule add pref 5270 lookup 52", tunnel, tunnel},
		{"VPN default route", v4, "route add default dev vpn0", "", ""},
		{"VPN route to one host", v4, "route add 192.0.2.3 dev vpn0", "", ""},
		{"rule that exempts the VIP", v4,
			vpn + "rule add pref 5270 lookup 52; rule add pref 10 from 192.0.2.200 lookup main", "", ""},
		{"rule for the VIP only", v4, vpn + "rule add from 192.0.2.200 lookup 52", "", tunnel},
		{"second NIC on the LAN", v4, "route add 192.0.2.0/24 dev eth0 table 52; rule add lookup 52", "", ""},
		{"blackhole", v4, "route add blackhole 192.0.2.0/24 table 52; rule add lookup 52", discarded, discarded},
		{"IPv6", v6, "", "", ""},
		{"IPv6 VPN route", v6, "route add 2001:db8::/64 dev vpn0 table 52; -6 rule add lookup 52",
			"replies to 2001:db8::/64 are routed into the tunnel vpn0",
			"replies to 2001:db8::/64 are routed into the tunnel vpn0"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := nstest.New(t)
			other := nstest.New(t)
			nstest.Connect(t, h, "eth0", other, "eth0")
			nstest.Connect(t, h, "eth1", other, "eth1")
			h.AddAddr(t, "eth1", "192.0.2.1/24")
			h.AddAddr(t, "eth1", "2001:db8::1/64")
			h.Run(t, func() error { return runIP("tuntap add vpn0 mode tun; link set vpn0 up; " + tt.commands) })
			use := InterfaceUse{Interface: "eth1", VIPs: []netip.Addr{netip.MustParsePrefix(tt.vip).Addr()}}
			check := func(role, want string) {
				h.Run(t, func() error {
					got := describeInterfaces(t, []InterfaceUse{use})[0]
					if got.ReturnPath != want || (len(got.Misrouted) == 1) != (want != "") {
						t.Errorf("as the %s, DescribeInterfaces() has Misrouted = %q, ReturnPath = %q; "+
							"want ReturnPath %q, and the VIP misrouted unless that is empty",
							role, got.Misrouted, got.ReturnPath, want)
					}
					return nil
				})
			}
			check("standby", tt.standby)
			h.AddAddr(t, "eth1", tt.vip)
			check("owner", tt.owner)
		})
	}
}

// runIP runs ip(8) in the current network namespace for each semicolon-separated command.
func runIP(commands string) error {
	for command := range strings.SplitSeq(commands, ";") {
		if args := strings.Fields(command); len(args) > 0 {
			if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
				return fmt.Errorf("ip %s: %w: %s", command, err, out)
			}
		}
	}
	return nil
}
