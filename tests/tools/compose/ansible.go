package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	ansibleSet             = "ansible"
	oldVersion, newVersion = "1.0.0", "1.0.1"
)

// A timing is the lease and the renewal interval of a node.
type timing struct {
	LeaseMS float64 `json:"lease_ms"`
	RenewMS float64 `json:"renew_ms"`
}

var (
	defaultTiming = timing{250, 62.5}
	vmTiming      = timing{3000, 250}
)

// ansibleExamples returns the examples in which deploy/ansible installs quorate on systemd hosts.
// Ansible runs on the client's host and connects by ssh, as its README describes.
func ansibleExamples(a ansible) []example {
	newExample := func(name string, install func(*deployment, context.Context) error, events ...event) example {
		return example{
			name:       ansibleSet + "-" + strings.ReplaceAll(a.version, ".", "_") + "-" + name,
			set:        ansibleSet,
			sourceDir:  "tests/tools/compose/hosts",
			subnet:     6,
			vips:       1,
			url:        "http://10.51.6.200/",
			wholeHosts: true,
			beforeUp:   (*deployment).generateSSHKey,
			afterUp:    install,
			events:     events,
			ansible:    a,
		}
	}
	return []example{
		newExample("pair", (*deployment).installPair,
			event{"site.yml again", true, (*deployment).checkIdempotent},
			event{"invalid inventory", true, (*deployment).checkInvalidInventory},
			event{"second cluster", true, (*deployment).shareWitness},
			event{"host replaced", false, (*deployment).replacePairHost},
			event{"rolling.yml: upgrade", true, (*deployment).upgradePair}),
		newExample("released", (*deployment).installReleased,
			event{"current site.yml", true, (*deployment).adoptReleased},
			event{"host replaced", false, (*deployment).replaceReleasedHost},
			event{"rolling.yml: upgrade", true, (*deployment).upgradeReleased}),
	}
}

// installPair sets up n1 and n2, with a shared witness on n3, from the shipped inventory.
func (d *deployment) installPair(ctx context.Context) error {
	if err := errors.Join(d.copyPlaybooks(ctx), d.usePackage(ctx, oldVersion),
		d.writeInventory("inventory.yaml", "10.0.0.", "10.51.6.")); err != nil {
		return err
	}
	// With -vvv, the output has every command line and every result.
	out, err := d.runPlaybook(ctx, playbookRun{args: []string{"site.yml", "-vvv", "--diff"}, noPipelining: true})
	if err != nil {
		return err
	}
	return errors.Join(d.checkNodes(ctx, vmTiming, oldVersion, "n1", "n2"), d.checkSecrets(ctx, out, "n1", "n2", "n3"))
}

// checkIdempotent runs site.yml again, and checks that it changes nothing.
func (d *deployment) checkIdempotent(ctx context.Context, _ *node) error {
	out, err := d.playbook(ctx, "site.yml")
	if err != nil {
		return err
	}
	return checkUnchanged(out, "n1", "n2", "n3")
}

// checkInvalidInventory checks that the preview and the errors of a file with a mistyped witness token
// explain the fault without quoting the token.
func (d *deployment) checkInvalidInventory(ctx context.Context, _ *node) error {
	token, err := d.shell(ctx, "n3", "quorate witness --token")
	if err != nil {
		return err
	}
	mistyped := "witness: " + strings.Replace(token, ":7950/", ":7590/", 1)
	if err := d.writeInventory("invalid.yaml", "cluster: prod\n", "cluster: prod\n      "+mistyped+"\n"); err != nil {
		return err
	}
	out, err := d.runPlaybook(ctx,
		playbookRun{args: []string{"site.yml", "--limit", "n1", "-vvv", "--diff"}, inventory: "invalid.yaml"})
	if err == nil || !strings.Contains(out, "+witness: ") || !strings.Contains(out, "copy the whole token") {
		return fmt.Errorf("site.yml with a mistyped token succeeded, or lacks the diff or the cause:\n%s", out)
	}
	return d.checkSecrets(ctx, out, "n1")
}

// shareWitness sets up a second cluster with the same witness, a newer package and its own lease.
func (d *deployment) shareWitness(ctx context.Context, _ *node) error {
	if err := errors.Join(d.usePackage(ctx, newVersion), d.writeInventory("second.yaml",
		"n1: {ansible_host: 10.51.6.1}", "n4: {ansible_host: 10.51.6.4}",
		"n2: {ansible_host: 10.51.6.2}", "n5: {ansible_host: 10.51.6.5}",
		"10.51.6.200", "10.51.6.201", "cluster: prod\n", "cluster: second\n      lease: 2s\n")); err != nil {
		return err
	}
	out, err := d.runPlaybook(ctx, playbookRun{args: []string{"site.yml"}, inventory: "second.yaml"})
	if err != nil {
		return err
	}
	return errors.Join(checkUnchanged(out, "n3"), d.checkNodes(ctx, timing{2000, 500}, newVersion, "n4", "n5"),
		d.usePackage(ctx, oldVersion))
}

