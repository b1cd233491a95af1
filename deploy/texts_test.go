package deploy

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestCloudInit checks that the cloud-init files contain valid shell commands and a configuration
// that is valid for one of its peers.
func TestCloudInit(t *testing.T) {
	host := hostAt("n2", "10.0.0.2")
	for _, name := range []string{"cloud-init/user-data.yaml", "cloud-init/join.yaml"} {
		text := must.Get(os.ReadFile(name))(t)
		var data struct {
			Files []struct {
				Path    string `yaml:"path"`
				Content string `yaml:"content"`
			} `yaml:"write_files"`
			Run [][]string `yaml:"runcmd"`
		}
		if err := yaml.Unmarshal(text, &data); err != nil {
			t.Fatalf("parse %s: %v", name, err)
		}
		for _, f := range data.Files {
			if cfg, err := host.Parse(f.Path, []byte(f.Content)); err != nil || len(cfg.Warnings) > 0 {
				t.Errorf("%s: Parse(%s) = %+v, %v; want no warnings and no error", name, f.Path, cfg, err)
			} else if cfg.Lease != 3*time.Second || cfg.Renew != 250*time.Millisecond {
				t.Errorf("%s: lease %s and renew %s, want 3s and 250ms for virtual machines", name, cfg.Lease, cfg.Renew)
			}
		}
		if len(data.Run) == 0 {
			t.Errorf("%s has no runcmd entries, want at least one", name)
		}
		for _, words := range data.Run {
			if out, err := exec.Command("sh", "-n", "-c", words[len(words)-1]).CombinedOutput(); err != nil {
				t.Errorf("%s: a runcmd entry fails the shell syntax check: %v\n%s", name, err, out)
			}
		}
	}
}

// TestAnsible checks that Ansible accepts both playbooks and everything that they include.
func TestAnsible(t *testing.T) {
	for _, c := range [][]string{
		{"ansible-playbook", "--syntax-check", "--inventory", "inventory.yaml", "site.yml", "rolling.yml"},
		{"ansible-lint", "--offline", "--nocolor", "site.yml", "rolling.yml", "roles/quorate"},
	} {
		t.Run(c[0], func(t *testing.T) {
			if _, err := exec.LookPath(c[0]); err != nil {
				t.Skipf("%s is not installed: apt-get install ansible ansible-lint", c[0])
			}
			cmd := exec.Command(c[0], c[1:]...)
			cmd.Dir = "ansible"
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v failed: %v\n%s", c, err, out)
			}
		})
	}
}
