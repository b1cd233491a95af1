package keepalived

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
)

const (
	threeInstances = "vrrp_instance a { interface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 10.0.0.200/24 } }\n" +
		"vrrp_instance b { interface eth1\nvirtual_router_id 52\nvirtual_ipaddress { 10.1.0.200/24 } }\n" +
		"vrrp_instance c { interface eth2\nvirtual_router_id 53\nvirtual_ipaddress { fd00::1a/128 } }\n"
	serverOnA = "virtual_server 10.0.0.200 80 {\nreal_server 10.1.0.200 80 { }\n}\n"
)

func TestLoadBalancerCheck(t *testing.T) {
	group := func(entries string) string {
		return "virtual_server group G { }\nvirtual_server_group G {\n" + entries + "\n}\n"
	}
	for servers, want := range map[string]string{
		"":                                    "",
		serverOnA:                             "a",
		"virtual_server fd00:0::1a 80 { }":    "c",
		"virtual_server 10.0.0.201 80 { }":    "",
		"virtual_server fwmark 1 { }":         "a b c",
		"virtual_server { }":                  "",
		group("10.1.0.200 80\n10.0.0.200"):    "a b",
		group("fwmark 1"):                     "a b c",
		group("10.0.0.190-200 80"):            "a",
		group("10.0.0.190-199 80"):            "",
		group("10.0.0.201-10.1.0.200 80"):     "b",
		group("10.0.0.192/28 80"):             "a",
		group("10.0.0.0/16\n10.0.0.5-9"):      "a",
		group("fd00::10-1f 80"):               "c",
		group("fd00::10-19 80"):               "",
		group("10.0.0.1-fd00::ff\n-\nx/"):     "",
		"virtual_server_group G { fwmark 1 }": "",
	} {
		cfg, _ := importConfig(t, config.ElectRaft, threeInstances+servers)
		var got []string
		for _, g := range cfg.Document.Groups {
			if slices.Contains(g.Checks, "keepalived") {
				got = append(got, g.Name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("import of %q: the groups with the health check keepalived are %q, want %q", servers, got, want)
		}
	}
}

func TestLoadBalancerCheckName(t *testing.T) {
	text := "vrrp_script keepalived { script /opt/check }\n" + instanceOn("eth0", oneVIP, "track_script { keepalived }")
	cfg, report := importConfig(t, config.ElectRaft, text+serverOnA)
	if got := fmt.Sprint(cfg.Document.Groups[0].Checks); got != "[keepalived keepalived-2]" {
		t.Errorf("health checks of the group = %s, want [keepalived keepalived-2]", got)
	}
	if want := "health check keepalived-2: added to V"; !strings.Contains(report, want) {
		t.Errorf("the report lacks %q:\n%s", want, report)
	}
}

func TestLoadBalancerReport(t *testing.T) {
	sync := func(args string) []string {
		return []string{"global_defs {\nlvs_sync_daemon " + args + "\n}\n" + threeInstances + serverOnA}
	}
	script := func(command string) string { return withScript(`script "` + command + `"`) }
	const stops = "pidof app || systemctl stop keepalived"
	for _, tt := range []struct {
		files         []string
		want, wantNot string
	}{
		{files: sync("eth0 b"), want: "`lvs_sync_daemon eth0 id 52`"},
		{files: sync("eth0 inst a port 8848"), want: "`lvs_sync_daemon eth0 id 51 port 8848`"},
		{files: sync("eth0 a id 7"), want: "`lvs_sync_daemon eth0 id 7`"},
		{files: sync("eth0 id 51"), want: "docs/migrate-lvs.md", wantNot: "sync daemon"},
		{files: []string{"global_defs { lvs_flush }\n" + oneInstance}, want: "LVS", wantNot: "migrate-lvs"},
		{files: sync(""), wantNot: "sync daemon"},
		{
			files: []string{instanceOn("eth0", oneVIP, "lvs_sync_daemon_interface eth1") + serverOnA},
			want:  "`lvs_sync_daemon eth1 id 51`",
		},
		{files: []string{oneInstance + serverOnA, oneInstance}, want: "keepalived -C does not run on n2"},
		{files: []string{oneInstance + serverOnA, oneInstance + serverOnA}, wantNot: "does not run on"},

		{files: []string{script(stops)}, want: "fails over by stopping keepalived"},
		{files: []string{script(stops) + serverOnA}, wantNot: "vrrp_script"},
		{files: []string{script(stops) + "virtual_server 10.0.0.9 80 { }"}, want: "fails over by stopping keepalived"},
		{files: []string{script("killall -0 keepalived") + serverOnA}, wantNot: "tests keepalived"},
		{files: []string{script("ps -C keepalived") + serverOnA}, wantNot: "tests keepalived"},
		{
			files:   []string{instanceOn("eth0", oneVIP, `notify_master "systemctl reload keepalived"`) + serverOnA},
			wantNot: "tests keepalived",
		},
	} {
		_, report := importTexts(t, config.ElectRaft, tt.files...)
		if !strings.Contains(report, tt.want) || tt.wantNot != "" && strings.Contains(report, tt.wantNot) {
			t.Errorf("import of %q: want a report with %q and without %q, got:\n%s",
				tt.files, tt.want, tt.wantNot, report)
		}
	}
}

// The virtual servers of another router's file do not run on this router.
func TestLoadBalancerOfOtherRouter(t *testing.T) {
	groups, _ := importTexts(t, config.ElectVRRP, oneInstance, oneInstance+serverOnA)
	if got := groups[0].Checks; len(got) > 0 {
		t.Errorf("health checks in the file of n1 = %q, want none", got)
	}
}

func TestBalancesLoad(t *testing.T) {
	root := fstest.MapFS{}
	check := func(situation string, want bool) {
		t.Helper()
		if got := BalancesLoad(root); got != want {
			t.Errorf("BalancesLoad(host with %s) = %t, want %t", situation, got, want)
		}
	}
	check("no keepalived", false)
	root["etc/keepalived/keepalived.conf"] = &fstest.MapFile{Data: []byte(oneInstance + "include lvs/*\n")}
	check("only an instance", false)
	root["etc/keepalived/lvs/web"] = &fstest.MapFile{Data: []byte(serverOnA)}
	check("a virtual server", true)
	root["run/systemd/system/other.service"] = &fstest.MapFile{} // the host runs systemd
	root["etc/systemd/system/keepalived.service"] = &fstest.MapFile{
		Data: []byte("[Service]\nExecStart=/usr/sbin/keepalived -f /opt/other.conf\n"),
	}
	check("a unit that names another file", false)
	root["opt/other.conf"] = &fstest.MapFile{Data: []byte(serverOnA)}
	check("a virtual server in that file", true)
}
