package keepalived

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// importTexts imports one file per node, and returns the resulting groups and the report.
func importTexts(t *testing.T, election config.Election, texts ...string) ([]fsm.Group, string) {
	t.Helper()
	cfg, report := importConfig(t, election, texts...)
	return cfg.Document.Groups, report
}

// importConfig is like importTexts, but returns the whole configuration.
func importConfig(t *testing.T, election config.Election, texts ...string) (*config.Config, string) {
	t.Helper()
	return importWithLinks(t, nil, election, texts...)
}

// importWithLinks is like importConfig on a host with the given interfaces.
func importWithLinks(t *testing.T, host []config.Link, election config.Election,
	texts ...string,
) (*config.Config, string) {
	t.Helper()
	fsys := fstest.MapFS{}
	var sources []Source
	for i, text := range texts {
		node := fmt.Sprint("n", i+1)
		fsys[node+".conf"] = &fstest.MapFile{Data: []byte(text)}
		sources = append(sources, Source{Node: node, Path: node + ".conf"})
	}
	opt := Options{Election: election, Cluster: "prod", Peers: peers("10.9.9.1", "10.9.9.2", "10.9.9.3")}
	opt.Links = host
	res := must.Get(Import(fsys, sources, opt))(t)
	return must.Get(config.Parse("imported.yaml", res.YAML))(t), unwrapped(t, &res.Report)
}

// instanceOn returns an instance with id 51 on an interface, with further lines in its block.
func instanceOn(iface string, lines ...string) string {
	return "vrrp_instance V {\ninterface " + iface + "\nvirtual_router_id 51\n" + strings.Join(lines, "\n") + "\n}\n"
}

// TestInterfaceAndMACOfVIPs checks that each VIP ends up on the same interface, with the same MAC
// address, as under keepalived.
func TestInterfaceAndMACOfVIPs(t *testing.T) {
	const (
		own      = "virtual_ipaddress { 10.0.0.200/24 }"
		other    = "virtual_ipaddress { 10.1.0.200/24 dev eth1 }"
		excluded = "virtual_ipaddress_excluded { 10.1.0.200/24 dev eth1 }"
		split    = "V: 10.0.0.200 eth0 vmac; V-excluded: 10.1.0.200 eth1"
	)
	for name, tc := range map[string]struct {
		files        []string
		election     config.Election
		want, report string
	}{
		"other interface":               {files: []string{instanceOn("eth0", "use_vmac", own, other)}, want: split},
		"excluded on another interface": {files: []string{instanceOn("eth0", "use_vmac", own, excluded)}, want: split},
		"only excluded addresses": {want: split,
			files: []string{instanceOn("eth0", "use_vmac", "virtual_ipaddress_excluded { 10.0.0.200/24 }", excluded)}},
		"excluded on the own interface": {
			want: "V: 10.0.0.200 eth0 vmac; V: 10.0.0.201 eth0 vmac",
			files: []string{instanceOn("eth0", "use_vmac", own,
				"virtual_ipaddress_excluded { 10.0.0.201/24 dev eth0 }")},
		},
		"without use_vmac": {
			files: []string{instanceOn("eth0", own, other)},
			want:  "V: 10.0.0.200 eth0; V: 10.1.0.200 eth1",
		},
		"only the other interface": {files: []string{instanceOn("eth0", "use_vmac", other)}, want: "V: 10.1.0.200 eth1",
			report: "n1.conf:4: lost: use_vmac: the VIPs are on eth1"},
		"plain VRRP": {files: []string{instanceOn("eth0", "use_vmac", own, other)}, election: config.ElectVRRP,
			want:   "V: 10.0.0.200 eth0 vmac",
			report: "n1.conf:6: lost: 10.1.0.200/24 dev eth1: vmac: true would put the virtual MAC address on eth1"},
		"named macvlan": {want: "V: 10.0.0.200 eth0 vmac",
			files: []string{instanceOn("eth0", "virtual_ipaddress { 10.0.0.200/24 dev web0 }", "use_vmac web0")}},
		"default macvlan": {want: "V: 10.0.0.200 eth0 vmac",
			files: []string{instanceOn("eth0", "use_vmac", "virtual_ipaddress { 10.0.0.200/24 dev vrrp.51 }")}},
		"interface name differs between nodes": {
			want: "V: 10.0.0.200 eth0; V-excluded: 2001:db8::1 eth0; V-excluded: 10.1.0.200 any",
			files: []string{
				instanceOn("eth0", own, "virtual_ipaddress_excluded { 2001:db8::1/64\n10.1.0.200/24 dev eth1 }"),
				instanceOn("eth0", own, "virtual_ipaddress_excluded { 2001:db8::1/64\n10.1.0.200/24 dev ens4 }"),
			},
		},
		"group moves away from an unnamed interface": {want: "V: 10.1.0.200 eth1; V-excluded: 10.0.0.200 any",
			files: []string{
				instanceOn("eth0", other, "virtual_ipaddress_excluded { 10.0.0.200/24 }"),
				instanceOn("ens3", other, "virtual_ipaddress_excluded { 10.0.0.200/24 }"),
			}},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.election != config.ElectVRRP {
				tc.election = config.ElectRaft
			}
			groups, report := importTexts(t, tc.election, tc.files...)
			var got []string
			for _, g := range groups {
				for _, a := range g.Addrs() {
					iface := g.InterfaceOf(a)
					if iface == "" {
						iface = "any"
					}
					if g.VMAC {
						iface += " vmac"
					}
					got = append(got, fmt.Sprintf("%s: %s %s", g.Name, a, iface))
				}
			}
			if got := strings.Join(got, "; "); got != tc.want {
				t.Errorf("imported VIPs (group: address interface) = %s\nwant %s", got, tc.want)
			}
			if !strings.Contains(report, tc.report) {
				t.Errorf("the import report lacks %q:\n%s", tc.report, report)
			}
		})
	}
}

