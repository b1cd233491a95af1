package interop

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// gatedHooks run for as long as the test wants. Each appends its node and state to the file "began",
// and waits while the file "hold-STATE" exists. before_active then fails if "broken" exists.
const gatedHooks = `hooks:
  before_active: [/bin/sh, -c, '%[1]s; test ! -e broken']
  backup: [/bin/sh, -c, '%[1]s']
  timeout: 5m
`

const gate = `cd %s; echo $QUORATE_NODE $QUORATE_STATE >>began; while [ -e hold-$QUORATE_STATE ]; do sleep 0.1; done`

// A beforeActiveTest has a cluster with one dual-stack group that has gatedHooks, and keepalived as
// an outside Backup router.
type beforeActiveTest struct {
	t       *testing.T
	retry   eventually.RetryFunc
	dir     string
	cluster *lab.Cluster
	router  *lab.Host      // keepalived's host
	watch   *lab.VRRPWatch // of router
}

// TestBeforeActiveBesideKeepalived verifies that keepalived stays Backup during slow hooks, and that
// it serves the VIPs without interruption while before_active fails on every node.
func TestBeforeActiveBesideKeepalived(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, vmac := range []bool{false, true} {
		t.Run(fmt.Sprintf("vmac=%t", vmac), func(t *testing.T) {
			t.Parallel()
			eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
				bt := newBeforeActiveTest(t, retry, vmac)
				bt.moveSlowly()
				bt.failEverywhere()
			})
		})
	}
}

func newBeforeActiveTest(t *testing.T, retry eventually.RetryFunc, vmac bool) *beforeActiveTest {
	t.Helper()
	l := lab.NewForTest(t)
	bt := &beforeActiveTest{t: t, retry: retry, dir: l.Dir(), router: addHost(t, l, "outside", 104)}
	outside := startKeepalived(t, bt.router, nil)
	bt.watch = must.Get(bt.router.StartVRRPWatch(lab.VIP4.Addr(), lab.VIP6.Addr()))(t)
	bt.cluster = must.Get(lab.NewCluster(t.Context(), l, lab.ClusterOptions{
		Binary:         must.Get(build())(t),
		Nice:           lab.PackagedNice,
		IPv6:           true,
		AdvertInterval: failoverInterval,
		Lease:          longLease,
		ProbeInterval:  4 * lab.DefaultPeriod,
		ClientInterval: 10 * lab.DefaultPeriod,
		ExtraGroupKeys: fmt.Sprintf("vmac: %t\n", vmac) + fmt.Sprintf(gatedHooks, fmt.Sprintf(gate, bt.dir)),
	}))(t)
	for _, n := range bt.cluster.Nodes {
		must.Do(t, n.Start())
		t.Cleanup(func() { checkNoPanic(t, n.Process()) })
	}
	bt.awaitServedByCluster()
	var configs []peerConfig
	for _, v := range bt.cluster.VIPs() {
		addrs := []netip.Prefix{v}
		virtual := virtualRouter{vrid: lab.VRID, version: 3, addresses: addrs, interval: failoverInterval, vmac: vmac}
		configs = append(configs, peerConfig{
			virtual: virtual, priority: outsidePriority, interval: failoverInterval, vips: addrs,
		})
	}
	must.Do(t, outside.configure(configs))
	return bt
}

// moveSlowly moves the group with a stop hook and a before_active hook that each outlast
// keepalived's down interval.
func (bt *beforeActiveTest) moveSlowly() {
	t := bt.t
	t.Helper()
	owner := must.Get(bt.cluster.Owner(t.Context()))(t)
	next := bt.cluster.OtherNode(owner)
	bt.remove("began")
	bt.create("hold-backup", "hold-before_active")
	began := lab.Now()
	bt.startMove(next)

	bt.awaitHook(owner, "backup")
	released := lab.Now()
	pause(maxDownTimer)
	if bt.hasBegun(next, "before_active") {
		bt.retry("before_active began on %s during the stop hook on %s, want it to wait", next.Name, owner.Name)
	}
	bt.remove("hold-backup")
	bt.awaitHook(next, "before_active")
	pause(maxDownTimer)
	bt.checkNoNodeServes(released)
	if bt.watch.WasActive(began, lab.Now()) {
		bt.retry("keepalived left Backup during the hooks; its adverts: %+v", bt.watch.Adverts(began, lab.Now()))
	} else {
		bt.checkVIPsDownSince(released)
	}
	bt.remove("hold-before_active")
	bt.awaitServedByCluster()
}

// checkVIPsDownSince verifies that no host has replied for a VIP.
func (bt *beforeActiveTest) checkVIPsDownSince(since lab.Instant) {
	t := bt.t
	t.Helper()
	for _, p := range bt.probes() {
		if p.Trace().HasReplySince(since) {
			t.Errorf("a host replied for %s before before_active had finished, want no replies", p.Target())
		}
	}
}

