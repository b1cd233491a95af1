package keepalived

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/setpriv"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	passwdWithApp     = "root:x:0:0::/:\napp:x:900:900::/:\n"
	passwdWithDefault = passwdWithApp + "keepalived_script:x:990:990::/:\n"
)

func TestAccountOfScripts(t *testing.T) {
	type account = setpriv.Account
	for _, tt := range []struct {
		global, own, passwd string
		want                account
	}{
		{"", "", passwdWithApp, account{}},
		{"", "", passwdWithDefault, account{User: "keepalived_script"}},
		{"", "root", passwdWithDefault, account{}},
		{"script_user root", "", passwdWithDefault, account{}},
		{"script_user app", "", passwdWithDefault, account{User: "app"}},
		{"script_user app", `""`, passwdWithApp, account{User: "app"}},
		{"script_user app db", "", passwdWithApp, account{User: "app", Group: "db"}},
		{"script_user root db", "app", passwdWithApp, account{User: "app"}},
		{"script_user app", "root db", passwdWithApp, account{User: "root", Group: "db"}},
		{"", "absent", passwdWithApp, account{User: "absent"}},
		{"set_supplementary_groups", "app db", passwdWithApp, account{User: "app", Group: "db", AllGroups: true}},
	} {
		definition := []string{"script /opt/check"}
		if tt.own != "" {
			definition = append(definition, "user "+tt.own)
		}
		// keepalived applies global_defs to the blocks before it too.
		text := block("vrrp_script s", definition...) +
			instanceOn("eth0", oneVIP, "track_script { s }", `notify_master "/opt/up >/run/log" `+tt.own) +
			block("vrrp_sync_group G", "group { V }", "notify /opt/any "+tt.own) + block("global_defs", tt.global)
		doc, _ := importOnHost(t, text, map[string]string{"etc/passwd": tt.passwd})
		wrap := func(argv ...string) []string {
			if tt.want.User == "" {
				return argv
			}
			return tt.want.Wrap(argv)
		}
		situation := fmt.Sprintf("with %q in global_defs and the user %q", tt.global, tt.own)
		hooks := doc.Groups[0].Hooks
		if want := wrap("/opt/any", "GROUP", "G", "STOP", "0"); !slices.Equal(hooks.Stop, want) {
			t.Errorf("%s, the stop hook = %q, want %q", situation, hooks.Stop, want)
		}
		// The redirection must not be done by root either.
		chain, _ := config.ShellText(hooks.Active)
		if want := config.ShellQuote(wrap(config.ShellArgs("/opt/up >/run/log")...)); !strings.Contains(chain, want) {
			t.Errorf("%s, the active hook = %q, want it to run %q", situation, chain, want)
		}
		want := fsm.CommandCheck{Argv: []string{"/opt/check"}, User: tt.want.User}
		if tt.want.Group != "" {
			want = fsm.CommandCheck{Argv: wrap("/opt/check")}
		}
		got := doc.Checks[0].Command
		if !slices.Equal(got.Argv, want.Argv) || strings.TrimPrefix(got.User, "root") != want.User {
			t.Errorf("%s, the health check runs %q as %q, want %q as %q", situation, got.Argv, got.User, want.Argv, want.User)
		}
	}
}

func TestAccountOfSeparateScripts(t *testing.T) {
	for line, want := range map[string]string{
		"startup_script /opt/s":           "`runuser -u app --`",
		"shutdown_script /opt/s db staff": "`runuser -u db -g staff --`",
		"vrrp_notify_fifo_script /opt/s":  "`runuser -u app --`",
		"startup_script /opt/s root":      "",
	} {
		_, report := importTexts(t, config.ElectRaft, block("global_defs", line, "script_user app")+oneInstance)
		if !strings.Contains(report, want) || want == "" && strings.Contains(report, "runuser") {
			t.Errorf("for %q with script_user app, the report advises the wrong account, want %q:\n%s", line, want, report)
		}
	}
}

// A scriptFile is a file, directory or symbolic link for the tests of enable_script_security.
type scriptFile struct {
	name      string
	mode      fs.FileMode
	uid, gid  uint32
	target    string
	isRefused bool // as a script of root, by keepalived 2.2.7
}

