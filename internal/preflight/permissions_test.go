package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// writeShared writes a file that any user can change.
func writeShared(t *testing.T, name, text string) {
	t.Helper()
	must.Do(t, os.WriteFile(name, []byte(text), 0o700))
	must.Do(t, os.Chmod(name, 0o757))
}

// loadShared returns the configuration of a node with the given keys, from a file that any user can change.
func loadShared(t *testing.T, dir, keys string) *config.Config {
	t.Helper()
	file := filepath.Join(dir, "quorate.yaml")
	writeShared(t, file, "cluster: prod\nnode: n1\naddress: 192.0.2.1:7950\n"+
		"peers: [192.0.2.1:7950, 192.0.2.2:7950, 192.0.2.3:7950]\nkey_file: /key\nsocket: "+dir+"/sock\n"+keys)
	return must.Get(config.Load(file))(t)
}

func TestReplaceableFiles(t *testing.T) {
	dir := t.TempDir()
	writeShared(t, dir+"/script", "exit 1\n")
	must.Do(t, os.Symlink("script", dir+"/link"))
	check := func(command string) string {
		return webGroup("checks: [c]") + "checks: {c: {command: " + command + "}}"
	}
	for name, tc := range map[string]struct {
		keys          string
		check, doctor int // warnings about programs
	}{
		"no program":            {webGroup(""), 0, 0},
		"hook":                  {webGroup("hooks: {active: [DIR/script, hunter2]}"), 1, 1},
		"cluster-wide hook":     {webGroup("") + "hooks: {stop: [/bin/sh, DIR/script, hunter2]}", 1, 1},
		"several uses":          {webGroup("hooks: {active: [DIR/script], backup: [DIR/link], fault: [DIR/script, a]}"), 1, 1},
		"excluded node":         {webGroup("hooks: {active: [DIR/script]}, priority: {n1: 0}"), 1, 0},
		"health check":          {check("{argv: [DIR/script], user: root}"), 1, 1},
		"check as a user":       {check("{argv: [DIR/script], user: nobody}"), 0, 0},
		"argument that is data": {check("[/bin/cat, DIR/script]"), 0, 0},
		"witness":               {"role: witness\n" + check("[DIR/script]"), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := loadShared(t, dir, strings.ReplaceAll(tc.keys, "DIR", dir))
			var draft Result
			draft.checkPermissions(thisProcess(), cfg, cfg.Path())
			if len(draft.Findings) != tc.check || draft.errorCount() > 0 {
				t.Errorf("checkPermissions() of a draft = %q, want %d warnings", messages(draft), tc.check)
			}
			found := examinePermissions(thisProcess(), cfg)
			if len(found) != 1+tc.doctor || !strings.HasPrefix(found[0].Message, "the configuration file "+cfg.Path()) {
				t.Errorf("examinePermissions() = %q, want the configuration file and %d programs",
					messages(Result{Findings: found}), tc.doctor)
			}
			for _, f := range append(found, draft.Findings...) {
				hasFix := strings.Contains(f.Message, "`chmod o-w ")
				if f.Severity != finding.Warning || !hasFix || strings.Contains(f.Message, "hunter2") {
					t.Errorf("got the %v %q, want a warning with chmod and without arguments", f.Severity, f.Message)
				}
			}
		})
	}
}

func TestOnlyTheDaemonsFileIsExamined(t *testing.T) {
	dir := t.TempDir()
	cfg := loadShared(t, dir, webGroup(""))
	writeShared(t, dir+"/draft.yaml", "")
	must.Do(t, os.Symlink(cfg.Path(), dir+"/link.yaml"))
	d := thisProcess()
	d.ConfigFile = cfg.Path()
	for file, want := range map[string]int{cfg.Path(): 1, dir + "/link.yaml": 1, dir + "/draft.yaml": 0, "-": 0} {
		var r Result
		r.checkPermissions(d, cfg, file)
		if len(r.Findings) != want {
			t.Errorf("checkPermissions(%s) = %q, want %d warnings", file, messages(r), want)
		}
	}
}

func TestReplaceableFilesAreLimited(t *testing.T) {
	dir := t.TempDir()
	keys := "vips:\n"
	for i := range maxFindingsPerKind + 5 {
		writeShared(t, fmt.Sprint(dir, "/", i), "")
		keys += fmt.Sprintf("  g%d: {addresses: [198.18.0.%d/32], hooks: {active: [%s/%[1]d]}}\n", i, i+1, dir)
	}
	var r Result
	r.checkPermissions(thisProcess(), loadShared(t, dir, keys), "-")
	got := slicesx.Map(r.Findings, func(f Finding) string { return f.Detail.Text })
	if len(got) != maxFindingsPerKind || !strings.Contains(got[len(got)-1], "5 similar findings") {
		t.Errorf("checkPermissions() = %q, want %d warnings and a count of the others", got, maxFindingsPerKind)
	}
}

func TestNextDaemon(t *testing.T) {
	defaultPath := searchPathOf(nil)
	for unit, want := range map[string]installed.Daemon{
		"":                               thisProcess(),
		"ExecStart=/usr/bin/quorate run": {SearchPath: defaultPath, ConfigFile: config.DefaultFile},
		"ExecStart=/usr/bin/quorate run --config /srv/q.yaml\nUser=900": {
			UID: 900, SearchPath: defaultPath, ConfigFile: "/srv/q.yaml"},
		"ExecStart=/usr/bin/quorate run --config=q.yaml\nWorkingDirectory=/srv": {
			SearchPath: defaultPath, ConfigFile: "/srv/q.yaml"},
	} {
		got := nextDaemon(fstest.MapFS{
			"run/systemd/system":                 {Mode: os.ModeDir},
			"etc/systemd/system/quorate.service": {Data: []byte("[Service]\n" + unit + "\n")},
		})
		if got != want {
			t.Errorf("nextDaemon() with the unit %q = %+v, want %+v", unit, got, want)
		}
	}
}
