package keepalived

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/humanize"
)

// block returns a block with one line for each argument.
func block(head string, lines ...string) string {
	return head + " {\n" + strings.Join(lines, "\n") + "\n}\n"
}

// router returns an instance with one VIP, and further lines in its block.
func router(name, iface string, id int, vip string, lines ...string) string {
	own := []string{"interface " + iface, fmt.Sprint("virtual_router_id ", id), block("virtual_ipaddress", vip)}
	return block("vrrp_instance "+name, append(own, lines...)...)
}

// sameIDOnAllLinks returns an instance with use_vmac and id 51 for each of eth0 to eth6.
func sameIDOnAllLinks() (text string) {
	for i := range 7 {
		text += router(fmt.Sprint("V", i), fmt.Sprint("eth", i), 51, fmt.Sprintf("10.%d.0.200/24", i), "use_vmac")
	}
	return text
}

// linkNameCases lists the interfaces that keepalived creates, as NAME@PARENT.
// TestLinkNamesOfRealKeepalived confirms them.
var linkNameCases = map[string]struct{ text, want string }{
	"one ID for both families": {
		router("A", "eth0", 51, "10.0.0.200/24", "use_vmac") + router("B", "eth0", 51, "fe80::1/64", "use_vmac") +
			router("C", "eth0", 52, "fe80::2/64", "use_vmac") + router("D", "eth1", 51, "fe80::3/64", "use_vmac"),
		"vrrp.51@eth0 vrrp.52@eth0 vrrp1.51@eth1 vrrp6.51@eth0",
	},
	"one ID on many links": {
		sameIDOnAllLinks(),
		"vrrp.51@eth0 vrrp1.51@eth1 vrrp2.51@eth2 vrrp3.51@eth3 vrrp4.51@eth4 vrrp5.51@eth5 vrrp6.51@eth6",
	},
	"arguments": {
		router("A", "eth0", 51, "10.0.0.200/24", "use_vmac 02:00:00:00:00:01") +
			router("B", "eth0", 52, "10.0.0.201/24", "use_vmac 02:00:00:00:07 wan") +
			router("C", "eth0", 53, "10.0.0.202/24", "use_vmac much-too-long-a-name"),
		"vrrp.51@eth0 vrrp.53@eth0 wan@eth0",
	},
	"a later instance has the default name": {
		router("A", "eth0", 51, "10.0.0.200/24", "use_vmac") + router("B", "eth1", 52, "10.1.0.200/24", "use_vmac vrrp.51"),
		"vrrp.51@eth1 vrrp1.51@eth0",
	},
	"long prefix": {
		block("global_defs", "vmac_prefix abcdefghijklmn") + router("A", "eth0", 51, "10.0.0.200/24", "use_vmac"),
		"abcdefghijkl.51@eth0",
	},
	"use_vmac_addr": {
		block("global_defs", "vmac_prefix vm", "vmac_addr_prefix va") +
			router("A", "eth0", 51, "10.0.0.200/24\n10.1.0.200/24 dev eth1\n10.1.0.201/24 dev eth1\n10.2.0.200/24 dev eth2",
				"use_vmac", "use_vmac_addr", block("virtual_ipaddress_excluded", "2001:db8::200/64")) +
			router("B", "eth0", 52, "10.0.0.202/24", "use_vmac_addr"),
		"va.51@eth1 va1.51@eth2 va6.51@eth0 vm.51@eth0",
	},
	"use_vmac on a VIP": {
		block("global_defs", "vmac_prefix vm") + router("A", "eth0", 51, "10.0.0.200/24 use_vmac", "use_vmac") +
			router("B", "eth0", 52, "10.0.0.201/24 use_vmac\n10.1.0.200/24 dev eth1 use_vmac"),
		"vm.51@eth0 vm.52@eth0 vm1.52@eth1",
	},
	"ipvlan": {
		router("A", "eth0", 51, "10.0.0.200/24", "use_ipvlan 10.0.0.9") +
			router("B", "eth1", 52, "10.1.0.200/24", "use_ipvlan lan 10.1.0.9/24 bridge") +
			router("C", "eth2", 53, "fe80::1/64", "use_ipvlan bridge"),
		"lan@eth1 vrrp.51@eth0 vrrp.53@eth2",
	},
}

func TestLinkNames(t *testing.T) {
	for name, tc := range linkNameCases {
		fsys, sources := singleFile(tc.text)
		links := readAlone(fsys, sources[0], "").virtualLinks
		var got []string
		for _, link := range slices.Sorted(maps.Keys(links)) {
			got = append(got, link+"@"+links[link].parent)
		}
		if got := strings.Join(got, " "); got != tc.want {
			t.Errorf("%s: keepalived's interfaces = %s, want %s", name, got, tc.want)
		}
	}
}

// describeLinks lists the settings of g that can name an interface.
func describeLinks(g fsm.Group) string {
	text := g.Interface + humanize.Prefixed("; route ", humanize.Join(humanize.Strings(g.Routes))) +
		humanize.Prefixed("; rule ", humanize.Join(humanize.Strings(g.Rules)))
	for _, track := range g.TrackInterfaces {
		text += "; track " + track.Interface
	}
	return text
}