var scriptFiles = []scriptFile{
	{name: "safe", mode: 0o755},
	{name: "owned", mode: 0o755, uid: 900, isRefused: true},
	{name: "group", mode: 0o775, gid: 900, isRefused: true},
	{name: "root-group", mode: 0o775},
	{name: "world", mode: 0o757, isRefused: true},
	{name: "home", mode: fs.ModeDir | 0o755, uid: 900},
	{name: "home/s", mode: 0o755, isRefused: true},
	{name: "open", mode: fs.ModeDir | 0o777},
	{name: "open/s", mode: 0o755, isRefused: true},
	{name: "sticky", mode: fs.ModeDir | fs.ModeSticky | 0o777},
	{name: "sticky/s", mode: 0o755},
	{name: "to-owned", mode: fs.ModeSymlink, target: "owned", isRefused: true},
	{name: "to-safe", mode: fs.ModeSymlink, target: "safe"},
	{name: "owned-link", mode: fs.ModeSymlink, uid: 900, target: "safe", isRefused: true},
	{name: "home/safe", mode: fs.ModeSymlink, target: "../safe"},
	{name: "home/renamed", mode: fs.ModeSymlink, target: "../safe"},
}

// importSecured imports text with enable_script_security from each of the paths, on a host n0 that has
// scriptFiles in /opt.
func importSecured(t *testing.T, passwd, text string, paths ...string) (*Result, string) {
	t.Helper()
	fsys := fstest.MapFS{"etc/passwd": {Data: []byte(passwd)}, "usr/bin/curl": {Mode: 0o755}}
	for _, f := range scriptFiles {
		fsys["opt/"+f.name] = &fstest.MapFile{Mode: f.mode, Data: []byte(f.target), Sys: &syscall.Stat_t{Uid: f.uid, Gid: f.gid}}
	}
	var sources []Source
	for i, name := range paths {
		fsys[name] = &fstest.MapFile{Data: []byte(text + block("global_defs", "enable_script_security"))}
		sources = append(sources, Source{Node: fmt.Sprint("n", i+1), Path: name})
	}
	opt := Options{Election: config.ElectRaft, Cluster: "prod", Host: "n0", Peers: peers("10.9.9.1", "10.9.9.2", "10.9.9.3")}
	res := must.Get(Import(fsys, sources, opt))(t)
	return res, unwrapped(t, &res.Report)
}

func TestScriptSecurity(t *testing.T) {
	own := installedFiles[0]
	hook := func(words string) string { return instanceOn("eth0", oneVIP, "notify_master "+words) }
	type testCase struct {
		passwd, text, path string
		isOmitted          bool
	}
	cases := []testCase{
		{passwdWithApp, hook("/opt/owned app"), own, false},
		{passwdWithApp, hook("/opt/owned app root"), own, true},
		{passwdWithDefault, hook("/opt/owned"), own, false},
		{passwdWithApp, hook("/opt/absent root"), own, false},
		{passwdWithApp, hook(`"/opt/safe /opt/owned" root`), own, false},
		{passwdWithApp, withScript("script /opt/owned", "user root"), own, true},
		// Without keepalived_script, a script needs a user.
		{passwdWithApp, hook("/opt/safe"), own, true},
		{passwdWithApp, withScript("script /opt/safe"), own, true},
		{passwdWithApp, block("global_defs", "script_user root") + hook("/opt/safe"), own, false},
		{passwdWithApp, block("global_defs", "vrrp_notify_fifo /run/f") + hook("/opt/safe"), own, false},
		{"", hook("/opt/safe"), own, false},
		// A copy may come from a host with other users.
		{passwdWithApp, hook("/opt/safe"), "copy.conf", true},
		{passwdWithApp, hook("/opt/absent"), "copy.conf", false},
		{passwdWithApp, hook("/usr/bin/curl"), "copy.conf", false},
	}
	for _, f := range scriptFiles {
		if !f.mode.IsDir() {
			cases = append(cases, testCase{passwdWithApp, hook("/opt/" + f.name + " root"), own, f.isRefused})
		}
	}
	for _, tt := range cases {
		res, report := importSecured(t, tt.passwd, tt.text, tt.path)
		doc := must.Get(config.Parse("imported.yaml", res.YAML))(t).Document
		isOmitted := len(doc.Actions()) == 0
		isReported := strings.Contains(report, "keepalived refuses to run it") && res.Report.IsLossy()
		if isOmitted != tt.isOmitted || isReported != tt.isOmitted {
			t.Errorf("import of %s: the script is omitted = %t, and reported as lost = %t, want %t\n%s\n%s",
				tt.path, isOmitted, isReported, tt.isOmitted, tt.text, report)
		}
	}

	// A weight that counted on only one host would reverse the order of the hosts.
	for text, paths := range map[string][]string{
		hook("/opt/owned root"):                        {"n1/keepalived.conf", "n2/keepalived.conf"},
		withScript("script /usr/bin/curl", "weight 2"): {"n2/keepalived.conf", own},
	} {
		res, _ := importSecured(t, passwdWithApp, text, paths...)
		if doc := must.Get(config.Parse("imported.yaml", res.YAML))(t).Document; len(doc.Actions()) > 0 {
			t.Errorf("the import of %q keeps a script that this host refuses, want it omitted on all nodes:\n%s", paths, res.YAML)
		}
	}
}

