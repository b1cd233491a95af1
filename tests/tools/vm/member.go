package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// memberConfig is the configuration of a node in runMember. The hook records its SELinux context on the
// emulated machine, and does nothing on the native nodes, which share this machine's files.
const memberConfig = `cluster: vm
node: n%[1]d
address: 10.0.0.%[1]d:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
lease: %[2]s
vips:
  web:
    interface: eth0
    addresses: [%[3]s, %[4]s]
    vrrp: {id: 51, interval: 4s}
    hooks: {active: [/bin/sh, -c, '[ "$(hostname)" != n3 ] || cat /proc/self/attr/current >/run/quorate/hook-context || :']}
`

const memberInstallScript = `
install -m 600 /share/cluster.key /etc/quorate/
install -m 644 /share/n3/quorate.yaml /etc/quorate/
quorate check
`

// A mixedCluster has the emulated machine n3 beside two native nodes, which cost hardly any CPU time.
type mixedCluster struct {
	*cluster
	binary, socket string // for commands on n1
}

// runMember tests one emulated machine as a full member. It must load the fence, serve an IPv4 and an IPv6
// VIP, fall silent when its daemon freezes, and serve again after a restart from its data directory.
func (r *report) runMember(ctx context.Context, l *lab.Lab, opt options, img image, share string) error {
	r.logf("booting a machine with Linux %s", r.Linux)
	m, err := newMachine(l, nodes, img)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.Go(func() error { return m.boot(ctx) })
	g.Go(func() error { return img.compile(ctx, share) })
	if err := g.Wait(); err != nil {
		return err
	}
	c, err := startNativeNodes(l, m, opt, share)
	if err != nil {
		return err
	}
	defer c.probe.close()
	from := lab.Now()
	for _, step := range []struct {
		name string
		run  func(context.Context, *machine) error
	}{
		{"installing quorate", script(img.install + memberInstallScript + img.start)},
		{"moving the VIPs to the machine", c.moveTo},
		{"freezing its daemon", script("kill -STOP $(pidof quorate)")},
		{"waiting for a failover", c.awaitFailover},
		{"restarting its daemon", script(img.restart)},
		{"moving the VIPs back", c.moveTo},
		{"verifying the platform", script("ip address | grep -F " + lab.VIP6.String() + "\n" + img.verify)},
	} {
		r.logf("%s", step.name)
		if err := step.run(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	r.Whole, err = c.probe.evaluate(from, lab.Now())
	r.logf("  since before the cluster formed: %s", r.Whole)
	return err
}

// startNativeNodes writes the files of all nodes, and starts n1, n2 and the probe.
func startNativeNodes(l *lab.Lab, m *machine, opt options, share string) (*mixedCluster, error) {
	if err := generateKey(opt.binary, share); err != nil {
		return nil, err
	}
	config := func(n int) string { return fmt.Sprintf(memberConfig, n, opt.lease, lab.VIP4, lab.VIP6) }
	text := config(m.number) + "key_file: /etc/quorate/cluster.key\n"
	if err := os.WriteFile(filepath.Join(m.share, "quorate.yaml"), []byte(text), 0o644); err != nil {
		return nil, fmt.Errorf("write the configuration of %s: %w", m.name, err)
	}
	names := namesByMAC([]*machine{m})
	for n := 1; n < m.number; n++ {
		h, err := l.AddHost(fmt.Sprint("n", n), n)
		if err != nil {
			return nil, err
		}
		names[h.MAC] = h.Name
		base := filepath.Join(l.Dir(), h.Name)
		text := config(n) + fmt.Sprintf("key_file: %s/cluster.key\ndata_dir: %s.data\nsocket: %[2]s.sock\n", share, base)
		if err := os.WriteFile(base+".yaml", []byte(text), 0o644); err != nil {
			return nil, fmt.Errorf("write the configuration of %s: %w", h.Name, err)
		}
		if _, err := h.Start(lab.Command{Name: "quorate", Args: []string{opt.binary, "run", "--config", base + ".yaml"}}); err != nil {
			return nil, err
		}
	}
	outside, err := l.AddHost("outside", lab.MaxHost)
	if err != nil {
		return nil, err
	}
	p, err := startProbe(outside, lab.VIP4.Addr(), names)
	return &mixedCluster{&cluster{probe: p}, opt.binary, filepath.Join(l.Dir(), "n1.sock")}, err
}

// moveTo waits until m is a ready voter, and makes it the owner.
func (c *mixedCluster) moveTo(ctx context.Context, m *machine) error {
	return await(ctx, m.name+" to serve the VIP", statusInterval, func(ctx context.Context) error {
		if _, err := lab.RunCLI(ctx, c.binary, "status", "--wait", "30s", "--socket", c.socket); err != nil {
			return err
		}
		if c.probe.owner() == m.name {
			return nil
		}
		out, err := lab.RunCLI(ctx, c.binary, "move", lab.Group, m.name, "--socket", c.socket)
		return fmt.Errorf("%q answers for the VIP; the last move printed %q (error: %v)", c.probe.owner(), out, err)
	})
}
