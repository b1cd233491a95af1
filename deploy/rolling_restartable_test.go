package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	invalidFile = "its configuration file is invalid on that host"
	lostData    = "files in its data_dir were deleted or replaced"
)

// causeIf returns a restartCause for a problem that lasts while the given file contains text. The file "log"
// has the commands so far.
func causeIf(file, text, cause string) func(dir string) string {
	return func(dir string) string {
		if content, err := os.ReadFile(filepath.Join(dir, file)); err == nil && strings.Contains(string(content), text) {
			return cause
		}
		return ""
	}
}

func TestRollingRestartSparesNodeThatCannotStart(t *testing.T) {
	n1 := restartCommands("n1")
	for name, f := range map[string]rollingFailure{
		"a later node": {
			setup:      clusterSetup{restartCause: causeIf("log", "n3: ", invalidFile)},
			wantOutput: "n3 would not survive a restart (" + invalidFile + ")",
		},
		"damaged during the run": {
			setup: clusterSetup{restartCause: causeIf("log", "drain n1", lostData)},
			want:  []string{n1[0], n1[2]}, wantOutput: "n1 would not survive a restart (" + lostData + ")",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			commands, output, err := runRollingRestart(t, f.setup, "n1", "n2", "n3")
			f.check(t, commands, output, err)
		})
	}
}

func TestRollingRestartRefusesDuringWitnessReplacement(t *testing.T) {
	for name, setup := range map[string]clusterSetup{
		"two witnesses":                         {oldWitness: "n2"},
		"a pending switch":                      {switching: "n2"},
		"two witnesses, unknown until the wait": {oldWitness: "n2", lags: "n1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			commands, output, err := runRollingRestart(t, setup, "n1")
			rollingFailure{wantOutput: "the witness is being replaced"}.check(t, commands, output, err)
		})
	}
}

// copyPlaybook returns a copy of rolling.yml that keeps the configuration file in dir, and only logs the
// installation, the start and the restart.
func copyPlaybook(t *testing.T, dir string) (playbook string) {
	const tasks = "roles/quorate/tasks"
	root := filepath.Join(dir, "ansible")
	must.Do(t, os.CopyFS(root, os.DirFS("ansible")))
	logTask := func(step string) string { return "ansible.builtin.shell: 'echo n1: " + step + " >>" + dir + "/log'\n" }
	const restart = "ansible.builtin.systemd:\n" +
		"        name: quorate\n        daemon_reload: true\n        state: restarted\n"
	replacer := strings.NewReplacer("/etc/quorate", dir, restart, logTask("restart"))
	start := regexp.MustCompile(`ansible.builtin.systemd:\n(?:    .*\n)+`)
	for _, file := range must.Get(filepath.Glob(filepath.Join(root, tasks, "*.yml")))(t) {
		text := replacer.Replace(string(must.Get(os.ReadFile(file))(t)))
		switch filepath.Base(file) {
		case "install.yml":
			text = "- " + logTask("install")
		case "ready.yml", "apply.yml", "witness.yml":
			text = "[]\n"
		case "main.yml":
			text = start.ReplaceAllLiteralString(text, logTask("start"))
		}
		if strings.Contains(text, "systemd") {
			t.Fatalf("the copy of %s would still restart a service of this machine", file)
		}
		must.Do(t, os.WriteFile(file, []byte(text), 0o644))
	}
	return filepath.Join(root, "rolling.yml")
}

func TestRollingPlaybookRestartsOnlyAfterRepair(t *testing.T) {
	tier.Long(t)
	const file = "quorate.yaml"
	const otherCluster = "its configuration file names another cluster"
	all := []string{"n1: quorate drain", "n1: install", "n1: restart", "n1: quorate undrain"}
	for name, tc := range map[string]struct {
		content    string
		cause      func(dir string) string
		want       []string
		wantOutput string
	}{
		"the inventory repairs a typo":   {content: "typo", cause: causeIf(file, "typo", invalidFile), want: all},
		"the inventory repairs a name":   {content: "other", cause: causeIf(file, "other", otherCluster), want: all},
		"only the old daemon rejects it": {cause: causeIf(file, "Managed by", invalidFile), want: all},
		"the new file is no repair":      {cause: causeIf("log", "", lostData), wantOutput: "because " + lostData},
		"the inventory causes the problem": {
			cause: causeIf(file, "Managed by", otherCluster), want: all[:2], wantOutput: "n1 stays drained",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, env := clusterSetup{restartCause: tc.cause}.start(t)
			must.Do(t, os.WriteFile(filepath.Join(dir, file), []byte(tc.content), 0o640))
			output, err := runPlaybook(t, dir, env, copyPlaybook(t, dir))
			wantSuccess := slices.Equal(tc.want, all)
			if (err == nil) != wantSuccess || !strings.Contains(output, tc.wantOutput) {
				t.Errorf("rolling.yml = %v, want success: %t, and %q in:\n%s", err, wantSuccess, tc.wantOutput, output)
			}
			if d := cmp.Diff(tc.want, loggedChanges(t, dir)); d != "" {
				t.Errorf("commands differ (-want +got):\n%s", d)
			}
		})
	}
}
