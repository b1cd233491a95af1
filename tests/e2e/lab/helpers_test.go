package lab

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// slowProbes is the ProbeInterval for tests whose subject is not a handover of the default group.
// Probes are the largest CPU cost of the test process, because every host processes each request.
// A move and its reversal must be more than three intervals apart; see judge.go.
const slowProbes = 4 * DefaultPeriod

// newCluster creates a cluster without starting its nodes. The test fails if the probes ever saw
// two owners, or if a daemon panicked. The lease is LongLease unless opt sets one, which only a test
// about lease expiry should do.
func newCluster(t *testing.T, opt ClusterOptions) *Cluster {
	t.Helper()
	l := NewForTest(t)
	path := need(buildQuorate())(t)
	if opt.Lease == 0 {
		opt.Lease = LongLease
		opt.AdvertInterval = LongAdvertInterval
	}
	opt.Binary = path
	opt.Nice = PackagedNice
	opt.StablePeriod = cmp.Or(opt.StablePeriod, 500*time.Millisecond)
	opt.ClientInterval = 10 * DefaultPeriod // what the client notices is judged in seconds here, and two owners are seen by the probes
	c := need(NewCluster(t.Context(), l, opt))(t)
	t.Cleanup(func() { judgeWhole(t, c) })
	return c
}

// formedCluster is newCluster, started and formed.
func formedCluster(t *testing.T, opt ClusterOptions) *Cluster {
	t.Helper()
	c := newCluster(t, opt)
	for _, n := range c.Nodes {
		must(t, n.Start())
	}
	healthy(t, c)
	return c
}

// hasDisks reports whether this machine can mount a file as a disk.
func hasDisks(t *testing.T) bool {
	t.Helper()
	l := NewForTest(t)
	path := filepath.Join(l.dir, l.id+"-disks")
	must(t, os.Mkdir(path, 0o700))
	_, err := l.NewDisk(path)
	if errors.Is(err, ErrNoDisks) {
		return false
	}
	must(t, err)
	return true
}

func healthy(t *testing.T, c *Cluster) {
	t.Helper()
	must(t, c.WaitHealthy(t.Context(), eventually.Slack))
}

// waitUntilFaultTolerant waits until the cluster is healthy and every node reports that it tolerates
// a failure. A node that has restarted does not vote for one lease.
func waitUntilFaultTolerant(t *testing.T, c *Cluster) {
	t.Helper()
	healthy(t, c)
	for _, n := range c.Nodes {
		until(t, n.Name+" reports that the cluster tolerates a failure", c.opt.Lease, func() bool {
			return diagnose.WaitReason(fullStatus(t, n)) == ""
		})
	}
}

func ownerOf(t *testing.T, c *Cluster) *Node {
	t.Helper()
	return need(c.Owner(t.Context()))(t)
}

// judgeWhole judges everything since the cluster's observers were started.
func judgeWhole(t *testing.T, c *Cluster) {
	t.Helper()
	v, err := c.Judge(0, Now())
	if err != nil {
		t.Error(err)
	}
	if v.TwoOwners != 0 {
		t.Errorf("from start to end: %v with two owners at %v", v.TwoOwners, v.Overlaps)
	}
	for _, n := range c.Nodes {
		if n.proc != nil {
			noPanic(t, n.proc)
		}
	}
}

// without is the cluster as its other nodes should see it.
func (c *Cluster) without(n *Node) *Cluster {
	rest := *c
	rest.Nodes = nil
	for _, other := range c.Nodes {
		if other != n {
			rest.Nodes = append(rest.Nodes, other)
		}
	}
	return &rest
}

// output is what a process has printed so far, in all its lives.
func output(t *testing.T, p *Process) string {
	t.Helper()
	b := need(os.ReadFile(p.Log))(t)
	return string(b)
}

func noPanic(t *testing.T, p *Process) {
	t.Helper()
	for _, sign := range []string{"panic:", "fatal error:", "DATA RACE", "goroutine 1 ["} {
		if strings.Contains(output(t, p), sign) {
			t.Errorf("%s: its log has %q:\n%s", p.Name, sign, output(t, p))
		}
	}
}

// logged waits until a node's log has all the words.
func logged(t *testing.T, n *Node, limit time.Duration, words ...string) {
	t.Helper()
	until(t, n.Name+" logs "+strings.Join(words, ", "), limit, func() bool {
		return hasAll(output(t, n.proc), words...)
	})
}

func hasAll(text string, words ...string) bool {
	for _, w := range words {
		if !strings.Contains(text, w) {
			return false
		}
	}
	return true
}

// status returns the status of a running node, and waits for it if the node is busy.
func status(t *testing.T, n *Node) (s Status) {
	t.Helper()
	getStatus(t, n, &s)
	return s
}

