package bubble

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// rivalBound limits how long two clusters of the same name may both serve once they can
// communicate.
const rivalBound = 5 * time.Second

// gossipBound limits the additional time until every node knows of the other cluster.
const gossipBound = 5 * time.Second

// loseDisk erases the data directory of a dead host. Its configuration and key remain.
func (h *host) loseDisk() {
	h.c.await(h.name()+" to exit", stopBound, h.proc.exited) // otherwise start would copy the old disk
	h.dir += "-new"
}

func (h *host) formed() bool { return h.proc.member.Raft().State().Formed() }

// status returns what `quorate status` shows on the host.
func (h *host) status() nodestatus.Status {
	s, err := h.proc.member.Agent().Status(h.c.t.Context())
	if err != nil {
		h.c.fail("Status() on %s failed: %v", h.name(), err)
	}
	h.proc.member.Describe(&s)
	return s
}

// withGrownCluster runs f on a cluster of n hosts, of which the first bootstrapped alone and the
// others joined. The given number of spare hosts exist but are not started.
func withGrownCluster(t *testing.T, n, spares int, f func(c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n+spares, 1)
		c.founders = 1
		c.form()
		for _, h := range c.hosts[1:n] {
			h.start()
		}
		for _, h := range c.hosts[:n] {
			c.await("all hosts to become voters", settleBound, func() bool {
				log := h.proc.member.Raft().VoterLog()
				return len(log.Last.Voters) == n && log.LastCommitted
			})
		}
		f(c)
		c.killAll()
	})
}

// servedBy waits until each VIP is served by exactly one of the given hosts, and checks that the
// cluster then stays settled for three seconds.
func (c *testCluster) servedBy(bound time.Duration, hosts ...*host) {
	c.t.Helper()
	took := c.await("only the expected hosts to serve the VIPs", bound, func() bool {
		if c.unsettled() != "" {
			return false
		}
		c.checker.mu.Lock()
		defer c.checker.mu.Unlock()
		return !slices.ContainsFunc(c.hosts, func(h *host) bool {
			return !slices.Contains(hosts, h) && (h.kernel.serves(vips[0]) || h.kernel.serves(vips[1]))
		})
	})
	c.t.Logf("one cluster serves after %v", took)
	before := len(c.checker.recordedViolations())
	c.run(3 * time.Second)
	if after := c.checker.recordedViolations(); len(after) > before || c.unsettled() != "" {
		c.fail("3s after settling: new violations = %q, unsettled() = %q; want neither", after[before:], c.unsettled())
	}
}

// TestFirstHostLosesItsDisk checks that a host that returns with an empty disk does not bootstrap a
// new cluster while the other hosts are reachable.
func TestFirstHostLosesItsDisk(t *testing.T) {
	withGrownCluster(t, 3, 0, func(c *testCluster) {
		first := c.hosts[0]
		first.proc.kill(true)
		c.run(time.Second)
		first.loseDisk()
		first.start()
		c.servedBy(takeoverBound, c.hosts[1:]...)
		if first.formed() {
			c.fail("the host that lost its disk formed a second cluster, want it to wait")
		}
	})
}

