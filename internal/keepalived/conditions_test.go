package keepalived

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

const oneVIP = "virtual_ipaddress { 10.0.0.200/24 }"

// withScript returns a file whose instance tracks a vrrp_script with the given lines.
func withScript(lines ...string) string {
	definition := "vrrp_script app {\n" + strings.Join(lines, "\n") + "\n}\n"
	return definition + instanceOn("eth0", oneVIP, "track_script { app }")
}

// importOnHost imports text on a host with the given files, and returns the result and the report.
func importOnHost(t *testing.T, text string, files map[string]string) (fsm.Document, string) {
	t.Helper()
	fsys := fstest.MapFS{"n1.conf": {Data: []byte(text)}, "bin/sh": {}}
	for name, body := range files {
		fsys[name] = &fstest.MapFile{Data: []byte(body)}
	}
	opt := Options{Election: config.ElectRaft, Cluster: "prod", Peers: peers("10.9.9.1", "10.9.9.2", "10.9.9.3")}
	res := must.Get(Import(fsys, []Source{{Node: "n1", Path: "n1.conf"}}, opt))(t)
	if res.Report.IsLossy() {
		t.Errorf("Report.IsLossy() = true, want false so that --strict passes; findings: %v", res.Report.Findings)
	}
	return must.Get(config.Parse("imported.yaml", res.YAML))(t).Document, unwrapped(t, &res.Report)
}

func TestPreservedConditions(t *testing.T) {
	text := "vrrp_sync_group G {\ngroup { V }\nnotify /opt/notify\n}\n" + withScript("script /opt/check")
	doc, _ := importOnHost(t, text, nil)
	if !doc.Checks[0].Command.KeepChildren {
		t.Error("keep_children of the imported health check = false, want true")
	}
	hooks := doc.Groups[0].Hooks
	if hooks.Timeout != time.Hour || hooks.Rerun != fsm.RerunNever {
		t.Errorf("imported hooks have timeout %v and rerun %v, want 1h and never", hooks.Timeout, hooks.Rerun)
	}
	if want := []string{"/opt/notify", "GROUP", "G", "MASTER", "0"}; !slices.Equal(hooks.Active, want) {
		t.Errorf("active hook for the notify command of a sync group = %q, want %q", hooks.Active, want)
	}
}

// TestReportedConditions checks that each difference is reported where it matters, and only there.
func TestReportedConditions(t *testing.T) {
	type files = map[string]string
	check := withScript("script /opt/s")
	noScripts := instanceOn("eth0", oneVIP)
	hook := func(lines ...string) string { return instanceOn("eth0", append(lines, oneVIP)...) }
	secondInstance := func(line string) string {
		return "vrrp_instance W {\ninterface eth1\nvirtual_ipaddress { 10.1.0.200/24 }\n" + line + "\n}\n"
	}
	globals := func(line string) string { return "global_defs {\n" + line + "\n}\n" }
	shell := func(body string) files { return files{"opt/s": "#!/bin/sh\n" + body + "\n"} }
	ipv6 := func(entry string) string { return instanceOn("eth0", "virtual_ipaddress { "+entry+" }") }
	defaultUser := files{"etc/passwd": "root:x:0:0::/root:/bin/sh\nkeepalived_script:x:990:990::/:/bin/false\n"}
	noShebang := files{"opt/s": "pidof app\n"}
	dosLines := files{"opt/s": "#!/bin/sh\r\n"}
	type host struct {
		conf  string
		files files
	}
	for _, tt := range []struct {
		finding string
		on, not host
	}{
		{"hooks.timeout", host{conf: hook("notify_fault /opt/s")}, host{conf: check}},
		{"QUORATE_REASON", host{conf: hook("notify_backup /opt/s")}, host{conf: hook("notify_master /opt/s")}},
		{
			"the last argument",
			host{conf: hook("notify /opt/s", "track_interface { eth1 weight -5 }")},
			host{conf: hook("notify /opt/s")},
		},
		{"uses shell syntax", host{conf: hook(`notify "/opt/s >/run/log"`)}, host{conf: hook(`notify "/opt/s a"`)}},
		{"#! line", host{check, files{"opt/s": "\n#!/bin/sh\n"}}, host{check, shell("pidof app")}},
		{"keepalived builds differ", host{check, noShebang}, host{check, dosLines}},
		{"fails on every node", host{check, dosLines}, host{check, noShebang}},
		{"by stopping keepalived", host{check, files{"opt/s": "killall keepalived\n"}}, host{check, shell("pidof app")}},
		{
			"#! line",
			host{hook("notify_master /opt/s", "notify /opt/other"), files{"opt/s": "echo\n"}},
			host{noScripts, files{"opt/s": "echo\n"}},
		},
		{
			"2 different weights",
			host{conf: check + secondInstance("track_script { app weight -5 }")},
			host{conf: check + secondInstance("track_script { app }")},
		},
		{"working directory", host{conf: withScript("script ./s")}, host{conf: withScript("script s")}},
		{"background process", host{check, shell("app >/dev/null &")}, host{check, shell("a 2>&1 &&\nb")}},
		{"safe to repeat", host{check, shell("systemctl restart app")}, host{check, shell("systemctl is-active app")}},
		{"SIGKILL", host{check, shell("trap cleanup INT TERM")}, host{hook("notify /opt/s"), shell("trap a TERM")}},
		{"node that lacks it", host{check, defaultUser}, host{withScript("script /opt/s", "user root"), defaultUser}},
		{"the user master", host{hook("notify /opt/s master"), defaultUser}, host{conf: hook("notify /opt/s master")}},
		{
			"p /run/f 0660 app root",
			host{conf: globals("vrrp_notify_fifo /run/f\nscript_user app") + noScripts},
			host{conf: globals("vrrp_notify_fifo /run/f root\nscript_user app") + noScripts},
		},
		{
			"another user can modify",
			host{conf: globals("enable_script_security") + check},
			host{conf: globals("enable_script_security") + withScript(`script "pidof app"`)},
		},
		{
			"no longer inherit REGION;",
			host{check, files{"etc/default/keepalived": "# A=1\nDAEMON_ARGS=-D\nREGION=eu\n"}},
			host{noScripts, files{"etc/default/keepalived": "REGION=eu\n"}},
		},
		{"permanent: true", host{conf: ipv6("fd00::1/64")}, host{conf: ipv6("fd00::1/64 preferred_lft 0")}},
		{"permanent: true", host{conf: ipv6("fd00::1/128 preferred_lft forever")}, host{conf: ipv6("fd00::1/128")}},
	} {
		if _, report := importOnHost(t, tt.on.conf, tt.on.files); !strings.Contains(report, tt.finding) {
			t.Errorf("import of %q with files %q: the report lacks %q:\n%s",
				tt.on.conf, tt.on.files, tt.finding, report)
		}
		if _, report := importOnHost(t, tt.not.conf, tt.not.files); strings.Contains(report, tt.finding) {
			t.Errorf("import of %q with files %q: want no %q in the report:\n%s",
				tt.not.conf, tt.not.files, tt.finding, report)
		}
	}
}
