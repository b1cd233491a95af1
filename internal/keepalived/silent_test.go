package keepalived

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// These tests cover differences from keepalived that the import must prevent or report.

// unwrapped returns the report with one line per note.
func unwrapped(t *testing.T, r *Report) string {
	t.Helper()
	var b strings.Builder
	must.Get(r.WriteTo(&b))(t)
	return strings.ReplaceAll(b.String(), "\n"+reportIndent, " ")
}

func TestAbsoluteInclude(t *testing.T) {
	const live, shared = "etc/keepalived", "needs a decision: include"
	type files = map[string]int // the priority in each included file
	for _, tt := range []struct {
		dir1, pattern string
		files         files
		want          string
		isReported    bool
	}{
		{"n1", "/etc/keepalived/d/*", files{"n1/d/a": 150, "n2/d/a": 90, live + "/d/a": 7}, "n1: 150, n2: 90", false},
		{live, "/etc/keepalived/d/*", files{live + "/d/a": 150, "n2/d/a": 90}, "n1: 150, n2: 90", false},
		{live, "/opt/d/*", files{"opt/d/a": 150, live + "/d/a": 7, "n2/d/a": 90}, "n1: 150, n2: 90", false},
		{"n1", "/etc/keepalived/*.cfg", files{"n1/a.cfg": 150, "n2/a.cfg": 90}, "n1: 150, n2: 90", false},
		{"n1", "/etc/keepalived/d/*", files{"n1/d/a": 150, "n2/d/sub/a": 9, live + "/d/a": 7}, "n1: 150, n2: 0", false},
		{live, "/etc/keepalived/d/*", files{live + "/d/a": 150}, "n1: 150, n2: 150", true},
		{"n1", "/etc/keepalived/d/*", files{"n1/d/a": 150, live + "/d/a": 7}, "n1: 150, n2: 7", true},
		{"n1", "../d/*", files{"d/a": 150}, "n1: 150, n2: 150", true},
	} {
		fsys := fstest.MapFS{}
		sources := []Source{{Node: "n1", Path: tt.dir1 + "/keepalived.conf"}, {Node: "n2", Path: "n2/keepalived.conf"}}
		for _, s := range sources {
			fsys[s.Path] = &fstest.MapFile{Data: []byte("include " + tt.pattern)}
		}
		for name, priority := range tt.files {
			fsys[name] = &fstest.MapFile{Data: []byte(instanceOn("eth0", oneVIP, fmt.Sprint("priority ", priority)))}
		}
		opt := Options{Election: config.ElectRaft, Cluster: "prod", Peers: peers("10.9.9.1", "10.9.9.2", "10.9.9.3")}
		res := must.Get(Import(fsys, sources, opt))(t)
		report := unwrapped(t, &res.Report)
		if !strings.Contains(string(res.YAML), tt.want) || strings.Contains(report, shared) != tt.isReported {
			t.Errorf("include %s with the files %v: want the priorities %s, and a decision = %t; got:\n%s%s",
				tt.pattern, tt.files, tt.want, tt.isReported, report, res.YAML)
		}
	}
}

// The expected results are those of keepalived 2.2.7.
func TestTrackFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "it's")
	text := "global_defs { script_user nobody }\ntrack_file f {\nfile " + file + "\nweight 0\n}\n"
	cfg, _ := importConfig(t, config.ElectRaft, text+instanceOn("eth0", oneVIP, "track_file { f }"))
	command := cfg.Document.Checks[0].Command
	if command.User != "" {
		t.Errorf("the health check runs as %s, want root, as which keepalived reads the file", command.User)
	}
	passes := func() bool { return exec.Command(command.Argv[0], command.Argv[1:]...).Run() == nil }
	if !passes() {
		t.Error("the health check fails without the file, want it to pass")
	}
	for content, want := range map[string]bool{
		"": true, "0\n": true, "down 1": true, "0x0": true, "0.5": true, "0\n1\n": true,
		"1\n": false, "-1": false, "1abc": false, "0x1": false, "\n\n 2\n": false,
	} {
		must.Do(t, os.WriteFile(file, []byte(content), 0o600))
		if got := passes(); got != want {
			t.Errorf("with the content %q, the health check passes = %t, want %t", content, got, want)
		}
	}
}