// TestRealScriptSecurity checks the expectations of scriptFiles against keepalived, and the importer
// against a real file system.
func TestRealScriptSecurity(t *testing.T) {
	requireKeepalived(t)
	dir := t.TempDir()
	host := newLocalHost(os.DirFS("/"))
	if unsafe := host.findUnsafePart(dir); unsafe != "" {
		t.Skipf("keepalived refuses all scripts below %s", unsafe)
	}
	text := block("global_defs", "enable_script_security", "script_user root")
	var names []string
	for i, f := range scriptFiles {
		file := filepath.Join(dir, f.name)
		switch {
		case f.mode.IsDir():
			must.Do(t, os.Mkdir(file, 0o700))
		case f.target != "":
			must.Do(t, os.Symlink(f.target, file))
		default:
			must.Do(t, os.WriteFile(file, []byte("#!/bin/sh\n"), 0o700))
		}
		must.Do(t, os.Lchown(file, int(f.uid), int(f.gid)))
		if f.target == "" {
			must.Do(t, os.Chmod(file, f.mode))
		}
		if !f.mode.IsDir() {
			names = append(names, fmt.Sprint("s", i))
			text += block(fmt.Sprint("vrrp_script s", i), "script "+file)
		}
	}
	log := watchKeepalived(t, text+instanceOn("eth0", oneVIP, block("track_script", names...)), "Entering BACKUP")
	for i, f := range scriptFiles {
		byKeepalived := strings.Contains(log, fmt.Sprintf("Disabling track script s%d due to insecure", i))
		byImporter := host.inspect(filepath.Join(dir, f.name)).unsafePart != ""
		if !f.mode.IsDir() && (byKeepalived != f.isRefused || byImporter != f.isRefused) {
			t.Errorf("%s is refused by keepalived = %t and by the importer = %t, want %t",
				f.name, byKeepalived, byImporter, f.isRefused)
		}
	}
}

// closedFS denies access to everything inside the directory root, as to an ordinary user.
type closedFS struct{ fstest.MapFS }

func (f closedFS) Lstat(name string) (fs.FileInfo, error) {
	if strings.HasPrefix(name, "root/") {
		return nil, fs.ErrPermission
	}
	return f.MapFS.Lstat(name)
}

func TestScriptInClosedDirectory(t *testing.T) {
	for uid, want := range map[uint32]localProgram{0: {}, 900: {unsafePart: "/root"}} {
		fsys := closedFS{fstest.MapFS{"root": {Mode: fs.ModeDir | 0o700, Sys: &syscall.Stat_t{Uid: uid}}}}
		if got := newLocalHost(fsys).inspect("/root/check"); got != want {
			t.Errorf("inspect() of a script in a closed directory of uid %d = %+v, want %+v", uid, got, want)
		}
	}
}
