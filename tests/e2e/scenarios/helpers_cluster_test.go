package scenarios

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

var waitUntil = eventually.True

// maxStall is how long a busy machine may stall without failing a test. Tighter limits are checked
// in virtual time (tests/sim) and by make demo. The tests here only check that nothing waits for an
// event that never comes.
const maxStall = 5 * time.Second

// slowProbes is the ProbeInterval for tests whose subject is not a handover of the default group.
// Probes are the largest CPU cost of the test process, because every host processes each request.
const slowProbes = 4 * lab.DefaultPeriod

// newCluster creates a cluster without starting its nodes. The test fails if the probes ever saw
// two owners, or if a daemon panicked. The lease is LongLease unless opt sets one, which only a
// test about lease expiry should do.
func newCluster(t *testing.T, opt lab.ClusterOptions) *lab.Cluster {
	t.Helper()
	l := lab.NewForTest(t)
	binary := must.Get(buildQuorate())(t)
	if opt.Lease == 0 {
		opt.Lease = lab.LongLease
		opt.AdvertInterval = lab.LongAdvertInterval
	}
	opt.Binary = binary
	opt.Nice = lab.PackagedNice
	opt.StablePeriod = cmp.Or(opt.StablePeriod, 500*time.Millisecond)
	// Tests allow the client outages of seconds, and it is the probes that detect two owners.
	opt.ClientInterval = 10 * lab.DefaultPeriod
	c := must.Get(lab.NewCluster(t.Context(), l, opt))(t)
	t.Cleanup(func() { checkWholeRun(t, c) })
	return c
}

// formedCluster is like newCluster, but also starts the nodes and waits until they are healthy.
func formedCluster(t *testing.T, opt lab.ClusterOptions) *lab.Cluster {
	t.Helper()
	c := newCluster(t, opt)
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	return c
}

// hasDisks reports whether this machine can mount a file as a disk.
func hasDisks(t *testing.T) bool {
	t.Helper()
	l := lab.NewForTest(t)
	path := filepath.Join(l.Dir(), l.ID()+"-disks")
	must.Do(t, os.Mkdir(path, 0o700))
	_, err := l.NewDisk(path)
	if errors.Is(err, lab.ErrNoDisks) {
		return false
	}
	must.Do(t, err)
	return true
}

func waitHealthy(t *testing.T, c *lab.Cluster) {
	t.Helper()
	must.Do(t, c.WaitHealthy(t.Context(), eventually.Slack))
}

// waitBetweenHandovers keeps two handovers far enough apart that the probes can tell a move and its
// reversal from two owners. A test that calls waitHealthy between handovers needs no other wait.
func waitBetweenHandovers(c *lab.Cluster) {
	time.Sleep(lab.MinTenure(c.Options().ProbeInterval))
}

// waitUntilFaultTolerant waits until the cluster is healthy and every node reports that it
// tolerates a failure. A node that has restarted does not vote for one lease.
func waitUntilFaultTolerant(t *testing.T, c *lab.Cluster) {
	t.Helper()
	waitHealthy(t, c)
	for _, n := range c.Nodes {
		waitUntil(t, n.Name+" reports that the cluster tolerates a failure", c.Options().Lease, func() bool {
			return diagnose.WaitReason(fullStatus(t, n)) == ""
		})
	}
}

func ownerOf(t *testing.T, c *lab.Cluster) *lab.Node {
	t.Helper()
	return must.Get(c.Owner(t.Context()))(t)
}

// checkWholeRun fails the test if the probes have ever seen two owners, or if a daemon has
// panicked. Unlike the check of lab.NewForTest, it also counts replies from hosts outside the cluster.
func checkWholeRun(t *testing.T, c *lab.Cluster) {
	t.Helper()
	v, err := c.Judge(0, lab.Now())
	if err != nil {
		t.Error(err)
	}
	if v.TwoOwners != 0 {
		t.Errorf("during the whole test, the VIP had two owners for %v (at %v), want never", v.TwoOwners, v.Overlaps)
	}
	for _, n := range c.Nodes {
		if n.Process() != nil {
			checkNoPanic(t, n.Process())
		}
	}
}

// addNode creates an additional node, which lists itself among its peers.
func addNode(t *testing.T, c *lab.Cluster, name string, i int) *lab.Node {
	t.Helper()
	n := must.Get(c.NewNode(name, i))(t)
	must.Do(t, n.Host.ServeEcho())
	editConfig(t, n, "peers: [", "peers: ["+n.Host.IPv4.String()+":7950, ")
	return n
}

// waitOnlyOwnerHasVIPs waits until the group's VIPs are on the owner and on no other node.
func waitOnlyOwnerHasVIPs(t *testing.T, c *lab.Cluster) {
	t.Helper()
	waitUntil(t, "only the owner has the VIPs", 15*time.Second, func() bool {
		owner := ownerOf(t, c)
		for _, n := range c.Nodes {
			for _, vip := range c.VIPAddrs() {
				if hasAddress(t, n, vip) != (n == owner) {
					return false
				}
			}
		}
		return true
	})
}

// checkNoRepliesSince checks that a host has not replied to any probe request sent at or after end.
func checkNoRepliesSince(t *testing.T, c *lab.Cluster, h *lab.Host, end lab.Instant) {
	t.Helper()
	for _, p := range outsideProbes(c) {
		tr := p.Trace()
		must.Do(t, p.Err())
		for _, a := range tr.Replies {
			if a.Host == h.Name && a.Sent >= end {
				t.Errorf("%s replied to a request for %s sent %v after its deadline, want no replies after the deadline",
					h.Name, tr.Target, a.Sent.Sub(end))
				break
			}
		}
	}
}

// outsideProbes returns the outside IPv4 probe and the IPv6 probes.
func outsideProbes(c *lab.Cluster) []*lab.Probe { return slices.Concat(c.Probes4[:1], c.Probes6) }

// checkNoReplies waits until an observer has sent 30 more requests, and checks that none got a
// reply.
func checkNoReplies(t *testing.T, observer string, tr func() lab.Trace) {
	t.Helper()
	since := lab.Now().Add(50 * time.Millisecond) // frames in flight may still arrive
	waitUntil(t, observer+" has sent 30 requests", 10*time.Second, func() bool {
		sent := tr().Requests
		return len(sent) > 30 && sent[len(sent)-30] > since
	})
	if tr().HasReplySince(since) {
		t.Errorf("%s got a reply, want none", observer)
	}
}

// waitForLevel waits until the cluster has reached the given format version.
func waitForLevel(t *testing.T, c *lab.Cluster, level uint8) {
	t.Helper()
	desc := fmt.Sprintf("quorate members shows the cluster format version %d", level)
	waitUntil(t, desc, eventually.Slack, func() bool {
		return strings.Contains(mustCLI(t, c, c.Nodes[0], "members"), fmt.Sprintf(" level %d\n", level))
	})
}

// waitForHellos waits until the nodes of a healthy cluster have exchanged hello frames on the client
// LAN. The status does not show that.
func waitForHellos() { time.Sleep(5 * time.Second) }
