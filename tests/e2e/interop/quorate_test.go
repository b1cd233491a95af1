package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	// quoratePriority is the priority in quorate's adverts.
	quoratePriority = 150
	// longLease is the longest lease that the VRRPv3 advert interval allows. It suits a machine
	// that is busy with many networks.
	longLease = 500 * time.Millisecond
)

// A node is one quorate daemon.
type node struct {
	host   *lab.Host
	binary string
	config string // path
	socket string // path
	proc   *lab.Process
}

// A fleet is quorate's side of a network: a cluster, or one standalone router.
type fleet struct {
	mode  mode
	nodes []*node
}

// newFleet writes the hosts' configuration files and starts nothing. Only a cluster uses lease.
func newFleet(
	t *testing.T, l *lab.Lab, m mode, hosts []*lab.Host, peer *lab.Host, lease time.Duration, all []virtualRouter,
) *fleet {
	t.Helper()
	binary := must.Get(build())(t)
	f := &fleet{mode: m}
	key := filepath.Join(l.Dir(), "cluster.key")
	if m == cluster {
		out, err := exec.Command(binary, "keygen", "--out", key).CombinedOutput()
		if err != nil {
			t.Fatalf("quorate keygen: %v: %s", err, out)
		}
	}
	for _, h := range hosts {
		base := filepath.Join(l.Dir(), h.Name)
		n := &node{host: h, binary: binary, config: base + ".yaml", socket: base + ".sock"}
		text := fmt.Sprintf("node: %s\nsocket: %s.sock\n", h.Name, base)
		switch m {
		case cluster:
			must.Do(t, os.Mkdir(base, 0o700))
			text += fmt.Sprintf("cluster: interop\naddress: %s:7950\npeers: [%s]\nkey_file: %s\ndata_dir: %s\nlease: %v\n",
				h.IPv4, strings.Join(peerAddresses(hosts), ", "), key, base, lease)
		case standalone:
			text += "election: vrrp\n"
		}
		text += "vips:\n" + groupsYAML(all, append(hosts[:len(hosts):len(hosts)], peer))
		must.Do(t, os.WriteFile(n.config, []byte(text), 0o644))
		f.nodes = append(f.nodes, n)
	}
	return f
}

func peerAddresses(hosts []*lab.Host) (out []string) {
	for _, h := range hosts {
		out = append(out, h.IPv4.String()+":7950")
	}
	return out
}

// groupsYAML returns the entries of the vips section. routers lists all VRRP routers on the LAN.
func groupsYAML(all []virtualRouter, routers []*lab.Host) string {
	var b strings.Builder
	for _, v := range all {
		var addrs []string
		for _, a := range v.addresses {
			addrs = append(addrs, a.String())
		}
		fmt.Fprintf(&b, "  r%d:\n    addresses: [%s]\n    interface: eth0\n", v.vrid, strings.Join(addrs, ", "))
		if v.vmac {
			b.WriteString("    vmac: true\n")
		}
		if v.preempt != "" {
			fmt.Fprintf(&b, "    preempt: %s\n", v.preempt)
		}
		version := strconv.Itoa(v.version)
		if v.alsoV2 {
			version = "both"
		}
		fmt.Fprintf(&b, "    vrrp:\n      id: %d\n      version: %s\n      priority: %d\n      interval: %v\n",
			v.vrid, version, quoratePriority, v.interval)
		if v.checksum != "" {
			fmt.Fprintf(&b, "      checksum: %s\n", v.checksum)
		}
		if v.outranked != "" {
			fmt.Fprintf(&b, "      outranked: %s\n", v.outranked)
		}
		if v.password != "" {
			fmt.Fprintf(&b, "      password: %s\n", v.password)
		}
		if v.unicast {
			var peers []string
			for _, h := range routers {
				peers = append(peers, hostAddress(h, v).String())
			}
			fmt.Fprintf(&b, "      unicast: [%s]\n", strings.Join(peers, ", "))
		}
	}
	return b.String()
}

// start starts all daemons, and waits until their APIs respond.
func (f *fleet) start(ctx context.Context) error {
	for _, n := range f.nodes {
		p, err := n.host.Start(lab.Command{
			Name: "quorate",
			Nice: lab.PackagedNice,
			Args: []string{n.binary, "run", "--config", n.config},
		})
		if err != nil {
			return err
		}
		n.proc = p
	}
	for _, n := range f.nodes {
		for _, err := n.outsideRouters(ctx); err != nil; _, err = n.outsideRouters(ctx) {
			if !n.proc.Running() {
				log, _ := os.ReadFile(n.proc.Log)
				return fmt.Errorf("quorate on %s exited during startup: %w; its log:\n%s", n.host.Name, n.proc.Wait(0), log)
			}
			if serr := lab.Sleep(ctx, 10*time.Millisecond); serr != nil {
				return errors.Join(serr, err)
			}
		}
	}
	return nil
}

// stop shuts down all daemons cleanly and concurrently.
func (f *fleet) stop() error {
	errs := make([]error, len(f.nodes))
	var wg sync.WaitGroup
	for i, n := range f.nodes {
		wg.Go(func() { errs[i] = n.proc.Stop(15 * time.Second) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// node returns the node on the named host, or nil.
func (f *fleet) node(host string) *node {
	for _, n := range f.nodes {
		if n.host.Name == host {
			return n
		}
	}
	return nil
}

// A routerStatus is the part of `quorate vrrp --json` that describes one neighbouring router.
type routerStatus struct {
	VRID        uint8
	Insider     bool
	Refused     uint64
	LastRefusal *struct{ Reason string } `json:"last_refusal"`
	Differences []struct{ Field string }
}

// outsideRouters returns the routers outside the cluster that the node has seen, by VRID.
func (n *node) outsideRouters(ctx context.Context) (map[uint8][]routerStatus, error) {
	var v struct{ Neighbours []routerStatus }
	if err := lab.GetJSON(ctx, n.socket, "/v1/vrrp", &v); err != nil {
		return nil, fmt.Errorf("get the VRRP neighbours of %s: %w", n.host.Name, err)
	}
	out := map[uint8][]routerStatus{}
	for _, r := range v.Neighbours {
		if !r.Insider {
			out[r.VRID] = append(out[r.VRID], r)
		}
	}
	return out, nil
}

// checkNoPanic fails the test if the log of a process reports a crash or a data race.
func checkNoPanic(t *testing.T, p *lab.Process) {
	t.Helper()
	if p == nil {
		return
	}
	log := must.Get(os.ReadFile(p.Log))(t)
	for _, sign := range []string{"panic:", "fatal error:", "DATA RACE", "goroutine 1 ["} {
		if strings.Contains(string(log), sign) {
			t.Errorf("the log of %s contains %q, want no crash or data race:\n%s", p.Name, sign, log)
		}
	}
}