// replacePairHost kills n2, and replaces it as the README describes.
func (d *deployment) replacePairHost(ctx context.Context, _ *node) error {
	if err := d.compose(ctx, "kill", "n2"); err != nil {
		return err
	}
	out, err := d.playbook(ctx, "site.yml", "--limit", "!n2")
	if err != nil {
		return err
	}
	if err := errors.Join(checkUnchanged(out, "n1", "n3"), d.reinstall(ctx, "n2"), d.checkNoSecondKey(ctx)); err != nil {
		return err
	}
	// Without access to the witness, the token must come from n1.
	if _, err := d.shell(ctx, "n3", "systemctl stop ssh"); err != nil {
		return err
	}
	if out, err = d.playbook(ctx, "site.yml", "--limit", "n2", "-vvv", "--diff"); err != nil {
		return err
	}
	return errors.Join(d.checkNodes(ctx, vmTiming, oldVersion, "n1", "n2"), d.checkSecrets(ctx, out, "n2"))
}

// checkNoSecondKey runs site.yml for the fresh n2 while Ansible cannot reach n1, which has the only key.
func (d *deployment) checkNoSecondKey(ctx context.Context) error {
	if _, err := d.shell(ctx, "n1", "systemctl stop ssh"); err != nil {
		return err
	}
	out, err := d.playbook(ctx, "site.yml", "--limit", "n2")
	if err == nil || !strings.Contains(out, "the cluster may exist on n1") {
		return fmt.Errorf("site.yml without a reachable key succeeded, or did not name n1 as the cause:\n%s", out)
	}
	if files, err := d.shell(ctx, "n2", "ls -A /etc/quorate"); err != nil || files != "" {
		return errors.Join(err, fmt.Errorf("after the refusal, /etc/quorate on n2 has %q, want nothing", files))
	}
	_, err = d.shell(ctx, "n1", "systemctl start ssh")
	return err
}

// upgradePair upgrades the witness by hand, as the README describes, and then the nodes. They must
// keep the lease, which the inventory does not name.
func (d *deployment) upgradePair(ctx context.Context, _ *node) error {
	if err := d.usePackage(ctx, newVersion); err != nil {
		return err
	}
	deb, err := os.Open(filepath.Join(d.repoDir(), "dist", "quorate_"+newVersion+"_amd64.deb"))
	if err != nil {
		return err
	}
	defer deb.Close()
	nodes, err := d.nodes(ctx)
	if err != nil {
		return err
	}
	const install = "cat >/root/new.deb; dpkg -i /root/new.deb; quorate status"
	if _, err := d.engine.docker(ctx, deb, "exec", "-i", nodes["n3"].quorate, "sh", "-ec", install); err != nil {
		return err
	}
	if _, err := d.playbook(ctx, "rolling.yml"); err != nil {
		return err
	}
	return d.checkNodes(ctx, vmTiming, newVersion, "n1", "n2")
}

// installReleased sets up n1, n2 and n3 with the role and the inventory of the last release.
func (d *deployment) installReleased(ctx context.Context) error {
	if err := errors.Join(d.copyReleasedPlaybooks(ctx), d.usePackage(ctx, oldVersion),
		d.writeInventory("inventory.yaml", "10.0.0.", "10.51.6.")); err != nil {
		return err
	}
	_, err := d.runPlaybook(ctx, playbookRun{args: []string{"site.yml"}, released: true})
	return err
}

// adoptReleased checks that the current role changes nothing with the inventory of the last release.
func (d *deployment) adoptReleased(ctx context.Context, owner *node) error {
	if err := d.copyPlaybooks(ctx); err != nil {
		return err
	}
	return d.checkIdempotent(ctx, owner)
}

// replaceReleasedHost replaces n1 while Ansible cannot reach n2. The new host is a virtual machine,
// but must get the cluster's short lease.
func (d *deployment) replaceReleasedHost(ctx context.Context, _ *node) error {
	if err := d.reinstall(ctx, "n1"); err != nil {
		return err
	}
	if _, err := d.shell(ctx, "n2", "systemctl stop ssh"); err != nil {
		return err
	}
	if _, err := d.playbook(ctx, "site.yml", "--limit", "n1"); err != nil {
		return err
	}
	_, err := d.shell(ctx, "n2", "systemctl start ssh")
	return errors.Join(err, d.checkNodes(ctx, defaultTiming, oldVersion, "n1", "n2", "n3"))
}

