package bubble

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// maxLeavingSteps is the number of voter change intervals for which the grace period of the
// Kubernetes pods is sized: ten changes of the voters, and two of the leader.
const maxLeavingSteps = 12

// hasLeft reports whether the status of h shows it neither as a voter nor as an outgoing one.
func (h *host) hasLeft() bool {
	s := h.status()
	for _, m := range slices.Concat(s.Members, s.OutgoingVoters) {
		if m.Name == s.Node && m.Voter {
			return false
		}
	}
	return true
}

// leave does what the Kubernetes pods on the hosts do: each stops as soon as it has lost its vote.
func (c *testCluster) leave(hosts ...*host) {
	c.t.Helper()
	interval := election.VoterChangeInterval(c.leader().proc.member.Raft().State().Document.MaxHold)
	c.setVotePriority(fsm.VoteNone, hosts...)
	running := slices.Clone(hosts)
	c.await("all leaving hosts to lose their votes", maxLeavingSteps*(interval+time.Second), func() bool {
		c.run(100 * time.Millisecond)
		running = slices.DeleteFunc(running, func(h *host) bool {
			hasLeft := h.hasLeft()
			if hasLeft {
				h.proc.stop()
			}
			return hasLeft
		})
		return len(running) == 0
	})
	c.await("the hosts to stop", settleBound, func() bool { return !slices.ContainsFunc(hosts, (*host).up) })
}

func TestNarrowToOneHost(t *testing.T) {
	skipWithRaceDetector(t)
	withVoters(t, tier.Size(3, 7), func(c *testCluster) {
		staying := c.without(c.leader())[0]
		leaving := c.without(staying)
		c.leave(leaving...)
		c.servedBy(takeoverBound, staying)
		staying.proc.kill(true)
		staying.start()
		c.servedBy(settleBound, staying)

		for _, h := range leaving {
			h.start()
		}
		c.run(rejoinBound / 2)
		c.awaitVoters(staying)
		for i, h := range leaving {
			c.setVotePriority(fsm.VoteNormal, h)
			c.awaitVoters(append(leaving[:i+1:i+1], staying)...)
		}
	})
}

// The longest sequence of changes: all seven voters leave, and none of the hosts that stay has a vote.
func TestAllVotersLeave(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 10, 1)
		c.founders = 7
		c.form()
		staying := c.hosts[7:]
		for _, h := range staying {
			h.start()
		}
		c.wantStableVoters(7)
		c.awaitCurrentFormat()
		first := c.leader()
		c.setVotePriority(fsm.VoteNone, first) // hands over to a host that is about to leave too
		c.leave(c.hosts[:7]...)
		c.awaitVoters(staying...)
		c.servedBy(takeoverBound, staying...)
		c.killAll()
	})
}

// The votes of the hosts that stay are no majority, so the failed one must lose its vote first.
func TestLeavingWhileVoterIsOff(t *testing.T) {
	tier.Long(t)
	withVoters(t, 3, func(c *testCluster) {
		leaving := c.leader()
		staying, failed := c.without(leaving)[0], c.without(leaving)[1]
		failed.proc.kill(true)
		c.leave(leaving)
		c.servedBy(takeoverBound, staying)
		failed.start()
		c.awaitVoters(staying, failed)
	})
}

func TestVotesStayWhenAllHostsLeave(t *testing.T) {
	tier.Long(t)
	withVoters(t, 3, func(c *testCluster) {
		c.setVotePriority(fsm.VoteNone, c.hosts...)
		c.wantStableVoters(3)
	})
}

func TestCordonedSecondVoter(t *testing.T) {
	withVoters(t, 2, func(c *testCluster) {
		second := c.leader()
		first := c.without(second)[0]
		c.setVotePriority(fsm.VoteLow, second)
		first.statusWait(func() { c.wantReady(c.hosts...) })
		second.proc.kill(true)
		c.run(2 * lease)
		c.servedBy(takeoverBound, first)
		second.start()
		c.run(rejoinBound / 2)
		c.awaitVoters(first)
		c.wantReady(c.hosts...)
		c.setVotePriority(fsm.VoteNormal, second)
		c.awaitVoters(c.hosts...)
	})
}

// TestNarrowingUnderFaults passes the only vote from host to host during random faults. The checker
// fails the test if two hosts ever serve a VIP.
func TestNarrowingUnderFaults(t *testing.T) {
	tier.Long(t)
	for seed := range seedRange(max(numSeeds()/8, 3)) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3+int(seed%3), seed)
			c.rekeys = true
			c.form()
			c.awaitCurrentFormat()
			for _, priority := range []fsm.VotePriority{fsm.VoteNone, fsm.VoteLow, fsm.VoteNone, fsm.VoteLow, fsm.VoteNone} {
				staying := c.hosts[c.rng.IntN(len(c.hosts))]
				c.setVotePriority(fsm.VoteNormal, staying)
				c.setVotePriority(priority, c.without(staying)...)
				for range 12 {
					c.fault()
					c.run(c.jitter(0, 3*time.Second))
				}
				c.heal()
				c.settle(settleBound)
				staying.statusWait(func() {})
				c.awaitVoters(staying)
			}
			c.killAll()
		})
	}
}