// TestVirtualLinksAreReplaced checks every place where a file can name one of keepalived's interfaces.
func TestVirtualLinksAreReplaced(t *testing.T) {
	wan := func(lines ...string) string {
		return router("W", "eth0", 51, "10.0.0.200/24", append(lines, "use_vmac wan")...)
	}
	lan := func(lines ...string) string { return router("L", "eth1", 52, "10.1.0.200/24", lines...) }
	routes := func(line string) string { return block("virtual_routes", line) }
	rules := func(line string) string { return block("virtual_rules", line) }
	const gone = "wan exists only while keepalived runs"
	// want describes the first group, and report is a part of the report.
	for name, tc := range map[string]struct{ text, want, report string }{
		"gateway in the VIP's subnet": {wan(routes("default via 10.0.0.9 dev wan")),
			"eth0; route 0.0.0.0/0 via 10.0.0.9", "add source: 10.0.0.200 if"},
		"needless onlink": {wan(routes("default via 10.0.0.9 dev wan onlink")),
			"eth0; route 0.0.0.0/0 via 10.0.0.9", "imported without an interface"},
		"gateway in another subnet": {wan(routes("default via 192.0.2.1 dev wan onlink")),
			"eth0; route 0.0.0.0/0 via 192.0.2.1 dev eth0 onlink", gone + "; imported with interface: eth0"},
		"no route to the VIP's subnet": {
			router("W", "eth0", 51, "10.0.0.200/24 noprefixroute", "use_vmac wan",
				routes("default via 10.0.0.9 dev wan onlink")),
			"eth0; route 0.0.0.0/0 via 10.0.0.9 dev eth0 onlink", gone},
		"direct route": {wan(routes("192.0.2.0/24 dev wan src 10.0.0.200")),
			"eth0; route 192.0.2.0/24 dev eth0 src 10.0.0.200", "imported with interface: eth0\n"},
		"link-local gateway": {
			router("S", "eth0", 51, "fe80::1/64", "use_vmac", routes("default via fe80::9 dev vrrp.51")),
			"eth0; route ::/0 via fe80::9 dev eth0", "vrrp.51 exists only"},
		"route of an earlier instance": {lan(routes("default via 10.0.0.9 dev wan")) + wan(),
			"eth1; route 0.0.0.0/0 via 10.0.0.9 dev eth0; track eth0", gone},
		"route through an ipvlan": {lan("use_ipvlan iv 10.1.0.5", routes("default via 10.1.0.9 dev iv")),
			"eth1; route 0.0.0.0/0 via 10.1.0.9 dev eth1", "iv exists only"},
		"several next hops": {wan(routes("default nexthop via 10.0.0.8 dev wan nexthop via 10.0.0.9 dev eth1")),
			"eth0", gone + ", so do not copy that name; its parent is eth0"},
		"iif": {wan(rules("iif wan table 5")), "eth0", "lost: iif wan table 5: " + gone},
		"iif of an ipvlan": {lan("use_ipvlan iv 10.1.0.5", rules("iif iv table 5")),
			"eth1; rule iif eth1 lookup 5", "matches all traffic"},
		"oif":                     {wan(rules("oif wan table 5")), "eth0", "do not copy that name"},
		"static route":            {block("static_routes", "192.0.2.0/24 dev wan") + wan(), "eth0", "do not copy that name"},
		"tracks itself":           {wan(block("track_interface", "wan")), "eth0", ""},
		"tracks another instance": {lan(block("track_interface", "wan weight -60")) + wan(), "eth1; track eth0", ""},
		"sync group tracks": {
			block("vrrp_sync_group G", block("group", "L"), block("track_interface", "wan")) + lan() + wan(),
			"eth1; track eth0", ""},
		"VIP of another instance": {router("L", "eth1", 52, "10.0.0.201/24 dev wan") + wan(),
			"eth0", "without the MAC address of instance W"},
		"interface of another instance": {router("L", "wan", 52, "10.0.0.201/24") + wan(),
			"wan", "keep this if you created wan yourself, or else replace it with eth0"},
		"name without use_vmac": {lan(routes("192.0.2.0/24 dev vrrp.52")),
			"eth1; route 192.0.2.0/24 dev vrrp.52; track vrrp.52", ""},
	} {
		t.Run(name, func(t *testing.T) {
			groups, report := importTexts(t, config.ElectRaft, tc.text)
			got := describeLinks(groups[0])
			if got != tc.want {
				t.Errorf("imported group = %s\nwant %s", got, tc.want)
			}
			if !strings.Contains(report, tc.report) {
				t.Errorf("the import report lacks %q:\n%s", tc.report, report)
			}
		})
	}
}

func TestReportNamesTheVMACInterface(t *testing.T) {
	for vip, want := range map[string]string{
		"10.0.0.200/24":          "(qv4-7-…)",
		"fe80::1/64":             "(qv6-7-…)",
		"10.1.0.200/24 dev eth1": "", // the group gets no virtual MAC address
	} {
		_, report := importTexts(t, config.ElectRaft, router("V", "eth0", 7, vip, "use_vmac wan"))
		if strings.Contains(report, "imported as vmac: true") != (want != "") || !strings.Contains(report, want) {
			t.Errorf("VIP %s: want a finding about vmac with %q (empty means none), but the report is:\n%s",
				vip, want, report)
		}
	}
}