func TestPeerTTL(t *testing.T) {
	for _, tc := range []struct {
		options  string
		min, max uint8
		trap     string // the subject of the expected finding
	}{
		{"min_ttl 254 max_ttl 254", 254, 254, ""},
		{"min_ttl 0", 1, 255, ""},
		{"min_ttl 300", 1, 255, "min_ttl 300"},
		{"min_ttl 7 min_ttl x", 7, 255, "min_ttl x"},
		{"max_ttl -1 min_ttl 7", 7, 255, "max_ttl -1"},
		{"max_ttl", 1, 255, "max_ttl"},
		{"max_ttl 0", 1, 1, "max_ttl 0"},
		{"minttl 255", 1, 255, "255, minttl"},
	} {
		t.Run(tc.options, func(t *testing.T) {
			text := instanceOn("eth0", "unicast_peer { 10.0.0.2 "+tc.options+" }",
				"virtual_ipaddress { 10.0.0.200/24 }")
			groups, report := importTexts(t, config.ElectRaft, text)
			if p := groups[0].VRRP.Unicast[0]; p.MinTTL != tc.min || p.MaxTTL != tc.max {
				t.Errorf("imported TTL range of the unicast peer = %d to %d, want %d to %d",
					p.MinTTL, p.MaxTTL, tc.min, tc.max)
			}
			if reported := strings.Contains(report, "n1.conf:4: trap: "+tc.trap); reported != (tc.trap != "") {
				t.Errorf("want a trap about %q on line 4 (empty means none), but the import report is:\n%s",
					tc.trap, report)
			}
		})
	}
}

func TestMinGARPKeepsConfiguredRepeat(t *testing.T) {
	for globals, want := range map[string]int{
		"vrrp_min_garp":                                 1,
		"vrrp_min_garp false":                           5,
		"vrrp_garp_master_repeat 3\nvrrp_min_garp":      3,
		"vrrp_garp_master_repeat 5\nvrrp_min_garp true": 5,
		"vrrp_min_garp\nvrrp_garp_master_repeat 5":      5,
	} {
		groups, report := importTexts(t, config.ElectRaft, "global_defs {\n"+globals+"\n}\n"+oneInstance)
		if got := groups[0].Announce.Repeat; got != want {
			t.Errorf("importing global_defs %q: Announce.Repeat = %d, want %d", globals, got, want)
		}
		differs := strings.HasPrefix(globals, "vrrp_garp_master_repeat 5")
		if strings.Contains(report, "lowers it to 1") != differs {
			t.Errorf("importing global_defs %q: want the \"lowers it to 1\" trap = %t, but the report is:\n%s",
				globals, differs, report)
		}
	}
}

