package deploy

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	oldToken = "10.0.0.3:7950/OLDOLDOLDOLDOLDOLDOLDOLDOLDOLD"
	newToken = "10.0.0.4:7950/NEWNEWNEWNEWNEWNEWNEWNEWNEWNEW"
)

// fakePairProgram is quorate on a pair whose inventory names a new witness. Once the configuration
// file has the new token, the nodes need more status requests to switch than a run makes without
// waiting. They then create the file "switched".
const fakePairProgram = `#!/bin/sh
cd "$(dirname "$0")" || exit 1
case $1 in
witness) echo ` + newToken + ` ;;
check) ! grep typo "$2" ;;
status)
	member='"alive": true, "ready": true, "voter": true, "address": "10.0.0.1:7950"'
	if grep -q NEW quorate.yaml; then
		echo >>requests
		if [ "$(wc -l <requests)" -gt 6 ]; then touch switched; else member="$member, \"switching_witness\": true"; fi
	fi
	grep -q typo quorate.yaml && problem='"cause": "its configuration file is invalid"'
	echo "{\"cluster_id\": \"1\", \"members\": [{$member}, {$member}], \"restart_problem\": {$problem}}"
	;;
esac
`

// runOnPair runs one play with -v on the nodes n1 and n2. Both have the given witness in their
// configuration file, which they share. It returns the directory of that file, and the output.
func runOnPair(t *testing.T, witness, play string) (dir, output string) {
	t.Helper()
	tier.Long(t)
	requireAnsible(t)
	dir = t.TempDir()
	playbook := copyPlaybook(t, dir)
	must.Do(t, os.WriteFile(playbook, []byte("- {gather_facts: false, "+play+"}\n"), 0o644))
	for name, text := range map[string]string{
		"quorate":      fakePairProgram,
		"cluster.key":  "key",
		"quorate.yaml": "cluster: prod\nwitness: " + witness + "\n",
		"hosts":        "[quorate]\nn1\nn2\n[quorate_shared_witness]\nw\n",
	} {
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
	}
	vars := must.Get(json.Marshal(map[string]any{
		"ansible_python_interpreter": "{{ ansible_playbook_python }}",
		"quorate_address":            "10.0.0.1:7950",
		"quorate_config":             map[string]any{"cluster": "prod", "key_file": filepath.Join(dir, "cluster.key")},
		"quorate_package":            "unused",
		"quorate_runs":               true,
	}))(t)
	c := exec.Command("ansible-playbook", "-v", "--inventory", filepath.Join(dir, "hosts"), "--connection", "local",
		"--extra-vars", string(vars), playbook)
	c.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir)
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("the play {%s} = %v, want success:\n%s", play, err, out)
	}
	return dir, string(out)
}

func TestAnsibleReplacesWitness(t *testing.T) {
	const (
		role      = "roles: [quorate]"
		stoppable = "tasks: [{include_role: {name: quorate, tasks_from: stoppable}}]"
	)
	for name, tc := range map[string]struct{ play, before, want string }{
		"both nodes switch, and the role waits": {"hosts: quorate, " + role, oldToken, newToken},
		"no node switches alone":                {"hosts: quorate, serial: 1, " + role, oldToken, oldToken},
		"a restart waits for the switch":        {"hosts: n1, " + stoppable, newToken, newToken},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, output := runOnPair(t, tc.before, tc.play)
			if file := must.Get(os.ReadFile(filepath.Join(dir, "quorate.yaml")))(t); !strings.Contains(string(file), tc.want) {
				t.Errorf("the configuration file lacks the token %s:\n%s", tc.want, file)
			}
			if _, err := os.Stat(filepath.Join(dir, "switched")); tc.want == newToken && err != nil {
				t.Errorf("the play ended before the nodes had switched to the new witness:\n%s", output)
			}
		})
	}
}

func TestAnsibleHidesTokenOfInvalidFile(t *testing.T) {
	t.Parallel()
	_, output := runOnPair(t, oldToken+" typo",
		"hosts: n1, tasks: [{include_role: {name: quorate, tasks_from: restart_problem}}]")
	if strings.Contains(output, oldToken) {
		t.Errorf("the role showed the witness token:\n%s", output)
	} else if !strings.Contains(output, "censored") {
		t.Errorf("the role did not validate the file:\n%s", output)
	}
}
