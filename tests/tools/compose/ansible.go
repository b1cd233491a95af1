package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// ansibleExample has three systemd hosts on which deploy/ansible installs quorate. Ansible runs on
// the client's host and connects by ssh, as its README describes.
var ansibleExample = example{
	name:       "ansible",
	sourceDir:  "tests/tools/compose/hosts",
	subnet:     6,
	vips:       1,
	url:        "http://10.51.6.200/",
	wholeHosts: true,
	beforeUp:   (*deployment).generateSSHKey,
	afterUp:    (*deployment).install,
	events: []event{
		{"site.yml again", true, (*deployment).checkIdempotent},
		{"rolling.yml: upgrade", true, (*deployment).rollingUpgrade},
	},
}

const (
	playbookTimeout        = 20 * time.Minute // rolling.yml takes about a minute on an idle machine
	oldVersion, newVersion = "1.0.0", "1.0.1"
)

// generateSSHKey generates the key with which Ansible logs in to the hosts.
func (d *deployment) generateSSHKey(ctx context.Context) error {
	_, err := d.engine.run(ctx, d.dir, nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "client")
	return err
}

// repoDir returns the directory with a copy of the repository files that the playbooks need.
func (d *deployment) repoDir() string { return filepath.Join(d.dir, "quorate") }

func (d *deployment) inventory() string {
	return filepath.Join(d.repoDir(), "deploy/ansible/inventory.yaml")
}

// editInventory replaces every occurrence of old in the inventory with text.
func (d *deployment) editInventory(old, text string) error {
	b, err := os.ReadFile(d.inventory())
	if err != nil {
		return err
	}
	if !bytes.Contains(b, []byte(old)) {
		return fmt.Errorf("the inventory does not contain %q", old)
	}
	return os.WriteFile(d.inventory(), bytes.ReplaceAll(b, []byte(old), []byte(text)), 0o644)
}

// buildPackage runs `make package` for the given version.
func (d *deployment) buildPackage(ctx context.Context, version string) error {
	_, err := d.engine.run(ctx, "", nil, "make", "package", "VERSION="+version, "ARCHES=amd64",
		"DIST="+filepath.Join(d.repoDir(), "dist"))
	return err
}

// install runs site.yml for the first time, which forms the cluster.
func (d *deployment) install(ctx context.Context) error {
	if err := os.Mkdir(d.repoDir(), 0o755); err != nil {
		return err
	}
	if _, err := d.engine.run(ctx, "", nil, "cp", "-r", "--parents", "deploy/ansible", "deploy/systemd",
		d.repoDir()); err != nil {
		return err
	}
	if err := errors.Join(d.buildPackage(ctx, oldVersion), d.editInventory("10.0.0.", "10.51.6.")); err != nil {
		return err
	}
	_, err := d.runPlaybook(ctx, "site.yml")
	return err
}

var recap = regexp.MustCompile(`(?m)^(n\d)\s+: ok=\d+\s+changed=(\d+)`)

// checkIdempotent runs site.yml again, and checks that it changes nothing.
func (d *deployment) checkIdempotent(ctx context.Context, _ *node) error {
	out, err := d.runPlaybook(ctx, "site.yml")
	if err != nil {
		return err
	}
	hosts := recap.FindAllStringSubmatch(out, -1)
	if len(hosts) != 3 {
		return fmt.Errorf("the recap of site.yml does not list exactly 3 hosts:\n%s", tail(out))
	}
	for _, h := range hosts {
		if h[2] != "0" {
			return fmt.Errorf("the second run of site.yml made %s changes on %s, want 0:\n%s", h[2], h[1], out)
		}
	}
	return nil
}

// rollingUpgrade upgrades the nodes and increases their lease. Both changes require a restart.
func (d *deployment) rollingUpgrade(ctx context.Context, _ *node) error {
	if err := errors.Join(d.buildPackage(ctx, newVersion),
		d.editInventory("cluster: prod\n", "cluster: prod\n      lease: 400ms\n")); err != nil {
		return err
	}
	if _, err := d.runPlaybook(ctx, "rolling.yml"); err != nil {
		return err
	}
	nodes, err := d.nodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		version, err := d.quorate(ctx, n, "version")
		status, serr := d.quorate(ctx, n, "status")
		if err = errors.Join(err, serr); err != nil {
			return err
		}
		if !strings.Contains(version, newVersion) || !strings.Contains(status, "lease 400 ms") {
			return fmt.Errorf("after rolling.yml, %s lacks the new version or the lease of 400 ms: %s\n%s",
				n.name, version, status)
		}
	}
	return nil
}

// runPlaybook runs a playbook on the client's host, and returns its output.
func (d *deployment) runPlaybook(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, playbookTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ansible-playbook", "-i", d.inventory(), "--user", "root", "--private-key",
		filepath.Join(d.dir, "client"), name)
	cmd.Dir = filepath.Dir(d.inventory())
	cmd.Env = append(os.Environ(), "ANSIBLE_HOME="+filepath.Join(d.engine.dir, "a"), "ANSIBLE_HOST_KEY_CHECKING=false",
		"ANSIBLE_NOCOLOR=1",
		"ANSIBLE_SSH_COMMON_ARGS=-o UserKnownHostsFile=/dev/null", "ANSIBLE_SSH_RETRIES=5", "ANSIBLE_TIMEOUT=60")
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	err := d.clientHost.Do(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return out.String(), fmt.Errorf("%s: %w:\n%s", name, err, out.String())
	}
	return out.String(), nil
}