// TestSyncMemberWithoutID checks that a sync group member without a VRRP ID can still be found
// after it was colocated with another group.
func TestSyncMemberWithoutID(t *testing.T) {
	text := "vrrp_sync_group G { group { V W } }\n" + oneInstance +
		"vrrp_instance W { interface eth1\nvirtual_ipaddress { 10.1.0.200/24 } }\n"
	second := text + "vrrp_sync_group H { group { W X } }\n" +
		"vrrp_instance X { interface eth2\nvirtual_ipaddress { 10.2.0.200/24 } }\n"
	groups, _ := importTexts(t, config.ElectRaft, text, second)
	if got := fmt.Sprint(groups[1].Together, groups[2].Together); got != "[V] [W]" {
		t.Errorf("Together of the imported groups W and X = %s, want [V] [W]", got)
	}
}

// A syncWeightCase has a failing tracker with the weight -20 in a sync group, in its member A, or in both.
type syncWeightCase struct {
	inGroup, inMember string
	isIgnored         bool // by keepalived; TestSyncWeightsOfRealKeepalived confirms it
}

func (c syncWeightCase) text() string {
	return block("global_defs", "script_user root") +
		block("vrrp_script s", "script /bin/false", "weight -20") +
		block("vrrp_track_process p", "process absent", "weight -20") +
		block("vrrp_sync_group G", block("group", "A", "B"), c.inGroup) +
		router("A", "eth0", 51, "10.0.0.200/24", c.inMember) + router("B", "eth1", 52, "10.1.0.200/24")
}

var syncWeightCases = map[string]syncWeightCase{
	"script of the member":       {inMember: block("track_script", "s"), isIgnored: true},
	"script of the group":        {inGroup: block("track_script", "s")},
	"script of both":             {inGroup: block("track_script", "s"), inMember: block("track_script", "s")},
	"sync_group_tracking_weight": {inGroup: "sync_group_tracking_weight", inMember: block("track_script", "s")},
	"interface of the member":    {inMember: block("track_interface", "down0 weight -20")},
	"interface of the group":     {inGroup: block("track_interface", "down0 weight -20")},
	"process of the member":      {inMember: block("track_process", "p")},
}

func TestReportOnSyncWeights(t *testing.T) {
	for name, tc := range syncWeightCases {
		_, report := importTexts(t, config.ElectRaft, tc.text())
		if reported := strings.Contains(report, "keepalived ignores the weighted"); reported != tc.isIgnored {
			t.Errorf("%s: want a trap about an ignored weight = %t, but the report is:\n%s", name, tc.isIgnored, report)
		}
	}
}

func TestReportOnEqualPriorities(t *testing.T) {
	const backup = "priority 255\nstate BACKUP"
	for name, tc := range map[string]struct{ n1, n2, want string }{
		"equal":            {"priority 100", "priority 100", "the current owner keeps the VIP, as under keepalived"},
		"address owners":   {"priority 255", "priority 255", "keepalived moves the VIP to the node with the higher IP"},
		"both MASTER":      {"state MASTER", "state MASTER", "keepalived moves the VIP to the node with the higher IP"},
		"both BACKUP":      {backup, backup, "the current owner keeps the VIP, as under keepalived"},
		"n1 is BACKUP":     {backup, "state MASTER", "keepalived moves the VIP to n2 if that node has the higher IP"},
		"n2 is BACKUP":     {"priority 255", backup, "keepalived moves the VIP to n1 if that node has the higher IP"},
		"different":        {"priority 150", "priority 100", ""},
		"a weight decides": {block("track_interface", "eth1 weight 20"), block("track_interface", "eth1 weight 10"), ""},
	} {
		_, report := importTexts(t, config.ElectRaft,
			router("V", "eth0", 51, "10.0.0.200/24", tc.n1), router("V", "eth0", 51, "10.0.0.200/24", tc.n2))
		if strings.Contains(report, "on both n1 and n2") != (tc.want != "") || !strings.Contains(report, tc.want) {
			t.Errorf("%s: want a trap about equal priorities with %q (empty means none), but the report is:\n%s",
				name, tc.want, report)
		}
	}
}
