package bubble

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// rejoinBound limits the wait for a replacement: the leader's delay, and two voter changes.
const rejoinBound = 30 * time.Second

// withAutoRejoin runs f on a cluster with auto_rejoin that has three founders and the given number
// of members. One more host exists but is not started.
func withAutoRejoin(t *testing.T, members int, f func(c *testCluster, spare *host)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, members+1, 1)
		c.founders = 3
		c.autoRejoin = true
		for _, h := range c.hosts[:c.founders] {
			must.Do(t, os.MkdirAll(h.dir, 0o700))
			must.Do(t, os.WriteFile(filepath.Join(h.dir, "allow-bootstrap"), nil, 0o600))
		}
		c.form()
		for _, h := range c.hosts[c.founders:members] {
			h.start()
		}
		c.awaitVoters(c.hosts[:members]...)
		f(c, c.hosts[members])
		c.killAll()
	})
}

func (h *host) instance() fsm.InstanceID { return h.proc.member.Self().ID }

// awaitVoters waits until the running instances of exactly these hosts are the voters.
func (c *testCluster) awaitVoters(hosts ...*host) {
	c.t.Helper()
	c.await("exactly the expected hosts to be voters", rejoinBound, func() bool {
		return !slices.ContainsFunc(hosts, func(h *host) bool {
			log := h.proc.member.Raft().VoterLog()
			return len(log.Last.Voters) != len(hosts) || !log.LastCommitted || !log.Last.Has(h.instance())
		})
	})
}

func (h *host) reimage() {
	h.proc.kill(true)
	h.loseDisk()
	h.start()
}

// restartAfterDiscard waits for the daemon to exit by itself, and starts it as a supervisor would.
func (h *host) restartAfterDiscard() {
	h.c.t.Helper()
	old := h.instance()
	h.c.await(h.name()+" to discard its state", rejoinBound, h.proc.exited)
	h.start()
	if h.instance() == old {
		h.c.fail("%s has the same instance ID after discarding its state, want a new one", h.name())
	}
}

// without returns the running hosts other than h.
func (c *testCluster) without(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(c.hosts), func(o *host) bool { return o == h || !o.up() })
}

func (h *host) hasMember(id fsm.InstanceID) bool {
	_, ok := h.proc.member.Raft().State().Nodes[id]
	return ok
}

func TestReimagedHostsRejoin(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	withAutoRejoin(t, 3, func(c *testCluster, _ *host) {
		id := c.hosts[0].cluster()
		for _, h := range c.hosts[:3] {
			h.reimage()
			c.awaitVoters(c.hosts[:3]...)
			c.settle(takeoverBound)
			if h.cluster() != id {
				c.fail("cluster ID of the reimaged %s = %v, want the original %v", h.name(), h.cluster(), id)
			}
		}
	})
}

// TestRejoinKeepsDrain reinstalls a drained host. Between its removal and its join, the other hosts
// restart, and so elect a leader that knows of the drain only from its disk.
func TestRejoinKeepsDrain(t *testing.T) {
	tier.Long(t)
	withAutoRejoin(t, 3, func(c *testCluster, _ *host) {
		h := c.owner()
		others := c.without(h)
		setDrained := func(drained bool) {
			if err := others[0].proc.member.Agent().Drain(c.t.Context(), h.name(), drained, "test"); err != nil {
				c.fail("Drain(%s, %v) = %v, want success", h.name(), drained, err)
			}
		}
		isDrained := func() bool { return h.proc.member.Raft().State().Drained[h.instance()] }
		setDrained(true)
		c.servedBy(takeoverBound, others...)
		old := h.instance()
		h.reimage()
		for end := c.checker.now() + rejoinBound; others[0].hasMember(old); c.run(time.Millisecond) {
			if c.checker.now() > end {
				c.fail("the old instance of %s is still a member after %v, want it removed", h.name(), rejoinBound)
			}
		}
		c.isolate(h)
		if others[0].hasMember(h.instance()) {
			c.fail("%s has joined before the test could restart the other hosts", h.name())
		}
		if s := others[0].status(); !slices.Equal(s.AwaitedSuccessors, []string{h.name()}) || s.ConfiguredNodes != 3 {
			c.fail("after the removal, the status awaits %q of %d configured nodes, want %s of 3",
				s.AwaitedSuccessors, s.ConfiguredNodes, h.name())
		}
		for _, o := range others {
			o.proc.kill(true)
			o.start()
		}
		c.net.healAll()
		c.awaitVoters(c.hosts[:3]...)
		if !isDrained() {
			c.fail("%s is not drained after it was reinstalled, want it drained until an undrain", h.name())
		}

		setDrained(false)
		h.reimage()
		c.awaitVoters(c.hosts[:3]...)
		if isDrained() {
			c.fail("%s is drained after an undrain and another reinstallation, want it undrained", h.name())
		}
	})
}

// TestPartitionedHostIsReplaced starts a new host under the name of an owner that is still running
// behind a partition. When the partition heals, the old host must not displace the new one.
func TestPartitionedHostIsReplaced(t *testing.T) {
	withAutoRejoin(t, 3, func(c *testCluster, spare *host) {
		old := c.owner()
		c.isolate(old)
		spare.nodeName = old.name()
		spare.start()
		members := c.without(old)
		c.awaitVoters(members...)
		c.net.healAll()
		old.restartAfterDiscard()
		c.run(rejoinBound)
		if old.formed() {
			c.fail("the replaced host rejoined although a new host has its name, want it to stay out")
		}
		c.awaitVoters(members...)
		c.servedBy(takeoverBound, members...)
	})
}

