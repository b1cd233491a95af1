package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/testutil/releases"
)

const playbookTimeout = 20 * time.Minute // rolling.yml takes about a minute on an idle machine

// An ansible is an installed version of Ansible.
type ansible struct {
	program string // the path of ansible-playbook
	version string // such as 2.14
}

var ansibleVersion = regexp.MustCompile(`core (\d+\.\d+)`)

// findAnsibles returns the Ansible on the PATH, and the one at the path current if that is another
// version.
func findAnsibles(ctx context.Context, current string) ([]ansible, error) {
	programs := []string{"ansible-playbook", current}
	if _, err := os.Stat(current); errors.Is(err, fs.ErrNotExist) {
		logf("SKIPPED: the current Ansible; install micromamba to test it besides the one on the PATH")
		programs = programs[:1]
	}
	var all []ansible
	for _, program := range programs {
		out, err := exec.CommandContext(ctx, program, "--version").CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("%s --version: %w: %s", program, err, out)
		}
		match := ansibleVersion.FindSubmatch(out)
		if match == nil {
			return nil, fmt.Errorf("%s --version printed no version of ansible-core: %s", program, out)
		}
		all = append(all, ansible{program, string(match[1])})
	}
	return slices.CompactFunc(all, func(a, b ansible) bool { return a.version == b.version }), nil
}

// generateSSHKey generates the key with which Ansible logs in to the hosts.
func (d *deployment) generateSSHKey(ctx context.Context) error {
	_, err := d.engine.run(ctx, d.dir, nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "client")
	return err
}

// repoDir returns the directory with a copy of the repository files that the playbooks need.
func (d *deployment) repoDir() string { return filepath.Join(d.dir, "quorate") }

func (d *deployment) playbookDir() string { return filepath.Join(d.repoDir(), "deploy/ansible") }

// copyPlaybooks copies deploy/ansible from the working tree to repoDir. It keeps an inventory that
// is already there.
func (d *deployment) copyPlaybooks(ctx context.Context) error {
	_, err := d.engine.run(ctx, "", nil, "sh", "-ec", `mkdir -p "$1"
		rm -rf "$1"/deploy/ansible/roles "$1"/deploy/ansible/*.yml
		tar -c deploy/ansible deploy/systemd | tar -x --skip-old-files -C "$1"`, "sh", d.repoDir())
	return err
}

// copyReleasedPlaybooks copies deploy/ansible of the last release to repoDir.
func (d *deployment) copyReleasedPlaybooks(ctx context.Context) error {
	_, err := d.engine.run(ctx, "", nil, "sh", "-ec", `mkdir -p "$1"
		git archive "$2" deploy/ansible deploy/systemd | tar -x -C "$1"`, "sh", d.repoDir(), releases.Last().Commit)
	return err
}

// writeInventory writes inventory.yaml to the file name, with each pair of old and new text replaced.
func (d *deployment) writeInventory(name string, oldNew ...string) error {
	b, err := os.ReadFile(filepath.Join(d.playbookDir(), "inventory.yaml"))
	if err != nil {
		return err
	}
	text := string(b)
	for pair := range slices.Chunk(oldNew, 2) {
		if !strings.Contains(text, pair[0]) {
			return fmt.Errorf("the inventory does not contain %q", pair[0])
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return os.WriteFile(filepath.Join(d.playbookDir(), name), []byte(text), 0o644)
}

// usePackage makes dist in repoDir the output of `make package` for the given version, which is
// built once for all examples.
func (d *deployment) usePackage(ctx context.Context, version string) error {
	built := filepath.Join(d.engine.dir, "dist-"+version)
	if _, err := os.Stat(built); err != nil {
		_, err := d.engine.run(ctx, "", nil, "make", "package", "VERSION="+version, "ARCHES=amd64", "DIST="+built)
		if err != nil {
			return err
		}
	}
	dist := filepath.Join(d.repoDir(), "dist")
	return errors.Join(os.RemoveAll(dist), os.Symlink(built, dist))
}

// A playbookRun is one call of ansible-playbook.
type playbookRun struct {
	args      []string // the playbook and its flags
	inventory string   // default: inventory.yaml
	// released means that the playbooks are those of the last release. They need an old Ansible, or
	// its old rules for conditions.
	released bool
	// noPipelining makes Ansible copy its modules to the hosts, which is its default but slower.
	noPipelining bool
}

// playbook runs a playbook of the working tree with inventory.yaml, and returns its output.
func (d *deployment) playbook(ctx context.Context, args ...string) (string, error) {
	return d.runPlaybook(ctx, playbookRun{args: args})
}

// runPlaybook runs a playbook on the client's host, and returns its output. A deprecation warning
// is an error.
func (d *deployment) runPlaybook(ctx context.Context, r playbookRun) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, playbookTimeout)
	defer cancel()
	// A connection that ssh has kept from an earlier run would hang if its host was killed since.
	connections, err := os.MkdirTemp(d.engine.dir, "ssh")
	if err != nil {
		return "", err
	}
	program := d.ansible.program
	if r.released {
		program = "ansible-playbook"
	}
	flags := []string{"-i", cmp.Or(r.inventory, "inventory.yaml"), "--user", "root", "--private-key",
		filepath.Join(d.dir, "client")}
	cmd := exec.CommandContext(ctx, program, append(flags, r.args...)...)
	cmd.Dir = d.playbookDir()
	cmd.Env = append(os.Environ(), "ANSIBLE_HOME="+filepath.Join(d.engine.dir, "a"), "ANSIBLE_HOST_KEY_CHECKING=false",
		"ANSIBLE_NOCOLOR=1", "ANSIBLE_SSH_CONTROL_PATH_DIR="+connections,
		fmt.Sprint("ANSIBLE_PIPELINING=", !r.noPipelining), fmt.Sprint("ANSIBLE_ALLOW_BROKEN_CONDITIONALS=", r.released),
		"ANSIBLE_SSH_COMMON_ARGS=-o UserKnownHostsFile=/dev/null", "ANSIBLE_SSH_RETRIES=2", "ANSIBLE_TIMEOUT=60")
	var buffer bytes.Buffer
	cmd.Stdout = &buffer
	cmd.Stderr = &buffer
	err = d.clientHost.Do(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	out := buffer.String()
	if err == nil && !r.released && strings.Contains(out, "DEPRECATION WARNING") {
		err = errors.New("got a deprecation warning, want none")
	}
	if err != nil {
		return out, fmt.Errorf("ansible-playbook %s: %w:\n%s", strings.Join(r.args, " "), err, out)
	}
	return out, nil
}

var recap = regexp.MustCompile(`(?m)^(n\d)\s+: ok=\d+\s+changed=(\d+)`)

// checkUnchanged checks that the recap in a playbook's output lists the hosts without a change.
func checkUnchanged(out string, hosts ...string) error {
	changes := map[string]string{}
	for _, match := range recap.FindAllStringSubmatch(out, -1) {
		changes[match[1]] = match[2]
	}
	for _, host := range hosts {
		if changes[host] != "0" {
			return fmt.Errorf("the recap has changed=%q for %s, want 0:\n%s", changes[host], host, out)
		}
	}
	return nil
}
