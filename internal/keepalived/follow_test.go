package keepalived

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
)

// TestRoutesAndRulesFollowAddresses covers each reason for which an instance is split.
func TestRoutesAndRulesFollowAddresses(t *testing.T) {
	const own = "virtual_ipaddress { 10.0.0.200/24 }"
	excluded := func(lines string) string { return "virtual_ipaddress_excluded {\n" + lines + "\n}" }
	routes := func(lines string) string { return "virtual_routes {\n" + lines + "\n}" }
	rules := func(lines string) string { return "virtual_rules {\n" + lines + "\n}" }
	otherFamily := func(block string) []string {
		return []string{instanceOn("eth0", own, excluded("fd00::200/64"), block)}
	}
	ownMAC := func(block string) []string {
		return []string{instanceOn("eth0", "use_vmac", own, excluded("10.1.0.200/24 dev eth1"), block)}
	}
	renamed := func(block string) []string {
		return []string{
			instanceOn("eth0", own, excluded("10.1.0.200/24 dev eth1"), block),
			instanceOn("eth0", own, excluded("10.1.0.200/24 dev ens4"), block),
		}
	}
	linkLocal := func(block string) []string {
		return []string{instanceOn("eth0", own, excluded("fe80::1/64 dev eth1\nfe80::1/64 dev eth2"), block)}
	}
	for name, tc := range map[string]struct {
		files      []string
		standalone bool
		want       string // the group of each route and rule, in the order of the groups
		report     string
	}{
		"IPv6 gateway":     {files: otherFamily(routes("::/0 via fd00::1 dev eth0")), want: "V-excluded"},
		"IPv6 source":      {files: otherFamily(routes("fd09::/64 dev eth3 src fd00::200")), want: "V-excluded"},
		"IPv6 family":      {files: otherFamily(routes("::/0 via fe80::1 dev eth3")), want: "V-excluded"},
		"IPv4 route stays": {files: otherFamily(routes("default via 10.0.0.1\n10.9.0.0/16 dev eth3")), want: "V V"},
		"IPv6 rules": {
			files: otherFamily(rules("from fd00::200 table 7\nto fd09::/64 table 7")), want: "V-excluded V-excluded",
		},
		"rule for any host": {files: otherFamily(rules("fwmark 1 table 7\niif eth0 table 7")), want: "V V"},

		"gateway":           {files: ownMAC(routes("default via 10.1.0.1")), want: "V-excluded"},
		"source":            {files: ownMAC(routes("default via 10.5.0.1 src 10.1.0.200")), want: "V-excluded"},
		"interface":         {files: ownMAC(routes("10.9.0.0/16 dev eth1")), want: "V-excluded"},
		"another interface": {files: ownMAC(routes("default via 10.1.0.1 dev eth0")), want: "V"},
		"source and gateway in different groups": {
			files: ownMAC(routes("default via 10.1.0.1 src 10.0.0.200")), want: "V(onlink eth1)", report: "onlink: true",
		},
		"gateway behind a direct route": {
			files: ownMAC(routes("10.9.0.1 dev eth3 src 10.1.0.200\ndefault via 10.9.0.1 dev eth3")),
			want:  "V-excluded V-excluded",
		},
		"rules by address, subnet and interface": {
			files: ownMAC(rules("from 10.1.0.0/16 table 7\nto 10.1.0.9 table 7\n" +
				"iif eth1 table 7\nfrom 10.0.0.200 table 8")),
			want: "V V-excluded V-excluded V-excluded",
		},

		"interface name differs": {files: renamed(routes("default via 10.1.0.1 src 10.1.0.200")), want: "V-excluded"},
		"gateway in a subnet of the host": {
			files: renamed(routes("default via 10.1.0.1 src 10.0.0.200")), want: "V",
		},
		"link-local address on two interfaces": {
			files: linkLocal(routes("fd01::/64 dev eth1\n::/0 via fe80::9 dev eth2 src fe80::1")),
			want:  "V-excluded V-excluded-2",
		},
		"omitted address": {
			files: otherFamily(routes("::/0 via fd00::1 dev eth0\ndefault via 10.0.0.1")), standalone: true,
			want: "V", report: "lost: ::/0 via fd00::1 dev eth0: needs an address that is not imported",
		},
	} {
		t.Run(name, func(t *testing.T) {
			election := config.ElectRaft
			if tc.standalone {
				election = config.ElectVRRP
			}
			groups, report := importTexts(t, election, tc.files...)
			var got []string
			for _, g := range groups {
				for _, r := range g.Routes {
					if r.OnLink {
						got = append(got, fmt.Sprintf("%s(onlink %s)", g.Name, r.Interface))
					} else {
						got = append(got, g.Name)
					}
				}
				for range g.Rules {
					got = append(got, g.Name)
				}
			}
			if got := strings.Join(got, " "); got != tc.want {
				t.Errorf("groups of the imported routes and rules = %q, want %q; report:\n%s", got, tc.want, report)
			}
			if !strings.Contains(report, tc.report) {
				t.Errorf("the import report lacks %q:\n%s", tc.report, report)
			}
			if !tc.standalone && strings.Contains(report, "lost: ") {
				t.Errorf("the import report lists a lost setting, want none:\n%s", report)
			}
		})
	}
}
