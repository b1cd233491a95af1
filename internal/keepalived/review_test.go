package keepalived

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
)

// importPair imports two nodes with priorities 150 and 100 whose instance tracks one script, and
// returns the report.
func importPair(t *testing.T, e config.Election, script, instance string) string {
	t.Helper()
	fsys := fstest.MapFS{"opt/stop.sh": {Data: []byte("#!/bin/sh\npidof nginx || systemctl stop keepalived\n")}}
	opt := Options{Election: e, Cluster: "prod"}
	var sources []Source
	for i, priority := range []int{150, 100} {
		name := fmt.Sprint("n", i+1)
		fsys[name] = &fstest.MapFile{
			Data: fmt.Appendf(nil, "vrrp_script app {\n%s\n}\nvrrp_instance web {\ninterface eth0\n"+
				"virtual_router_id 51\npriority %d\n%s\nvirtual_ipaddress {\n10.0.0.200/24\n}\ntrack_script {\napp\n}\n}\n",
				script, priority, instance),
		}
		sources = append(sources, Source{Node: name, Path: name})
	}
	for _, a := range []string{"10.0.0.1:7950", "10.0.0.2:7950", "10.0.0.3:7950"} {
		opt.Peers = append(opt.Peers, Peer{Address: netip.MustParseAddrPort(a)})
	}
	res := must.Get(Import(fsys, sources, opt))(t)
	if res.Report.IsLossy() {
		t.Errorf("Report.IsLossy() = true, want false so that --strict passes; findings: %v", res.Report.Findings)
	}
	return unwrapped(t, &res.Report)
}

func TestReview(t *testing.T) {
	const plain = "script /opt/check"
	for _, tt := range []struct {
		election         config.Election
		script, instance string
		want, wantNot    string
	}{
		{script: "script /root/check.sh", wantNot: "/root"},
		{
			script:   plain,
			instance: "notify_master /opt/stop.sh",
			want:     "n1:8: needs a decision: notify_master /opt/stop.sh: /opt/stop.sh (line 2) controls",
		},
		{
			script: "script /opt/stop.sh",
			want:   "n1:1: needs a decision: vrrp_script app: /opt/stop.sh (line 2) fails over by stopping keepalived",
		},
		{script: `script "killall -0 keepalived"`, want: "fails on every node once keepalived is stopped"},
		{script: `script "exit 0"`, want: "can never move a group"},
		{script: plain, wantNot: "vrrp_script"},

		{
			script: plain + "\nweight -20",
			want:   "trap: vrrp_instance web: the weights can never move this group off its preferred node",
		},
		{script: plain + "\nweight -60", wantNot: "weights can never"},
		{script: plain + "\nweight -49", want: "weights move nothing", wantNot: "not the lowest"},
		{script: plain + "\nweight -50", want: "step 3 of docs/migrate-gradual.md is not the lowest"},
		{script: plain, instance: "priority 20", want: "use 19 or less there", wantNot: "weights"},
		{script: plain, instance: "priority 1", want: "take the VIPs; use the short cut-over"},
		{script: plain + "\nweight 104", want: "may not outrank it in step 4"},
		{election: config.ElectVRRP, script: plain + "\nweight -60", wantNot: "migration"},
		{script: plain + "\nweight -60", instance: "nopreempt", want: "do not move a VIP under nopreempt"},
		{election: config.ElectVRRP, script: plain + "\nweight 2", want: "the next node has at most 102"},
		{election: config.ElectVRRP, script: plain + "\nweight -60", instance: "nopreempt", want: "without preempt"},
	} {
		report := importPair(t, max(tt.election, config.ElectRaft), tt.script, tt.instance)
		if !strings.Contains(report, tt.want) || tt.wantNot != "" && strings.Contains(report, tt.wantNot) {
			t.Errorf("import of script %q with instance settings %q: want a report with %q and without %q, got:\n%s",
				tt.script, tt.instance, tt.want, tt.wantNot, report)
		}
	}
}

// Each standalone router has its own file, which needs no selection by node.
func TestStandaloneRouterKeepsOwnScripts(t *testing.T) {
	sources := []Source{{Node: "n1", Path: "own-scripts.n1.conf"}, {Node: "n2", Path: "own-scripts.n2.conf"}}
	res := must.Get(Import(samples.Read(t, "testdata"), sources, Options{Election: config.ElectVRRP, Node: "n2"}))(t)
	for text, want := range map[string]bool{
		"10.0.0.2:80": true, "weight: 15": true, "mysqld": true, "--peer, 10.0.0.1": true,
		"QUORATE_NODE": false, "weight: 20": false, "postgres": false, "disk-ok": false,
	} {
		if got := strings.Contains(string(res.YAML), text); got != want {
			t.Errorf("the file of n2 contains %q = %t, want %t:\n%s", text, got, want, res.YAML)
		}
	}
}

func TestSyncGroupSharesFaults(t *testing.T) {
	for members, wantTracked := range map[int]int{2: 1, maxSharedFaults: maxSharedFaults - 1, maxSharedFaults + 1: 0} {
		conf, names, tracking := "vrrp_script app {\nscript /opt/check\n}\n", "", "track_script {\napp\n}\n"
		for i := range members {
			conf += fmt.Sprintf("vrrp_instance v%d {\ninterface vlan%[1]d\nvirtual_router_id 51\n"+
				"virtual_ipaddress {\n10.1.%[1]d.200/24\n}\n%s}\n", i, tracking)
			names += fmt.Sprintf("v%d\n", i)
			tracking = ""
		}
		fsys := fstest.MapFS{"n1": {Data: []byte(conf + "vrrp_sync_group all {\ngroup {\n" + names + "}\n}\n")}}
		peers := []Peer{{Node: "n1", Address: netip.MustParseAddrPort("10.0.0.1:7950")}}
		opt := Options{Election: config.ElectRaft, Cluster: "prod", Peers: peers}
		res := must.Get(Import(fsys, []Source{{Node: "n1", Path: "n1"}}, opt))(t)
		for _, g := range must.Get(config.Parse("n1.yaml", res.YAML))(t).Document.Groups {
			if len(g.Checks) != 1 || len(g.TrackInterfaces) != wantTracked {
				t.Errorf("with %d members, %s has the health checks %v and %d tracked interfaces, want app and %d",
					members, g.Name, g.Checks, len(g.TrackInterfaces), wantTracked)
			}
		}
		reported := slices.ContainsFunc(res.Report.Findings, func(f Finding) bool {
			return strings.Contains(f.Text, "instead of the fault hook")
		})
		if want := wantTracked == 0; reported != want {
			t.Errorf("with %d members, the report names the untracked interfaces = %t, want %t", members, reported, want)
		}
	}
}
