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
	nodes       = 3
	settleLimit = 20 * time.Minute // an emulated node needs a minute on a busy processor
	askStatus   = time.Second      // between two looks at every node
)

// install makes a machine a node, with the package and the files in the shared folder.
const install = `set -e
dpkg -i /share/old.deb
install -m 600 /share/cluster.key /etc/quorate/
install -m 644 /share/$(hostname)/quorate.yaml /etc/quorate/
quorate check /etc/quorate/quorate.yaml
systemctl enable --no-block --now quorate`

// pack makes two versions of the package for the machines, which differ in nothing else.
func pack(ctx context.Context, share string) error {
	for name, version := range map[string]string{"old.deb": "1.0.0", "new.deb": upgraded} {
		dist := filepath.Join(share, version)
		if out, err := exec.CommandContext(ctx, "make", "package", "VERSION="+version, "ARCHES=amd64",
			"DIST="+dist).CombinedOutput(); err != nil {
			return fmt.Errorf("make package: %w: %s", err, out)
		}
		if err := os.Rename(filepath.Join(dist, "quorate_"+version+"_amd64.deb"),
			filepath.Join(share, name)); err != nil {
			return fmt.Errorf("take the package: %w", err)
		}
	}
	return nil
}

// A cluster is quorate on every machine, as its packages would have it, and a probe outside.
type cluster struct {
	machines []*machine
	outside  *lab.Host
	probe    *probe
	kind     string // how the fence is attached
	// claimsExpected makes settle accept warnings that another host has claimed the VIP. A resumed
	// machine causes one, and it stays for minutes.
	claimsExpected bool
}

// startCluster installs quorate on the machines, and returns when it serves.
func startCluster(
	ctx context.Context, machines []*machine, outside *lab.Host, p *probe, share string, opt options,
) (*cluster, error) {
	c := &cluster{machines: machines, outside: outside, probe: p}
	if err := c.files(share, opt); err != nil {
		return nil, err
	}
	var g errgroup.Group
	for _, m := range machines {
		g.Go(func() error {
			_, err := m.do(ctx, install)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, fmt.Errorf("install quorate: %w", err)
	}
	return c, c.settle(ctx)
}

// files puts what the machines install into the folder that they share.
func (c *cluster) files(share string, opt options) error {
	key := filepath.Join(share, "cluster.key")
	if out, err := exec.Command(opt.binary, "keygen", "--out", key).CombinedOutput(); err != nil {
		return fmt.Errorf("make the cluster's key: %w: %s", err, out)
	}
	var peers []string
	for _, m := range c.machines {
		peers = append(peers, m.address()+":7950")
	}
	for _, m := range c.machines {
		text := fmt.Sprintf("cluster: vm\nnode: %s\naddress: %s:7950\npeers: [%s]\nkey_file: /etc/quorate/cluster.key\nlease: %s\nvips:\n  web: {addresses: [%s], keep_connections: 10m}\n",
			m.name, m.address(), strings.Join(peers, ", "), opt.lease, lab.VIP4)
		if err := os.WriteFile(filepath.Join(m.share, "quorate.yaml"), []byte(text), 0o644); err != nil {
			return fmt.Errorf("write the configuration of %s: %w", m.name, err)
		}
	}
	return nil
}

// settle returns when every node says that all is well, and somebody answers.
func (c *cluster) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	for {
		err := c.well(ctx)
		if err == nil && c.probe.owner() != "" {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until the cluster is well: %w: %w", ctx.Err(), err)
		case <-time.After(askStatus):
		}
	}
}

// well asks every node, and says what is wrong.
func (c *cluster) well(ctx context.Context) error {
	said := make([]error, len(c.machines))
	kinds := make([]string, len(c.machines))
	var g errgroup.Group
	for i, m := range c.machines {
		g.Go(func() error {
			var st struct {
				Verdict       string `json:"verdict"`
				Error         string `json:"error"`
				FenceAttached string `json:"fence_attached"`
				Findings      []struct {
					What string `json:"what"`
				} `json:"findings"`
			}
			out, err := m.do(ctx, "quorate status --json 2>/dev/null || [ $? = 1 ]")
			if err == nil {
				err = json.Unmarshal([]byte(out), &st)
			}
			onlyClaims := len(st.Findings) > 0
			for _, f := range st.Findings {
				onlyClaims = onlyClaims && strings.Contains(f.What, "claimed")
			}
			if err == nil && st.Verdict != "ok" && !(c.claimsExpected && onlyClaims) {
				err = fmt.Errorf("%s says %s: %s %v", m.name, st.Verdict, st.Error, st.Findings)
			}
			said[i] = err
			kinds[i] = st.FenceAttached
			return nil
		})
	}
	_ = g.Wait() // their errors are in said
	c.kind = kinds[0]
	return errors.Join(said...)
}

// owner returns the machine that answers for the address.
func (c *cluster) owner() (*machine, error) {
	name := c.probe.owner()
	for _, m := range c.machines {
		if m.name == name {
			return m, nil
		}
	}
	return nil, fmt.Errorf("the owner is %q, and that is no machine here", name)
}

// awaitOther returns when another machine than m answers.
func (c *cluster) awaitOther(ctx context.Context, m *machine) error {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	for {
		if o := c.probe.owner(); o != "" && o != m.name {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("nobody took over from %s: %w", m.name, ctx.Err())
		case <-time.After(lookEvery):
		}
	}
}