// fullStatus is like status, but returns all fields.
func fullStatus(t *testing.T, n *Node) (s nodestatus.Status) {
	t.Helper()
	getStatus(t, n, &s)
	return s
}

func getStatus(t *testing.T, n *Node, into any) {
	t.Helper()
	for deadline := Now().Add(eventually.Slack); ; pause(pollInterval) {
		err := GetJSON(t.Context(), n.Socket, "/v1/status", into)
		if err == nil {
			return
		}
		if Now() > deadline {
			t.Fatalf("get the status of %s: %v", n.Name, err)
		}
	}
}

// edit replaces text in a node's configuration; old must be there.
func edit(t *testing.T, n *Node, old, with string) {
	t.Helper()
	b := need(os.ReadFile(n.Config))(t)
	if !strings.Contains(string(b), old) {
		t.Fatalf("the configuration of %s has no %q:\n%s", n.Name, old, b)
	}
	must(t, os.WriteFile(n.Config, []byte(strings.Replace(string(b), old, with, 1)), 0o644))
}

// addNode makes one more node, which lists itself among the peers.
func addNode(t *testing.T, c *Cluster, name string, i int) *Node {
	t.Helper()
	n := need(c.makeNode(name, i))(t)
	must(t, n.Host.ServeEcho())
	edit(t, n, "peers: [", "peers: ["+n.Host.IPv4.String()+":7950, ")
	return n
}

// call runs a command inside the host and returns its exit code and all it printed.
func call(t *testing.T, h *Host, args ...string) (code int, out string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	var buf bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout = &buf
	cmd.Stderr = &buf
	must(t, h.Do(cmd.Start))
	err := cmd.Wait()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return cmd.ProcessState.ExitCode(), buf.String()
}

// fenced lists the host's devices that have a BPF program in traffic control.
func fenced(t *testing.T, h *Host) (devices []string) {
	t.Helper()
	must(t, h.Do(func() error {
		list, err := net.Interfaces()
		if err != nil {
			return err
		}
		for _, ifi := range list {
			has, err := hasPrograms(ifi.Index)
			if err != nil {
				return err
			}
			if has {
				devices = append(devices, ifi.Name)
			}
		}
		return nil
	}))
	return devices
}

func hasPrograms(index int) (bool, error) {
	for _, side := range []ebpf.AttachType{ebpf.AttachTCXIngress, ebpf.AttachTCXEgress} {
		r, err := link.QueryPrograms(link.QueryOptions{Target: index, Attach: side})
		if err != nil && !errors.Is(err, ebpf.ErrNotSupported) && !errors.Is(err, unix.EINVAL) {
			return false, err
		}
		if err == nil && len(r.Programs) > 0 {
			return true, nil
		}
	}
	qdiscs, err := netlink.QdiscList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}})
	if err != nil {
		return false, err
	}
	for _, q := range qdiscs {
		if q.Type() == "clsact" && q.Attrs().LinkIndex == index {
			return true, nil
		}
	}
	return false, nil
}

func holds(t *testing.T, n *Node, ip netip.Addr) bool {
	t.Helper()
	_, held, err := n.Host.LookupAddress(ip)
	must(t, err)
	return held
}

// onlyOwnerHolds waits until the group's addresses are on the owner and nowhere else.
func onlyOwnerHolds(t *testing.T, c *Cluster) {
	t.Helper()
	until(t, "only the owner has the VIPs", 15*time.Second, func() bool {
		owner := ownerOf(t, c)
		for _, n := range c.Nodes {
			for _, vip := range c.vipAddrs() {
				if holds(t, n, vip) != (n == owner) {
					return false
				}
			}
		}
		return true
	})
}

// quietFrom checks that a host answered no question that was sent after an instant.
func quietFrom(t *testing.T, c *Cluster, h *Host, end Instant) {
	t.Helper()
	for _, p := range append(c.Probes4[:1:1], c.Probes6...) {
		tr := p.Trace()
		must(t, p.Err())
		for _, a := range tr.Replies {
			if a.Host == h.Name && a.Sent >= end {
				t.Errorf("%s answered for %s %v after it had to be quiet", h.Name, tr.Target, a.Sent.Sub(end))
				break
			}
		}
	}
}

// mountTmpfs puts a file system of its own under a path for as long as the test runs.
func mountTmpfs(t *testing.T, path string, flags uintptr, options string) {
	t.Helper()
	must(t, unix.Mount("quorate-lab", path, "tmpfs", flags, options))
	t.Cleanup(func() {
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// filter loads a script into the host's own packet filter.
func filter(t *testing.T, h *Host, script string) {
	t.Helper()
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	must(t, h.Do(cmd.Start))
	if err := cmd.Wait(); err != nil {
		t.Fatalf("nft on %s: %v: %s", h.Name, err, &out)
	}
}
