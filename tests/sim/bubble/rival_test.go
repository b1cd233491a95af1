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

// rivalBound is within how long after two clusters of one name can speak to each other only one
// still serves.
const rivalBound = 5 * time.Second

// gossipBound is within how long after that every node knows of the other cluster.
const gossipBound = 5 * time.Second

// loseDisk has a dead host begin with nothing but its configuration and key.
func (h *host) loseDisk() {
	h.c.await("the end of "+h.name(), stopBound, h.life.over) // else it keeps a copy
	h.dir += "-new"
}

func (h *host) formed() bool { return h.life.part.Raft().State().Formed() }

// status is what a person is told on the host.
func (h *host) status() nodestatus.Status {
	s, err := h.life.part.Agent().Status(h.c.t.Context())
	if err != nil {
		h.c.fail("status of %s: %v", h.name(), err)
	}
	h.life.part.Describe(&s)
	return s
}

// grown is a cluster whose first host was set up alone, and others joined. More hosts are beside
// it.
func grown(t *testing.T, n, beside int, f func(c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n+beside, 1)
		c.founders = 1
		c.form()
		for _, h := range c.hosts[1:n] {
			h.start()
		}
		for _, h := range c.hosts[:n] {
			c.await("all to vote", settleBound, func() bool {
				log := h.life.part.Raft().VoterLog()
				return len(log.Last.Voters) == n && log.LastCommitted
			})
		}
		f(c)
		c.killAll()
	})
}

// servedBy awaits that each address is served by exactly one host, of these, and stays so without
// anybody beside it.
func (c *testCluster) servedBy(bound time.Duration, hosts ...*host) {
	c.t.Helper()
	took := c.await("one cluster to serve", bound, func() bool {
		return c.unsettled() == "" && !slices.ContainsFunc(c.hosts, func(h *host) bool {
			return !slices.Contains(hosts, h) && (h.kernel.serves(vips[0]) || h.kernel.serves(vips[1]))
		})
	})
	c.t.Logf("one cluster serves after %v", took)
	before := len(c.judge.verdict())
	c.run(3 * time.Second)
	if after := c.judge.verdict(); len(after) > before || c.unsettled() != "" {
		c.fail("later: %q, %s", after[before:], c.unsettled())
	}
}

// TestFirstHostLosesItsDisk checks that a host that returns with an empty disk does not bootstrap a
// new cluster while the other hosts are reachable.
func TestFirstHostLosesItsDisk(t *testing.T) {
	grown(t, 3, 0, func(c *testCluster) {
		first := c.hosts[0]
		first.life.kill(true)
		c.run(time.Second)
		first.loseDisk()
		first.start()
		c.servedBy(takeoverBound, c.hosts[1:]...)
		if first.formed() {
			c.fail("it formed a second cluster")
		}
		if wrong := c.judge.verdict(); len(wrong) > 0 {
			c.fail("%q", wrong)
		}
	})
}

// TestYoungerClusterIsSuperseded covers a host that returns with an empty disk during a partition
// and bootstraps a new cluster, which a previously unknown host joins. When the partition heals,
// the original cluster must continue and the new one must be superseded, even after a restart.
func TestYoungerClusterIsSuperseded(t *testing.T) {
	grown(t, 4, 1, func(c *testCluster) {
		old := c.hosts[1:4]
		young := []*host{c.hosts[0], c.hosts[4]}
		young[0].life.kill(true)
		for _, o := range old {
			c.cutBoth(young[0], o)
			c.cutBoth(young[1], o)
		}
		young[0].loseDisk()
		young[0].start()
		c.await("a second cluster", formBound, young[0].formed)
		young[1].start()
		c.await("both to be in it", formBound, func() bool { return len(young[1].life.part.Raft().State().Nodes) == 2 })
		c.run(time.Second)
		c.net.mendAll()
		c.servedBy(rivalBound, old...)
		for _, h := range young { // the new host is kept from holding anything before it knows why
			took := c.await(h.name()+" to say so", gossipBound, func() bool { return h.status().State == "superseded" })
			t.Logf("%s after another %v: %s", h.name(), took, h.status().Formation.Hint)
		}
		for _, o := range old {
			c.cutBoth(young[0], o)
		}
		young[0].life.kill(false)
		young[0].start()
		c.servedBy(rivalBound, old...)
		c.net.mendAll()

		// What the message says has it join the cluster that is left.
		for _, h := range young {
			h.life.kill(false)
			h.loseDisk()
		}
		if err := old[0].life.part.Agent().Remove(c.t.Context(),
			core.Removal{Node: young[0].name(), Force: true, By: "test"}); err != nil {
			c.fail("remove %s: %v", young[0].name(), err)
		}
		for _, h := range young {
			h.knows = old[:1]
			h.start()
			c.await(h.name()+" is in the cluster that is left", formBound, func() bool {
				return h.life.part.Raft().State().Cluster == old[0].life.part.Raft().State().Cluster
			})
		}
	})
}

// TestAbsentNodeLearnsClusterResumed covers two clusters that are each superseded by the other. One
// resumes while one of its hosts is down. That host must learn of this from its own cluster,
// because no node of the other cluster remains.
func TestAbsentNodeLearnsClusterResumed(t *testing.T) {
	tier.Long(t)
	grown(t, 5, 0, func(c *testCluster) {
		young := c.hosts[0]
		old := c.hosts[1:4]
		away := c.hosts[4]
		young.life.kill(true)
		for _, h := range c.hosts[1:] {
			c.cutBoth(young, h)
		}
		young.loseDisk()
		young.start()
		c.await("a second cluster", formBound, young.formed)
		for _, h := range c.hosts {
			h.life.kill(true)
			c.await("its end", stopBound, h.life.over)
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
				c.fail("have %s stand back: %v", h.name(), err)
			}
		}
		c.net.mendAll()
		for _, h := range c.hosts[:4] {
			h.start()
		}
		c.servedBy(formBound, old...)
		young.life.kill(true)
		c.run(10 * time.Second) // until nobody speaks of it
		away.start()
		c.await("it to go on", gossipBound, func() bool { return away.status().State == nodestatus.NodeRunning })
	})
}

// TestClusterWithoutQuorumCannotSupersede checks that the last node of an older cluster, which has
// no majority, cannot make a working cluster stop serving.
func TestClusterWithoutQuorumCannotSupersede(t *testing.T) {
	grown(t, 3, 0, func(c *testCluster) {
		for _, h := range c.hosts {
			h.life.kill(true)
		}
		stray := c.hosts[2]
		young := c.hosts[:2]
		for _, h := range young {
			c.cutBoth(h, stray)
			h.loseDisk()
		}
		for _, h := range young {
			h.start()
			c.await("a cluster", formBound, h.formed)
		}
		c.servedBy(formBound, young...)
		stray.start()
		c.run(2 * time.Second)
		c.net.mendAll()
		c.servedBy(rivalBound, young...)
		for _, h := range young {
			if s := h.status(); s.State != "running" {
				c.fail("%s says %s: %q", h.name(), s.State, s.Problems)
			}
		}
	})
}
