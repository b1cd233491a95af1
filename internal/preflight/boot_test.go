package preflight

import (
	"io/fs"
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/unitfile"
)

func TestExamineBoot(t *testing.T) {
	doc := fsm.Document{Groups: []fsm.Group{{Name: "web", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")}}}}
	for name, tt := range map[string]struct {
		enabled, args string
		want          string // in the only finding; empty if there is none
	}{
		"only the daemon":                {"quorate", "", ""},
		"nothing":                        {"", "", "systemctl enable --now quorate`"},
		"keepalived too":                 {"quorate keepalived", "", "compete for 10.0.0.200"},
		"keepalived's load balancer":     {"quorate keepalived", "-D -C", ""},
		"the same with combined flags":   {"quorate keepalived", "-DC", ""},
		"the same with the long flag":    {"quorate keepalived", "--check", ""},
		"keepalived with other VIPs":     {"quorate keepalived", "-f /etc/other.conf", ""},
		"keepalived with a similar flag": {"quorate keepalived", "--checkers_pid=/run/C", "compete"},
	} {
		text := func(s string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(s)} }
		instance := func(vip string) *fstest.MapFile {
			return text("vrrp_instance web {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress {\n" + vip + "\n}\n}\n")
		}
		root := fstest.MapFS{
			"run/systemd/system":                    {Mode: fs.ModeDir},
			"lib/systemd/system/quorate.service":    text("ExecStart=/usr/bin/quorate run"),
			"lib/systemd/system/keepalived.service": text("EnvironmentFile=-/etc/default/k\nExecStart=/sbin/keepalived $ARGS"),
			"etc/default/k":                         text(`ARGS="` + tt.args + `"`),
			"etc/keepalived/keepalived.conf":        instance("10.0.0.200/24"),
			"etc/other.conf":                        instance("10.0.0.201/24"),
		}
		for unit := range strings.FieldsSeq(tt.enabled) {
			root["etc/systemd/system/multi-user.target.wants/"+unit+".service"] = text("")
		}
		switch got := examineBoot(root, unitfile.Daemon, doc); {
		case tt.want == "" && len(got) > 0:
			t.Errorf("with %s enabled, examineBoot() = %+v, want no finding", name, got)
		case tt.want != "" && (len(got) != 1 || got[0].Severity != finding.Warning || !strings.Contains(got[0].Message, tt.want)):
			t.Errorf("with %s enabled, examineBoot() = %+v, want one warning with %q", name, got, tt.want)
		}
	}
}