// TestPartitionedHolderIsNotReplaced checks that a matching name does not count as proof that an
// owner with on_quorum_loss: hold is off. Only the operator can state that.
func TestPartitionedHolderIsNotReplaced(t *testing.T) {
	withAutoRejoin(t, 3, func(c *testCluster, spare *host) {
		doc := document()
		for i := range doc.Groups {
			doc.Groups[i].OnQuorumLoss = fsm.QuorumLossHold
		}
		agent := c.hosts[0].proc.member.Agent()
		cmd, err := agent.PlanApply(c.t.Context(), doc, 0, "test")
		if err == nil {
			err = agent.Commit(c.t.Context(), cmd)
		}
		if err != nil {
			c.fail("applying on_quorum_loss: hold failed: %v", err)
		}
		c.settle(takeoverBound)
		old := c.owner()
		survivor := c.without(old)[0]
		c.isolate(old)
		spare.nodeName = old.name()
		spare.start()
		c.run(rejoinBound)
		if !survivor.hasMember(old.instance()) || spare.formed() {
			c.fail("%s was replaced although it may hold its VIPs without a quorum", old.name())
		}

		// Both sides have served the VIPs, as this setting permits.
		old.proc.kill(true)
		c.excuseViolations(canStillSend)
		removal := core.Removal{Node: old.name(), Stopped: true}
		if err := survivor.proc.member.Agent().Remove(c.t.Context(), removal); err != nil {
			c.fail("Remove(%s, Stopped) = %v, want success", old.name(), err)
		}
		c.awaitVoters(c.without(old)...)
	})
}

func TestRemovedHostRejoins(t *testing.T) {
	withAutoRejoin(t, 3, func(c *testCluster, _ *host) {
		h := c.hosts[2]
		h.proc.kill(true)
		c.run(time.Second)
		if err := c.hosts[0].proc.member.Agent().Remove(c.t.Context(), core.Removal{Node: h.name()}); err != nil {
			c.fail("Remove(%s) = %v, want success", h.name(), err)
		}
		c.awaitVoters(c.hosts[:2]...)
		h.start()
		h.restartAfterDiscard()
		c.awaitVoters(c.hosts[:3]...)
	})
}

// TestRemovedHostKeepsStateWhileItVotes removes a running node whose vote the cluster still needs.
func TestRemovedHostKeepsStateWhileItVotes(t *testing.T) {
	withAutoRejoin(t, 3, func(c *testCluster, _ *host) {
		removed := c.hosts[1]
		down := c.hosts[2]
		down.proc.kill(true)
		c.run(3 * time.Second)
		removal := core.Removal{Node: removed.name(), Force: true}
		if err := c.hosts[0].proc.member.Agent().Remove(c.t.Context(), removal); err != nil {
			c.fail("Remove(%s, Force) = %v, want success", removed.name(), err)
		}
		c.run(rejoinBound)
		if !removed.up() {
			c.fail("%s discarded its state while the cluster needed its vote", removed.name())
		}
		down.start()
		removed.restartAfterDiscard()
		c.awaitVoters(c.hosts[:3]...)
	})
}

// TestWipedFoundersFormNoSecondCluster wipes all hosts that formed the cluster while the remaining
// member is partitioned. They must wait, also after the partition heals, until an operator
// recovers.
func TestWipedFoundersFormNoSecondCluster(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	withAutoRejoin(t, 4, func(c *testCluster, _ *host) {
		founders := c.hosts[:3]
		survivor := c.hosts[3]
		c.isolate(survivor)
		for _, h := range founders {
			h.proc.kill(true)
		}
		for _, h := range founders {
			h.loseDisk()
			h.start()
		}
		for range 2 {
			c.run(rejoinBound)
			if slices.ContainsFunc(founders, (*host).formed) || c.checker.holder(vips[0]) != nil {
				c.fail("the wiped founders formed a cluster or the VIP is served, want neither before a recovery")
			}
			c.net.healAll()
		}
		survivor.proc.kill(false)
		c.recover(survivor)
		survivor.start()
		for _, h := range founders {
			h.extraPeers = []*host{survivor}
			h.proc.kill(false)
			h.start()
		}
		c.awaitVoters(c.hosts[:4]...)
		c.settle(takeoverBound)
	})
}

// TestSurvivorRejoinsAfterRecovery checks that a survivor on which `quorate recover` was not run
// discards its state and joins the recovered cluster, and that it stays drained.
func TestSurvivorRejoinsAfterRecovery(t *testing.T) {
	withAutoRejoin(t, 4, func(c *testCluster, _ *host) {
		survivor := c.hosts[1]
		if err := c.hosts[0].proc.member.Agent().Drain(c.t.Context(), survivor.name(), true, "test"); err != nil {
			c.fail("Drain(%s) = %v, want success", survivor.name(), err)
		}
		c.run(time.Second)
		for _, h := range c.hosts[:4] {
			h.proc.kill(true)
		}
		c.recover(c.hosts[0])
		c.hosts[0].start()
		survivor.start()
		survivor.restartAfterDiscard()
		c.awaitVoters(c.hosts[:2]...)
		if !survivor.proc.member.Raft().State().Drained[survivor.instance()] {
			c.fail("%s is not drained after it has joined the recovered cluster, want it drained", survivor.name())
		}
	})
}