// upgradeReleased upgrades the nodes and increases their lease. Both changes require a restart.
func (d *deployment) upgradeReleased(ctx context.Context, _ *node) error {
	if err := errors.Join(d.usePackage(ctx, newVersion),
		d.writeInventory("inventory.yaml", "cluster: prod\n", "cluster: prod\n      lease: 400ms\n")); err != nil {
		return err
	}
	if _, err := d.playbook(ctx, "rolling.yml"); err != nil {
		return err
	}
	return d.checkNodes(ctx, timing{400, 100}, newVersion, "n1", "n2", "n3")
}

// shell runs a script on a host, and returns its output.
func (d *deployment) shell(ctx context.Context, host, script string) (string, error) {
	nodes, err := d.nodes(ctx)
	if err != nil {
		return "", err
	}
	return d.engine.docker(ctx, nil, "exec", nodes[host].quorate, "sh", "-ec", script)
}

// reinstall kills n1 or n2, removes it from the cluster, and starts a fresh host in its place.
func (d *deployment) reinstall(ctx context.Context, host string) error {
	if err := errors.Join(d.compose(ctx, "kill", host), d.compose(ctx, "rm", "--force", host)); err != nil {
		return err
	}
	// The survivor refuses until it has noticed the failure and has a leader again.
	survivor := map[string]string{"n1": "n2", "n2": "n1"}[host]
	retrying, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for {
		_, err := d.shell(ctx, survivor, "quorate remove "+host)
		if err == nil {
			return d.compose(ctx, "up", "-d", host)
		}
		if lab.Sleep(retrying, time.Second) != nil {
			return err
		}
	}
}

// checkNodes checks that the hosts run the given version and timing, in one cluster of three voters.
func (d *deployment) checkNodes(ctx context.Context, want timing, version string, hosts ...string) error {
	type member struct {
		Name, Version string
		Voter         bool
	}
	clusters := map[string]bool{}
	for _, host := range hosts {
		out, err := d.shell(ctx, host, "quorate status --json")
		if err != nil {
			return err
		}
		var st struct {
			timing
			ClusterID string `json:"cluster_id"`
			Members   []member
		}
		if err := json.Unmarshal([]byte(out), &st); err != nil {
			return fmt.Errorf("parse the status of %s: %w", host, err)
		}
		if st.timing != want {
			return fmt.Errorf("the timing of %s is %+v, want %+v", host, st.timing, want)
		}
		allVote := !slices.ContainsFunc(st.Members, func(m member) bool { return !m.Voter })
		if len(st.Members) != 3 || !allVote || !slices.Contains(st.Members, member{host, version, true}) {
			return fmt.Errorf("%s has the members %+v, want three voters, and itself at version %s",
				host, st.Members, version)
		}
		clusters[st.ClusterID] = true
	}
	if len(clusters) != 1 {
		return fmt.Errorf("the hosts %v are in the clusters %v, want one", hosts, clusters)
	}
	return nil
}

// checkSecrets checks that neither the cluster key nor the witness token is in a playbook's output,
// in the journals of the hosts, or in a file there that an ordinary user can read.
func (d *deployment) checkSecrets(ctx context.Context, output string, hosts ...string) error {
	keyFile, keyErr := d.shell(ctx, "n1", "cat /etc/quorate/cluster.key")
	token, tokenErr := d.shell(ctx, "n3", "quorate witness --token")
	if err := errors.Join(keyErr, tokenErr); err != nil {
		return err
	}
	secrets := map[string]string{
		"witness token": token[strings.Index(token, "/")+1:],
		"cluster key":   keyFile[strings.LastIndex(keyFile, "\n")+1:],
		// Ansible transfers files in base64. Its last characters depend on the newline that was trimmed.
		"encoded cluster key": base64.StdEncoding.EncodeToString([]byte(keyFile[:len(keyFile)/3*3])),
	}
	places := map[string]string{"the output of Ansible": output}
	for _, host := range hosts {
		journal, journalErr := d.shell(ctx, host, "journalctl --all --output export")
		files, filesErr := d.shell(ctx, host, "setpriv --reuid nobody --regid nogroup --clear-groups "+
			"grep -rIs '' /etc /home /root /run /tmp /var/cache /var/lib/private /var/lib/quorate* "+
			"/var/log /var/tmp || :")
		if err := errors.Join(journalErr, filesErr); err != nil {
			return err
		}
		if !strings.Contains(journal, "ansible") || !strings.Contains(files, "/etc/passwd") {
			return fmt.Errorf("the journal of %s lacks Ansible's entries, or its public files lack /etc/passwd", host)
		}
		places["the journal of "+host] = journal
		places["the public files of "+host] = files
	}
	var errs []error
	for place, text := range places {
		for line := range strings.Lines(text) {
			for name, secret := range secrets {
				if strings.Contains(line, secret) {
					errs = append(errs, fmt.Errorf("found the %s in %s: %s", name, place, line))
				}
			}
		}
	}
	return errors.Join(errs...)
}
