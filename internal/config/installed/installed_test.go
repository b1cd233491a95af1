package installed

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestMissing(t *testing.T) {
	dir := t.TempDir()
	file := func(name string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		must.Do(t, os.WriteFile(path, nil, mode))
		return path
	}
	good := file("good", 0o755)
	plain := file("plain", 0o644)
	must.Do(t, syscall.Mkfifo(dir+"/pipe", 0o600))
	command := func(name, user string, argv ...string) fsm.Check {
		return fsm.Check{Name: name, Command: &fsm.CommandCheck{Argv: argv, User: user}}
	}
	doc := fsm.Document{
		Checks: []fsm.Check{
			command("good", "root", good, "--fast"),
			command("number", "0", good),
			command("missing", "no-such-user-here", dir+"/none"),
			command("folder", "", dir),
			command("below", "", plain+"/x"),
			{Name: "page", HTTP: &fsm.HTTPCheck{CA: plain}},
			{Name: "page-none", HTTP: &fsm.HTTPCheck{CA: dir + "/none"}},
			{Name: "page-pipe", HTTP: &fsm.HTTPCheck{CA: dir + "/pipe"}},
		},
		Hooks:  fsm.Hooks{Active: []string{good}, Fault: []string{plain}},
		Groups: []fsm.Group{{Name: "web", Hooks: fsm.Hooks{Backup: []string{dir + "/none", "x"}}}},
	}
	want := []string{
		"checks.missing.command: no such program on this host, got DIR/none; install it, or correct the path",
		"checks.missing.command.user: no such user on this host, got no-such-user-here; create the user, or use another one",
		"checks.folder.command: is not a regular file, got DIR; use the path of a program",
		"checks.below.command: cannot access the program: not a directory, got DIR/plain/x; " +
			"check the permissions of its directories, or run this command as the daemon's user",
		"checks.page-none.http.ca: cannot read the CA certificates: no such file or directory, got DIR/none; " +
			"install the file on every node, or remove the key to use the system's CA certificates",
		"checks.page-pipe.http.ca: cannot read the CA certificates: is a pipe, not a regular file or a link to one, " +
			"got DIR/pipe; install the file on every node, or remove the key to use the system's CA certificates",
		"hooks.fault: is not executable, got DIR/plain; make it executable with chmod +x",
		"vips.web.hooks.backup: no such program on this host, got DIR/none; install it, or correct the path",
	}
	var got []string
	for _, p := range Missing(doc) {
		p.Value = strings.ReplaceAll(p.Value, dir, "DIR")
		got = append(got, p.String())
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("Missing() problems differ (-want +got):\n%s", d)
	}
}

// TestProblemPositions checks that a problem found after parsing gets its position in the file.
func TestProblemPositions(t *testing.T) {
	cfg := must.Get(config.Host{Name: os.Hostname}.Parse("q.yaml",
		[]byte("cluster: prod\npeers: [10.0.0.1:7950]\nkey_file: /k\n"+
			"checks: {a: {command: {argv: [/none/x], user: no-such-user-here}}, b: {http: {url: \"https://a/\", "+
			"ca: /none/ca}}}\n"+
			"hooks: {fault: [/none/x]}\nvips: {web: {addresses: [10.0.0.200/24], checks: [a, b], hooks: {active: "+
			"[/none/x]}}}\n")))(t)
	var got []string
	for _, p := range Missing(cfg.Document) {
		e := cfg.ErrorFor(p)
		got = append(got, fmt.Sprintf("%d:%d %s", e.Line, e.Column, e.Path))
	}
	want := []string{"4:23 checks.a.command", "4:47 checks.a.command.user", "4:102 checks.b.http.ca",
		"5:16 hooks.fault", "6:74 vips.web.hooks.active"}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("positions of the problems from Missing() differ (-want +got):\n%s", d)
	}
}
