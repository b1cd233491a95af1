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

// hosts are three machines with systemd that deploy/ansible makes nodes, from the client's host and
// by ssh, as its README says.
var hosts = set{
	name:    "ansible",
	folder:  "tests/tools/compose/hosts",
	number:  6,
	vips:    1,
	url:     "http://10.51.6.200/",
	single:  true,
	before:  (*show).keys,
	prepare: (*show).firstPlay,
	events:  []event{{"site.yml again", true, (*show).playAgain}, {"rolling.yml: upgrade", true, (*show).playRolling}},
}

const (
	playLimit              = 20 * time.Minute // rolling.yml takes about a minute on an idle machine
	oldVersion, newVersion = "1.0.0", "1.0.1"
)

// keys makes the key by which the hosts know who plays.
func (w *show) keys(ctx context.Context) error {
	_, err := w.engine.run(ctx, w.folder, nil, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "client")
	return err
}

// tree is a copy of what the playbooks need of the repository.
func (w *show) tree() string { return filepath.Join(w.folder, "quorate") }

func (w *show) inventory() string { return filepath.Join(w.tree(), "deploy/ansible/inventory.yaml") }

// edit does to the inventory what its user does with an editor.
func (w *show) edit(old, text string) error {
	b, err := os.ReadFile(w.inventory())
	if err != nil {
		return err
	}
	if !bytes.Contains(b, []byte(old)) {
		return fmt.Errorf("the inventory has no %q", old)
	}
	return os.WriteFile(w.inventory(), bytes.ReplaceAll(b, []byte(old), []byte(text)), 0o644)
}

// pack does `make package` for a version.
func (w *show) pack(ctx context.Context, version string) error {
	_, err := w.engine.run(ctx, "", nil, "make", "package", "VERSION="+version, "ARCHES=amd64",
		"DIST="+filepath.Join(w.tree(), "dist"))
	return err
}

// firstPlay makes the hosts a cluster.
func (w *show) firstPlay(ctx context.Context) error {
	if err := os.Mkdir(w.tree(), 0o755); err != nil {
		return err
	}
	if _, err := w.engine.run(ctx, "", nil, "cp", "-r", "--parents", "deploy/ansible", "deploy/systemd",
		w.tree()); err != nil {
		return err
	}
	if err := errors.Join(w.pack(ctx, oldVersion), w.edit("10.0.0.", "10.51.6.")); err != nil {
		return err
	}
	_, err := w.playbook(ctx, "site.yml")
	return err
}

var recap = regexp.MustCompile(`(?m)^(n\d)\s+: ok=\d+\s+changed=(\d+)`)

// playAgain: what is as it should be is left alone.
func (w *show) playAgain(ctx context.Context, _ *node) error {
	out, err := w.playbook(ctx, "site.yml")
	if err != nil {
		return err
	}
	hosts := recap.FindAllStringSubmatch(out, -1)
	if len(hosts) != 3 {
		return fmt.Errorf("not three hosts were played:\n%s", tail(out))
	}
	for _, h := range hosts {
		if h[2] != "0" {
			return fmt.Errorf("a second run changed %s things on %s:\n%s", h[2], h[1], out)
		}
	}
	return nil
}

// playRolling upgrades the nodes and gives them a longer lease, which both take a restart.
func (w *show) playRolling(ctx context.Context, _ *node) error {
	if err := errors.Join(w.pack(ctx, newVersion),
		w.edit("cluster: prod\n", "cluster: prod\n      lease: 400ms\n")); err != nil {
		return err
	}
	if _, err := w.playbook(ctx, "rolling.yml"); err != nil {
		return err
	}
	nodes, err := w.nodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		version, err := w.quorate(ctx, n, "version")
		status, serr := w.quorate(ctx, n, "status")
		if err = errors.Join(err, serr); err != nil {
			return err
		}
		if !strings.Contains(version, newVersion) || !strings.Contains(status, "lease 400 ms") {
			return fmt.Errorf("%s is not as the inventory has it: %s\n%s", n.name, version, status)
		}
	}
	return nil
}

// playbook plays one from the client's host.
func (w *show) playbook(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, playLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ansible-playbook", "-i", w.inventory(), "--user", "root", "--private-key",
		filepath.Join(w.folder, "client"), name)
	cmd.Dir = filepath.Dir(w.inventory())
	cmd.Env = append(os.Environ(), "ANSIBLE_HOME="+filepath.Join(w.engine.dir, "a"), "ANSIBLE_HOST_KEY_CHECKING=false",
		"ANSIBLE_NOCOLOR=1",
		"ANSIBLE_SSH_COMMON_ARGS=-o UserKnownHostsFile=/dev/null", "ANSIBLE_SSH_RETRIES=5", "ANSIBLE_TIMEOUT=60")
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	err := w.player.Do(cmd.Start)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return out.String(), fmt.Errorf("%s: %w:\n%s", name, err, out.String())
	}
	return out.String(), nil
}
