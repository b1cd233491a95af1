package scenarios

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

var until = eventually.True

// hiccup is how long a busy machine may stand still without failing a test. What is to be quicker
// is measured in virtual time (tests/sim), and by make demo; here it is seen that nothing waits for
// something that does not come.
const hiccup = 5 * time.Second

// slowProbes is the ProbeInterval for tests whose subject is not a handover of the default group.
// Probes are the largest CPU cost of the test process, because every host processes each request.
// A move and its reversal must be more than three intervals apart; see tests/e2e/lab/judge.go.
const slowProbes = 4 * lab.DefaultPeriod

// newCluster creates a cluster without starting its nodes. The test fails if the probes ever saw
// two owners, or if a daemon panicked. The lease is LongLease unless opt sets one, which only a
// test about lease expiry should do.
func newCluster(t *testing.T, opt lab.ClusterOptions) *lab.Cluster {
	t.Helper()
	l := lab.NewForTest(t)
	path := must.Get(buildQuorate())(t)
	if opt.Lease == 0 {
		opt.Lease = lab.LongLease
		opt.AdvertInterval = lab.LongAdvertInterval
	}
	opt.Binary = path
	opt.Nice = lab.PackagedNice
	opt.StablePeriod = cmp.Or(opt.StablePeriod, 500*time.Millisecond)
	opt.ClientInterval = 10 * lab.DefaultPeriod // what the client notices is judged in seconds here, and two owners are seen by the probes
	c := must.Get(lab.NewCluster(t.Context(), l, opt))(t)
	t.Cleanup(func() { judgeWhole(t, c) })
	return c
}

// formedCluster is newCluster, started and formed.
func formedCluster(t *testing.T, opt lab.ClusterOptions) *lab.Cluster {
	t.Helper()
	c := newCluster(t, opt)
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	healthy(t, c)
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

func healthy(t *testing.T, c *lab.Cluster) {
	t.Helper()
	must.Do(t, c.WaitHealthy(t.Context(), eventually.Slack))
}

// waitUntilFaultTolerant waits until the cluster is healthy and every node reports that it
// tolerates a failure. A node that has restarted does not vote for one lease.
func waitUntilFaultTolerant(t *testing.T, c *lab.Cluster) {
	t.Helper()
	healthy(t, c)
	for _, n := range c.Nodes {
		until(t, n.Name+" reports that the cluster tolerates a failure", c.Options().Lease, func() bool {
			return diagnose.WaitReason(fullStatus(t, n)) == ""
		})
	}
}

func ownerOf(t *testing.T, c *lab.Cluster) *lab.Node {
	t.Helper()
	return must.Get(c.Owner(t.Context()))(t)
}

// judgeWhole judges everything since the cluster's observers were started.
func judgeWhole(t *testing.T, c *lab.Cluster) {
	t.Helper()
	v, err := c.Judge(0, lab.Now())
	if err != nil {
		t.Error(err)
	}
	if v.TwoOwners != 0 {
		t.Errorf("from start to end: %v with two owners at %v", v.TwoOwners, v.Overlaps)
	}
	for _, n := range c.Nodes {
		if n.Process() != nil {
			noPanic(t, n.Process())
		}
	}
}

// addNode makes one more node, which lists itself among the peers.
func addNode(t *testing.T, c *lab.Cluster, name string, i int) *lab.Node {
	t.Helper()
	n := must.Get(c.NewNode(name, i))(t)
	must.Do(t, n.Host.ServeEcho())
	edit(t, n, "peers: [", "peers: ["+n.Host.IPv4.String()+":7950, ")
	return n
}

// onlyOwnerHolds waits until the group's addresses are on the owner and nowhere else.
func onlyOwnerHolds(t *testing.T, c *lab.Cluster) {
	t.Helper()
	until(t, "only the owner has the VIPs", 15*time.Second, func() bool {
		owner := ownerOf(t, c)
		for _, n := range c.Nodes {
			for _, vip := range c.VIPAddrs() {
				if holds(t, n, vip) != (n == owner) {
					return false
				}
			}
		}
		return true
	})
}

// quietFrom checks that a host answered no question that was sent after an instant.
func quietFrom(t *testing.T, c *lab.Cluster, h *lab.Host, end lab.Instant) {
	t.Helper()
	for _, p := range append(c.Probes4[:1:1], c.Probes6...) {
		tr := p.Trace()
		must.Do(t, p.Err())
		for _, a := range tr.Replies {
			if a.Host == h.Name && a.Sent >= end {
				t.Errorf("%s answered for %s %v after it had to be quiet", h.Name, tr.Target, a.Sent.Sub(end))
				break
			}
		}
	}
}

// silent waits for a stretch in which questions were asked and none was answered.
func silent(t *testing.T, what string, tr func() lab.Trace) {
	t.Helper()
	since := lab.Now().Add(50 * time.Millisecond) // what is on its way may arrive
	until(t, what+": 30 questions", 10*time.Second, func() bool {
		asked := tr().Requests
		return len(asked) > 30 && asked[len(asked)-30] > since
	})
	if tr().HasReplySince(since) {
		t.Errorf("%s: answered all the same", what)
	}
}

// agreed waits until the cluster goes by what all its nodes understand.
func agreed(t *testing.T, c *lab.Cluster, level uint8) {
	t.Helper()
	until(t, "the cluster goes by what all understand", eventually.Slack, func() bool {
		return strings.Contains(command(t, c, c.Nodes[0], "members"), fmt.Sprintf(" level %d\n", level))
	})
}

// greeted waits until every node has been heard on the clients' LAN. That has no sign, but begins
// when all have agreed on how they speak with each other.
func greeted(t *testing.T, c *lab.Cluster) {
	t.Helper()
	until(t, "the cluster has its level", eventually.Slack, func() bool {
		return strings.Contains(says(t, c, c.Nodes[0], "status", "--json"), fmt.Sprintf(`"level": %d`, fsm.Level))
	})
	time.Sleep(5 * time.Second)
}