// TestYoungerClusterIsSuperseded covers a host that returns with an empty disk during a partition
// and bootstraps a new cluster, which a previously unknown host joins. When the partition heals,
// the original cluster must continue and the new one must be superseded, even after a restart.
func TestYoungerClusterIsSuperseded(t *testing.T) {
	withGrownCluster(t, 4, 1, func(c *testCluster) {
		old := c.hosts[1:4]
		young := []*host{c.hosts[0], c.hosts[4]}
		young[0].proc.kill(true)
		for _, o := range old {
			c.blockPair(young[0], o)
			c.blockPair(young[1], o)
		}
		young[0].loseDisk()
		young[0].start()
		c.await("a second cluster to form", formBound, young[0].formed)
		young[1].start()
		c.await("the new host to join the second cluster", formBound, func() bool {
			return len(young[1].proc.member.Raft().State().Nodes) == 2
		})
		c.run(time.Second)
		c.net.healAll()
		c.servedBy(rivalBound, old...)
		c.excuseViolations(canStillSend) // both clusters served until they met
		for _, h := range young {        // the new host may stop serving before it learns why
			took := c.await(h.name()+" to report that it is superseded", gossipBound, func() bool {
				return h.status().State == "superseded"
			})
			t.Logf("%s after another %v: %s", h.name(), took, h.status().Formation.Hint)
		}
		for _, o := range old {
			c.blockPair(young[0], o)
		}
		young[0].proc.kill(false)
		young[0].start()
		c.servedBy(rivalBound, old...)
		c.net.healAll()

		// Following the hint in the status must let both hosts join the surviving cluster.
		for _, h := range young {
			h.proc.kill(false)
			h.loseDisk()
		}
		removal := core.Removal{Node: young[0].name(), Force: true, By: "test"}
		if err := old[0].proc.member.Agent().Remove(c.t.Context(), removal); err != nil {
			c.fail("Remove(%s, Force) = %v, want success", young[0].name(), err)
		}
		for _, h := range young {
			h.extraPeers = old[:1]
			h.start()
			c.await(h.name()+" to join the surviving cluster", formBound, func() bool {
				return h.proc.member.Raft().State().Cluster == old[0].proc.member.Raft().State().Cluster
			})
		}
	})
}

// TestAbsentNodeLearnsClusterResumed covers two clusters that are each superseded by the other. One
// resumes while one of its hosts is down. That host must learn of this from its own cluster,
// because no node of the other cluster remains.
func TestAbsentNodeLearnsClusterResumed(t *testing.T) {
	tier.Long(t)
	withGrownCluster(t, 5, 0, func(c *testCluster) {
		young := c.hosts[0]
		old := c.hosts[1:4]
		away := c.hosts[4]
		young.proc.kill(true)
		for _, h := range c.hosts[1:] {
			c.blockPair(young, h)
		}
		young.loseDisk()
		young.start()
		c.await("a second cluster to form", formBound, young.formed)
		for _, h := range c.hosts {
			h.proc.kill(true)
			c.await(h.name()+" to exit", stopBound, h.proc.exited)
			dir, err := raftnode.OpenDataDir(h.dir)
			if err == nil {
				other := map[bool]*host{true: old[0], false: young}[h == young]
				err = dir.SetSupersededBy(raftnode.SupersedingCluster{
					Cluster: fsm.ClusterID{9},
					Nodes:   []fsm.Node{{ID: fsm.InstanceID{9}, Address: other.addr}},
				})
				dir.Close()
			}
			if err != nil {
				c.fail("marking %s as superseded failed: %v", h.name(), err)
			}
		}
		c.net.healAll()
		for _, h := range c.hosts[:4] {
			h.start()
		}
		c.servedBy(formBound, old...)
		young.proc.kill(true)
		c.run(10 * time.Second) // until gossip has forgotten the other cluster
		away.start()
		c.await("the returning host to resume", gossipBound, func() bool {
			return away.status().State == nodestatus.NodeRunning
		})
	})
}

// TestClusterWithoutQuorumCannotSupersede checks that the last node of an older cluster, which has
// no majority, cannot make a working cluster stop serving.
func TestClusterWithoutQuorumCannotSupersede(t *testing.T) {
	withGrownCluster(t, 3, 0, func(c *testCluster) {
		for _, h := range c.hosts {
			h.proc.kill(true)
		}
		stray := c.hosts[2]
		young := c.hosts[:2]
		for _, h := range young {
			c.blockPair(h, stray)
			h.loseDisk()
		}
		for _, h := range young {
			h.start()
			c.await(h.name()+" to be in a new cluster", formBound, h.formed)
		}
		c.servedBy(formBound, young...)
		stray.start()
		c.run(2 * time.Second)
		c.net.healAll()
		c.servedBy(rivalBound, young...)
		for _, h := range young {
			if s := h.status(); s.State != "running" {
				c.fail("state of %s = %s, want running; problems: %q", h.name(), s.State, s.Problems)
			}
		}
	})
}