func TestIncompatibleAdverts(t *testing.T) {
	with := func(lines ...string) string { return instanceOn("eth0", append(lines, oneVIP)...) }
	vips := func(list string, lines ...string) string {
		return instanceOn("eth0", append(lines, "virtual_ipaddress {\n"+list+"\n}")...)
	}
	auth := func(kind, password string) string {
		return "authentication {\nauth_type " + kind + "\nauth_pass " + password + "\n}"
	}
	globals := func(line string) string { return "global_defs {\n" + line + "\n}\n" }
	const receiveOnly, unicast = "auth_hmac { mode receive-only }", "unicast_peer { 10.9.9.2 }"
	type pair = []string
	for _, tt := range []struct{ bad, good pair }{
		{pair{with(auth("AH", "a"))}, pair{with(auth("AH", "a"), "version 3")}},
		{pair{with(auth("PASS", "1234567é"))}, pair{with(auth("PASS", "123456789"))}},
		{pair{with(auth("PASS", "a")), with()}, pair{with(auth("PASS", "a"), "strict_mode"), with()}},
		{pair{with("auth_hmac { }")}, pair{with(receiveOnly)}},
		{
			pair{globals("vrrp_strict") + with(receiveOnly)},
			pair{globals("vrrp_strict") + with(receiveOnly, "strict_mode off")},
		},
		{pair{with("mcast_dst_ip 224.0.0.19")}, pair{with("mcast_dst_ip 224.0.0.18")}},
		{pair{globals("vrrp_mcast_group4 224.0.0.19") + with()}, pair{globals("vrrp_mcast_group6 ff02::13") + with()}},
		{pair{vips("fe80::1/64", "version 2")}, pair{vips("fe80::1/64")}},
		{pair{with(), with("advert_int 2")}, pair{with("version 3"), with("version 3", "advert_int 2")}},
		{pair{with(), with("version 3")}, pair{with(), with()}},
		{pair{with(), with("virtual_router_id 52")}, pair{with("virtual_router_id 52")}},
		{pair{with("version 3", "v3_checksum_as_v2"), with("version 3")}, pair{with("version 3", "v3_checksum_as_v2")}},
		{pair{with(), with(unicast)}, pair{with(unicast, "mcast_dst_ip 224.0.0.19")}},
		{pair{with("unicast_peer { 10.9.9.2 max_ttl 9 }", "unicast_ttl 9")}, pair{with(unicast, "unicast_ttl 9")}},
		{
			pair{with(unicast, "check_unicast_src", "unicast_src_ip 10.9.9.8")},
			pair{with(unicast, "check_unicast_src", "unicast_src_ip 10.9.9.1")},
		},
		{pair{with(), vips("10.0.0.201/24")}, pair{vips("10.0.0.1\n10.0.0.2"), vips("10.0.0.2\n10.0.0.1")}},
		{pair{vips("10.0.0.1\n10.0.0.1")}, pair{vips("10.0.0.1\nfd00::1")}},
		{pair{vips("10.0.0.1\n10.0.0.2 dev lo")}, pair{vips("10.0.0.1\n10.0.0.2 dev eth1")}},
		{pair{vips("10.0.0.1\n10.0.0.2 brd x")}, pair{with("virtual_ipaddress_excluded { fd00::1/64 }")}},
		{pair{with() + strings.Replace(vips("10.0.0.201/24", unicast), " V ", " W ", 1)}, pair{with()}},
	} {
		for want, files := range map[bool]pair{true: tt.bad, false: tt.good} {
			_, report := importTexts(t, config.ElectRaft, files...)
			if strings.Contains(report, phraseCanBeMaster) != want {
				t.Errorf("import of %q: want the gradual migration ruled out = %t, got:\n%s", files, want, report)
			}
		}
	}
}

func TestCurlyQuotes(t *testing.T) {
	for text, want := range map[string]bool{
		withScript("script “/opt/check -v”"):                  true,
		instanceOn("eth0", oneVIP, "notify_master ‘/opt/up’"): true,
		withScript(`script "/opt/check ‘a’"`):                 false,
	} {
		if _, report := importTexts(t, config.ElectRaft, text); strings.Contains(report, "never ran") != want {
			t.Errorf("import of %q: want a note that the script never ran = %t, got:\n%s", text, want, report)
		}
	}
}

func TestDifferentFIFOs(t *testing.T) {
	with := func(name string) string { return "global_defs { notify_fifo " + name + " }\n" + oneInstance }
	for other, want := range map[string]bool{with("/run/b"): true, with("/run/a"): false, oneInstance: false} {
		_, report := importTexts(t, config.ElectRaft, with("/run/a"), other)
		if strings.Contains(report, "--node") != want {
			t.Errorf("with %q on n2: want a decision to import on each host = %t, got:\n%s", other, want, report)
		}
	}
}

func TestWrapKeepsTextToCopy(t *testing.T) {
	for _, text := range []string{"routes: [{to: 10.0.0.0/16, interface: eth0}]", "`lvs_sync_daemon eth0 id 51`,"} {
		if got := wrap(strings.Repeat("x", reportWidth-20), "add "+text+" there"); !strings.Contains(got, text) {
			t.Errorf("wrap() = %q, want %q on one line", got, text)
		}
	}
}

func TestReportLayout(t *testing.T) {
	var r Report
	for pad := range reportWidth {
		r.addFinding(filePos{File: "a", Line: 1}, Trap, "s", strings.Repeat("x ", pad/2)+strings.Repeat("y", pad%2+1)+
			" "+phraseCanBeMaster)
	}
	positions := []filePos{{File: "a", Line: 3}, {File: "a", Line: 5}, {File: "a", Line: 7}, {File: "b", Line: 3}}
	for _, pos := range positions {
		r.addFinding(pos, Lost, pos.String(), "repeats")
	}
	var b strings.Builder
	must.Get(r.WriteTo(&b))(t)
	if want := "a:3: lost: a:3: repeats (also a:5, 7; b:3)\n"; !strings.HasPrefix(b.String(), want) {
		t.Errorf("the report starts with %.80q, want %q", &b, want)
	}
	if got := strings.Count(b.String(), phraseCanBeMaster); got != reportWidth {
		t.Errorf("%q is on one line in %d notes, want all %d", phraseCanBeMaster, got, reportWidth)
	}
	for line := range strings.SplitSeq(b.String(), "\n") {
		if utf8.RuneCountInString(line) > reportWidth {
			t.Errorf("the line %q has more than %d columns", line, reportWidth)
		}
	}
}
