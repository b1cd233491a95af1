package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// The output of runPackageScript for each action, and for each action that the policy forbids.
const (
	restartsWitness = "systemctl try-restart quorate-witness\n"
	restartsDaemon  = "systemctl try-restart quorate\n"
	stopsDaemon     = "systemctl disable --now quorate\n"
	stopsWitness    = "systemctl disable --now quorate-witness\n"
	stopsGuard      = "systemctl stop quorate-guard\n"
	disablesDaemon  = "systemctl disable quorate\n"
	disablesWitness = "systemctl disable quorate-witness\n"
	removesFence    = "quorate release --unguard\n"

	skipsRestart = "policy-rc.d forbids restarting quorate. To switch to the new version: systemctl restart quorate\n"
	skipsStop    = "policy-rc.d forbids stopping quorate, so it is still running. To stop it: systemctl stop quorate\n"
)

// TestServicePolicy checks which services an upgrade and a removal act on under each policy-rc.d.
func TestServicePolicy(t *testing.T) {
	const (
		restartsAll = restartsWitness + restartsDaemon
		stopsAll    = stopsDaemon + stopsWitness + removesFence + stopsGuard
	)
	for _, tt := range []struct{ name, policy, active, wantUpgrade, wantRemoval string }{
		{"no policy", "", "quorate", restartsAll, stopsAll},
		{"allowed", "exit 0", "quorate", restartsAll, stopsAll},
		{"allowed by status 104", "exit 104", "quorate", restartsAll, stopsAll},
		{"forbidden", "exit 101", "quorate", skipsRestart, disablesDaemon + skipsStop + disablesWitness},
		{"forbidden and not running", "exit 101", "", "", disablesDaemon + disablesWitness + removesFence},
		{
			"one action forbidden", `[ "$*" != "quorate.service restart" ] || exit 101`, "quorate",
			restartsWitness + skipsRestart, stopsAll,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := newPackageRoot(t, tt.policy, tt.active)
			if got := runPackageScript(t, root, "postinstall.sh", "configure"); got != tt.wantUpgrade {
				t.Errorf("the upgrade did:\n%swant:\n%s", got, tt.wantUpgrade)
			}
			if got := runPackageScript(t, root, "preremove.sh", "remove"); got != tt.wantRemoval {
				t.Errorf("the removal did:\n%swant:\n%s", got, tt.wantRemoval)
			}
		})
	}
}

// newPackageRoot returns the root directory of a configured node with systemd, on which only the
// unit named active is running. Its programs print the changes that they would make.
func newPackageRoot(t *testing.T, policy, active string) string {
	t.Helper()
	files := map[string]string{
		"etc/quorate/quorate.yaml":         "",
		"etc/quorate/quorate.yaml.guarded": "",
		"usr/bin/getent":                   "",
		"usr/bin/quorate":                  `echo quorate "$1" "$2"`,
		"usr/bin/systemctl": `case $* in
			daemon-reload | "-q is-enabled "*) ;;
			"-q is-active "*) [ "$3" = "` + active + `" ] ;;
			*) echo systemctl "$@" ;;
			esac`,
	}
	if policy != "" {
		files["usr/sbin/policy-rc.d"] = policy
	}
	root := t.TempDir()
	must.Do(t, os.MkdirAll(filepath.Join(root, "run/systemd/system"), 0o755))
	for name, body := range files {
		path := filepath.Join(root, name)
		must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.Do(t, os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o755))
	}
	return root
}

// runPackageScript runs a script of the packages with its absolute paths moved below root, and
// returns its output.
func runPackageScript(t *testing.T, root, name, action string) string {
	t.Helper()
	script := string(must.Get(os.ReadFile("package/" + name))(t))
	script = regexp.MustCompile(`/(etc|run|usr|var)/`).ReplaceAllString(script, root+"$0")
	cmd := exec.Command("sh", "-c", script, name, action)
	cmd.Env = []string{"PATH=" + filepath.Join(root, "usr/bin")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, action, err, out)
	}
	return string(out)
}