// checkNoNodeServes verifies that no node has a VIP, or has replied for one from its own MAC
// address. Unlike checkVIPsDownSince, it also applies while keepalived is Active.
func (bt *beforeActiveTest) checkNoNodeServes(since lab.Instant) {
	t := bt.t
	t.Helper()
	isFromNode := func(r lab.Reply) bool { return r.Sent >= since && bt.cluster.Node(r.Host) != nil }
	for _, p := range bt.probes() {
		if slices.ContainsFunc(p.Trace().Replies, isFromNode) {
			t.Errorf("a node replied for %s before before_active had finished, want no replies", p.Target())
		}
	}
	for _, n := range bt.cluster.Nodes {
		if got := bt.countVIPs(n.Host); got > 0 {
			t.Errorf("%s has %d VIPs before before_active has finished, want none", n.Name, got)
		}
	}
}

// failEverywhere breaks the before_active hook and forces a takeover. keepalived must take the VIPs,
// keep them during a retry, and give them back once the hook succeeds.
func (bt *beforeActiveTest) failEverywhere() {
	t := bt.t
	t.Helper()
	owner := must.Get(bt.cluster.Owner(t.Context()))(t)
	bt.create("broken")
	bt.startMove(bt.cluster.OtherNode(owner))
	until(t, "keepalived has the VIPs", time.Minute, func() bool { return bt.countVIPs(bt.router) == 2 })

	bt.create("hold-before_active")
	bt.remove("began")
	until(t, "a node retries before_active", time.Minute, func() bool {
		return strings.Contains(bt.read("began"), "before_active")
	})
	retried := lab.Now()
	pause(2 * failoverInterval)
	bt.checkNoNodeServes(retried)
	if got := bt.countVIPs(bt.router); got != 2 {
		bt.retry("keepalived has %d VIPs during a retry of before_active, want it to keep both", got)
	}

	bt.remove("broken", "hold-before_active")
	until(t, "keepalived has released the VIPs", time.Minute, func() bool { return bt.countVIPs(bt.router) == 0 })
	bt.awaitServedByCluster()
	must.Do(t, bt.watch.Err())
}

// startMove moves the group to n, and does not wait for the VIPs to come up.
func (bt *beforeActiveTest) startMove(n *lab.Node) {
	t := bt.t
	t.Helper()
	epoch := func() uint64 {
		group, _ := must.Get(n.APIStatus(t.Context()))(t).Group()
		return group.Epoch
	}
	before := epoch()
	until(t, "the group is assigned to "+n.Name, time.Second, func() bool {
		// The command reports a failure, because the VIPs are still down when it times out.
		_, _ = lab.RunCLI(t.Context(), n.Binary, "move", lab.Group, n.Name, "--timeout", "500ms", "--socket", n.Socket)
		return epoch() > before
	})
}

// countVIPs returns the number of VIPs on all interfaces of a host.
func (bt *beforeActiveTest) countVIPs(h *lab.Host) (n int) {
	addrs, _ := h.Netlink().AddrList(nil, netlink.FAMILY_ALL) // fails only if interrupted by a change
	for _, a := range addrs {
		if ip, _ := netip.AddrFromSlice(a.IP); slices.Contains(bt.cluster.VIPAddrs(), ip.Unmap()) {
			n++
		}
	}
	return n
}

// awaitServedByCluster waits until a node is active and the probes get replies. Cluster.WaitHealthy
// cannot tell the nodes apart if they share a virtual MAC address.
func (bt *beforeActiveTest) awaitServedByCluster() {
	bt.t.Helper()
	must.Get(bt.cluster.Owner(bt.t.Context()))(bt.t)
	since := lab.Now()
	for _, p := range bt.probes() {
		until(bt.t, fmt.Sprintf("a host replies for %s", p.Target()), time.Second, func() bool {
			return p.Trace().HasReplySince(since)
		})
	}
}

func (bt *beforeActiveTest) probes() []*lab.Probe {
	return []*lab.Probe{bt.cluster.Probes4[0], bt.cluster.Probes6[0]}
}

func (bt *beforeActiveTest) awaitHook(n *lab.Node, hook string) {
	bt.t.Helper()
	until(bt.t, hook+" begins on "+n.Name, time.Second, func() bool { return bt.hasBegun(n, hook) })
}

func (bt *beforeActiveTest) hasBegun(n *lab.Node, hook string) bool {
	return strings.Contains(bt.read("began"), n.Name+" "+hook+"\n")
}

func (bt *beforeActiveTest) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(bt.dir, name)) // the file is missing until a hook begins
	return string(b)
}

func (bt *beforeActiveTest) create(names ...string) {
	for _, name := range names {
		must.Do(bt.t, os.WriteFile(filepath.Join(bt.dir, name), nil, 0o600))
	}
}

func (bt *beforeActiveTest) remove(names ...string) {
	for _, name := range names {
		must.Do(bt.t, os.RemoveAll(filepath.Join(bt.dir, name)))
	}
}
