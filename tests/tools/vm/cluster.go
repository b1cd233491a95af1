package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	nodes          = 3
	settleTimeout  = 20 * time.Minute // an emulated node takes a minute on a busy CPU
	statusInterval = time.Second      // between status queries
)

// installScript installs the package and the configuration from the shared directory.
const installScript = `set -e
dpkg -i /share/old.deb
install -m 600 /share/cluster.key /etc/quorate/
install -m 644 /share/$(hostname)/quorate.yaml /etc/quorate/
quorate check /etc/quorate/quorate.yaml
systemctl enable --no-block --now quorate`

// buildPackages builds old.deb and new.deb, which differ only in their version.
func buildPackages(ctx context.Context, share string) error {
	if err := buildPackage(ctx, share, "old.deb", installedVersion); err != nil {
		return err
	}
	return buildPackage(ctx, share, "new.deb", upgradedVersion)
}

// buildPackage builds a package with the given file name in the shared directory.
func buildPackage(ctx context.Context, share, name, version string) error {
	dist := filepath.Join(share, version)
	if out, err := exec.CommandContext(ctx, "make", "package", "VERSION="+version, "ARCHES=amd64",
		"DIST="+dist).CombinedOutput(); err != nil {
		return fmt.Errorf("make package: %w: %s", err, out)
	}
	if err := os.Rename(filepath.Join(dist, "quorate_"+version+"_amd64.deb"), filepath.Join(share, name)); err != nil {
		return fmt.Errorf("move the package to the shared directory: %w", err)
	}
	return nil
}

// generateKey writes a new cluster key to the shared directory.
func generateKey(binary, share string) error {
	key := filepath.Join(share, "cluster.key")
	if out, err := exec.Command(binary, "keygen", "--out", key).CombinedOutput(); err != nil {
		return fmt.Errorf("generate the cluster key: %w: %s", err, out)
	}
	return nil
}

// A cluster is the quorate package running on every machine, with an external probe.
type cluster struct {
	machines  []*machine
	outside   *lab.Host
	probe     *probe
	fenceKind string // how the fence is attached
	// claimsExpected makes settle accept warnings that another host has claimed the VIP. A resumed
	// machine causes one, and it stays for minutes.
	claimsExpected bool
}

// startCluster installs quorate on the machines, and waits until the VIP is up.
func startCluster(
	ctx context.Context, machines []*machine, outside *lab.Host, p *probe, share string, opt options,
) (*cluster, error) {
	c := &cluster{machines: machines, outside: outside, probe: p}
	if err := c.writeConfigs(share, opt); err != nil {
		return nil, err
	}
	var g errgroup.Group
	for _, m := range machines {
		g.Go(func() error {
			_, err := m.run(ctx, installScript)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, fmt.Errorf("install quorate: %w", err)
	}
	return c, c.settle(ctx)
}

// writeConfigs writes the cluster key and each machine's configuration to the shared directory.
func (c *cluster) writeConfigs(share string, opt options) error {
	if err := generateKey(opt.binary, share); err != nil {
		return err
	}
	var peers []string
	for _, m := range c.machines {
		peers = append(peers, m.address()+":7950")
	}
	for _, m := range c.machines {
		text := fmt.Sprintf("cluster: vm\nnode: %s\naddress: %s:7950\npeers: [%s]\nkey_file: /etc/quorate/cluster.key\n"+
			"lease: %s\nvips:\n  web: {addresses: [%s], keep_connections: 10m}\n",
			m.name, m.address(), strings.Join(peers, ", "), opt.lease, lab.VIP4)
		if err := os.WriteFile(filepath.Join(m.share, "quorate.yaml"), []byte(text), 0o644); err != nil {
			return fmt.Errorf("write the configuration of %s: %w", m.name, err)
		}
	}
	return nil
}

// await calls check at the given interval until check succeeds, for at most settleTimeout. The error
// after a timeout names the goal, and includes the last error of check.
func await(ctx context.Context, goal string, interval time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if timeout := lab.Sleep(ctx, interval); timeout != nil {
			return fmt.Errorf("wait for %s: %w: %w", goal, timeout, err)
		}
	}
}

// settle waits until every node is healthy and the VIP is up.
func (c *cluster) settle(ctx context.Context) error {
	return await(ctx, "a healthy cluster", statusInterval, func(ctx context.Context) error {
		if err := c.checkHealthy(ctx); err != nil {
			return err
		}
		if c.probe.owner() == "" {
			return errors.New("the VIP is down")
		}
		return nil
	})
}

// checkHealthy queries the status of every node, and returns an error for each unhealthy one.
func (c *cluster) checkHealthy(ctx context.Context) error {
	errs := make([]error, len(c.machines))
	kinds := make([]string, len(c.machines))
	var g errgroup.Group
	for i, m := range c.machines {
		g.Go(func() error {
			var st struct {
				Verdict       string `json:"verdict"`
				Error         string `json:"error"`
				FenceAttached string `json:"fence_attached"`
				Findings      []struct {
					ID   string `json:"id"`
					What string `json:"what"`
				} `json:"findings"`
			}
			out, err := m.run(ctx, "quorate status --json 2>/dev/null || [ $? = 1 ]")
			if err == nil {
				err = json.Unmarshal([]byte(out), &st)
			}
			onlyExpected := len(st.Findings) > 0
			for _, f := range st.Findings {
				isClaim := f.ID == "duplicate-address" || strings.Contains(f.What, "claimed")
				isFlapping := f.ID == "flapping" // the run injects one fault after another
				onlyExpected = onlyExpected && (isFlapping || c.claimsExpected && isClaim)
			}
			if err == nil && st.Verdict != "ok" && !onlyExpected {
				err = fmt.Errorf("the status of %s is %q, want \"ok\": %s %v", m.name, st.Verdict, st.Error, st.Findings)
			}
			errs[i] = err
			kinds[i] = st.FenceAttached
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	c.fenceKind = kinds[0]
	return errors.Join(errs...)
}

// owner returns the machine that holds the VIP.
func (c *cluster) owner() (*machine, error) {
	name := c.probe.owner()
	for _, m := range c.machines {
		if m.name == name {
			return m, nil
		}
	}
	return nil, fmt.Errorf("the VIP's owner is %q, want one of the virtual machines", name)
}

// awaitFailover waits until a machine other than m holds the VIP.
func (c *cluster) awaitFailover(ctx context.Context, m *machine) error {
	return await(ctx, "a failover", pollInterval, func(context.Context) error {
		if o := c.probe.owner(); o == "" || o == m.name {
			return fmt.Errorf("no other node took over the VIP from %s", m.name)
		}
		return nil
	})
}
