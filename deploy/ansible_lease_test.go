package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// configurePlaybook has the tasks of site.yml that decide on the key and the configuration file.
const configurePlaybook = `- hosts: all
  gather_facts: false
  tasks:
    - {include_role: {name: quorate, tasks_from: survey}}
    - {include_role: {name: quorate, tasks_from: key}}
    - {include_role: {name: quorate, tasks_from: configure}}
`

// An ansibleHost is the state of the only host of a cluster before the role configures it.
type ansibleHost struct {
	isPhysical bool
	hasJoined  bool // the data directory has Raft state
	lostKey    bool
	file       string         // the configuration file; "" if there is none
	status     string         // the status of the daemon; "" if it is stopped
	inventory  map[string]any // further keys of quorate_config
}

// configure runs configurePlaybook with dir in the place of /etc/quorate.
func (h ansibleHost) configure(t *testing.T, dir string) (output string, err error) {
	requireAnsible(t)
	playbook := copyPlaybook(t, dir)
	must.Do(t, os.WriteFile(playbook, []byte(configurePlaybook), 0o644))
	const program = "#!/bin/sh\ncase $1 in status) echo \"$STATUS\" ;; keygen) echo new >\"$3\" ;; esac\n"
	for name, file := range map[string]struct {
		text   string
		exists bool
	}{
		"quorate":      {program, true},
		"vendor":       {"QEMU", !h.isPhysical},
		"state":        {"", h.hasJoined},
		"cluster.key":  {"old", h.hasJoined && !h.lostKey},
		"quorate.yaml": {h.file, h.file != ""},
	} {
		if file.exists {
			must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(file.text), 0o700))
		}
	}
	config := map[string]any{"cluster": "prod", "data_dir": dir, "key_file": filepath.Join(dir, "cluster.key")}
	maps.Copy(config, h.inventory)
	vars := must.Get(json.Marshal(map[string]any{
		"ansible_python_interpreter": "{{ ansible_playbook_python }}",
		"quorate_nodes":              []string{"n1"},
		"quorate_address":            "10.0.0.1:7950",
		"quorate_config":             config,
		"quorate_vm_signs":           map[string]string{filepath.Join(dir, "vendor"): "QEMU"},
	}))(t)
	c := exec.Command("ansible-playbook", "--inventory", "n1,", "--connection", "local", "--extra-vars", string(vars),
		playbook)
	c.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "STATUS="+h.status)
	out, err := c.CombinedOutput()
	return string(out), err
}

func TestAnsibleLease(t *testing.T) {
	tier.Long(t)
	const (
		oldFile = "cluster: prod\n"
		vmFile  = oldFile + "lease: 3s # for live migration\nrenew: '250ms'\n"
		vmKeys  = "lease: 3s, renew: 250ms"
	)
	running := func(fence string, leaseMS, renewMS float64) string {
		return fmt.Sprintf(`{"cluster_id": "1", "fence": %q, "lease_ms": %v, "renew_ms": %v}`, fence, leaseMS, renewMS)
	}
	for name, tc := range map[string]struct {
		host            ansibleHost
		want, wantError string
	}{
		"new, virtual":        {want: vmKeys},
		"new, physical":       {host: ansibleHost{isPhysical: true}},
		"new, explicit lease": {host: ansibleHost{inventory: map[string]any{"lease": "250ms"}}, want: "lease: 250ms"},
		"new, explicit renew": {
			host: ansibleHost{inventory: map[string]any{"renew": "1s"}},
			want: "renew: 1s, lease: 3s",
		},
		"stopped, default":    {host: ansibleHost{hasJoined: true, file: oldFile}},
		"stopped, long lease": {host: ansibleHost{hasJoined: true, isPhysical: true, file: vmFile}, want: vmKeys},
		"running, damaged file": {
			host: ansibleHost{hasJoined: true, isPhysical: true, file: "typo", status: running("bpf", 3000, 250)},
			want: vmKeys,
		},
		"running, fence: lifetime": {
			host: ansibleHost{hasJoined: true, file: oldFile, status: running("lifetime", 3000, 750)},
		},
		"lease unknown": {host: ansibleHost{hasJoined: true}, wantError: "set lease in quorate_config"},
		"key lost": {
			host:      ansibleHost{hasJoined: true, lostKey: true, file: oldFile},
			wantError: "the cluster already exists on n1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			output, err := tc.host.configure(t, dir)
			if (err != nil) != (tc.wantError != "") || !strings.Contains(output, tc.wantError) {
				t.Fatalf("the role = %v, want %s:\n%s", err, cmp.Or(tc.wantError, "success"), output)
			}
			if err != nil {
				return
			}
			file := string(must.Get(os.ReadFile(filepath.Join(dir, "quorate.yaml")))(t))
			got := strings.Join(regexp.MustCompile(`(?m)^(lease|renew): .*`).FindAllString(file, -1), ", ")
			if got != tc.want {
				t.Errorf("the configuration file has the keys %q, want %q", got, tc.want)
			}
		})
	}
}
