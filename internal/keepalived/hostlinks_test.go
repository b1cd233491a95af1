package keepalived

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
)

const mac51 = "00:00:5e:00:01:33"

func macvlan(name, parent, mac string) config.Link {
	return config.Link{Name: name, MacvlanParent: parent, MAC: mac}
}

func TestLinksAreIdentifiedOnHost(t *testing.T) {
	base := []config.Link{{Name: "eth0", AltNames: []string{"enp1s0"}}, macvlan("mv0", "eth0", "02:00:00:00:00:09")}
	for name, tc := range map[string]struct {
		iface, line string
		link        config.Link
		want        bool
	}{
		"default":               {"eth0", "use_vmac", macvlan("vrrp.51", "eth0", mac51), true},
		"renamed":               {"eth0", "use_vmac mv0", macvlan("vrrp.51", "eth0", mac51), true},
		"alternative name":      {"enp1s0", "use_vmac", macvlan("vrrp.51", "eth0", mac51), true},
		"on a macvlan":          {"mv0", "use_vmac", macvlan("vrrp.51", "eth0", mac51), true},
		"configured MAC":        {"eth0", "use_vmac 2:0:0:0:0:A", macvlan("vrrp.51", "eth0", "02:00:00:00:00:0a"), true},
		"five bytes of the MAC": {"eth0", "use_vmac 02:00:00:00:07 wan", macvlan("wan", "eth0", "02:00:00:00:07:33"), true},
		"IPv6": {"eth0", "use_vmac_addr\nvirtual_ipaddress_excluded { fe80::1/64 }",
			macvlan("vrrp.51", "eth0", "00:00:5e:00:02:33"), true},
		"other MAC":            {"eth0", "use_vmac", macvlan("vrrp.51", "eth0", "02:00:00:00:00:01"), false},
		"other parent":         {"eth0", "use_vmac", macvlan("vrrp.51", "eth1", mac51), false},
		"not a macvlan":        {"eth0", "use_vmac eth1", config.Link{Name: "eth1", MAC: mac51}, false},
		"ipvlan":               {"eth0", "use_ipvlan iv", config.Link{Name: "iv", IPVLANParent: "eth0"}, true},
		"ipvlan, other parent": {"eth0", "use_ipvlan iv", config.Link{Name: "iv", IPVLANParent: "eth1"}, false},
		"ipvlan, other name":   {"eth0", "use_ipvlan iv", config.Link{Name: "own", IPVLANParent: "eth0"}, false},
	} {
		fsys, sources := singleFile(router("V", tc.iface, 51, "10.0.0.200/24", tc.line))
		got := false
		for _, l := range readAlone(fsys, sources[0], "", append(base, tc.link)...).virtualLinks {
			got = got || l.nameOnHost == tc.link.Name
		}
		if got != tc.want {
			t.Errorf("%s: %s counts as keepalived's = %t, want %t", name, tc.link.Name, got, tc.want)
		}
	}
}

// TestInstanceStaysOnItsLAN checks that an instance leaves an interface only if the host shows that
// keepalived created the interface.
func TestInstanceStaysOnItsLAN(t *testing.T) {
	text := router("L", "eth1", 52, "10.1.0.200/24", block("virtual_routes", "default via 10.1.0.9 dev eth1")) +
		router("W", "eth0", 51, "10.0.0.200/24", "use_vmac eth1")
	const (
		unchanged = "eth1; route 0.0.0.0/0 via 10.1.0.9 dev eth1"
		doubt     = "keep this if you created eth1 yourself"
	)
	for name, tc := range map[string]struct {
		link         config.Link
		want, report string
	}{
		"absent":             {config.Link{Name: "eth2"}, unchanged, doubt},
		"physical interface": {config.Link{Name: "eth1"}, unchanged, ""},
		"the user's macvlan": {macvlan("eth1", "eth0", "02:00:00:00:00:01"), unchanged, ""},
		"other parent":       {macvlan("eth1", "eth2", mac51), unchanged, doubt},
		"keepalived's": {macvlan("eth1", "eth0", mac51), "eth0; route 0.0.0.0/0 via 10.1.0.9 dev eth0",
			"eth1 exists only while keepalived runs; imported as eth0"},
	} {
		cfg, report := importWithLinks(t, []config.Link{{Name: "eth0"}, tc.link}, config.ElectRaft, text)
		if got := describeLinks(cfg.Document.Groups[0]); got != tc.want {
			t.Errorf("%s: imported group = %s, want %s", name, got, tc.want)
		}
		if strings.Contains(report, "interface eth1:") != (tc.report != "") || !strings.Contains(report, tc.report) {
			t.Errorf("%s: want a finding about eth1 with %q (empty means none), but the report is:\n%s",
				name, tc.report, report)
		}
	}
}

// TestRouteNamesParentWithSubnet checks that a route names the parent wherever that is known to work.
// Without an interface, the next hop is ambiguous next to the macvlan of an instance that stays in keepalived.
func TestRouteNamesParentWithSubnet(t *testing.T) {
	const route = "eth0; route 0.0.0.0/0 via 10.0.0.9"
	for name, tc := range map[string]struct {
		address, line string // on eth0, and in the instance
		wantParent    bool
	}{
		"host has the subnet":     {"10.0.0.1/24", "", true},
		"host has another subnet": {"10.7.0.1/24", "", false},
		"host has only a VIP":     {"10.0.0.201/24", "", false},
		"source in the subnet":    {"10.7.0.1/24", "mcast_src_ip 10.0.0.1", true},
		"peer in the subnet":      {"10.7.0.1/24", block("unicast_peer", "10.0.0.2"), true},
		"peer in another subnet":  {"10.7.0.1/24", block("unicast_peer", "10.7.0.2"), false},
	} {
		host := []config.Link{{Name: "eth0", Addresses: []config.LinkAddress{{Prefix: netip.MustParsePrefix(tc.address)}}}}
		text := router("A", "eth0", 51, "10.0.0.200/24", "use_vmac wan", tc.line,
			block("virtual_routes", "default via 10.0.0.9 dev wan")) + router("B", "eth0", 52, "10.0.0.201/24")
		want, wantReport := route, "if eth0 has its own address in 10.0.0.0/24, add interface: eth0"
		if tc.wantParent {
			want, wantReport = route+" dev eth0", "imported with interface: eth0"
		}
		cfg, report := importWithLinks(t, host, config.ElectRaft, text)
		if got := describeLinks(cfg.Document.Groups[0]); got != want {
			t.Errorf("%s: imported group = %s, want %s", name, got, want)
		}
		if !strings.Contains(report, wantReport) {
			t.Errorf("%s: the import report lacks %q:\n%s", name, wantReport, report)
		}
	}
}
