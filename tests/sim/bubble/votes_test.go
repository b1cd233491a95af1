package bubble

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// withVoters runs f on a cluster of n voters.
func withVoters(t *testing.T, n int, f func(c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, n, 1)
		c.form()
		c.awaitCurrentFormat()
		f(c)
		c.killAll()
	})
}

func (c *testCluster) awaitCurrentFormat() {
	c.t.Helper()
	isBehind := func(h *host) bool { return h.up() && h.proc.member.Raft().State().Level < fsm.Level }
	c.await("the current format version", settleBound, func() bool { return !slices.ContainsFunc(c.hosts, isBehind) })
}

// setVotePriority retries as the Kubernetes controller does. A request fails if an earlier one makes the
// leader hand over at that moment, or if it uses a connection from before a power cut.
func (c *testCluster) setVotePriority(p fsm.VotePriority, hosts ...*host) {
	c.t.Helper()
	for _, h := range hosts {
		c.await(fmt.Sprintf("SetVotePriority(%s, %q) to succeed", h.name(), p), settleBound, func() bool {
			return h.proc.member.Agent().SetVotePriority(c.t.Context(), h.name(), p) == nil
		})
	}
	c.run(renew) // until every host has applied the entries
}

// statusWait does what `quorate status --wait` does, and calls check meanwhile.
func (h *host) statusWait(check func()) {
	h.c.t.Helper()
	h.c.await("status --wait on "+h.name(), 2*rejoinBound, func() bool {
		check()
		h.c.run(50 * time.Millisecond)
		return diagnose.WaitReason(h.status()) == ""
	})
}

// wantStableVoters checks that a healthy cluster keeps its n voters and its leader.
func (c *testCluster) wantStableVoters(n int) {
	c.t.Helper()
	raft := c.leader().proc.member.Raft()
	before := raft.VoterLog().Last
	term := raft.Leader().Term
	c.run(rejoinBound / 2)
	if got := raft.VoterLog().Last; got.Index != before.Index || len(got.Voters) != n || raft.Leader().Term != term {
		c.fail("voters = %v in term %d, want %d voters, unchanged from %v in term %d",
			got, raft.Leader().Term, n, before, term)
	}
	for _, h := range c.hosts {
		s := h.status()
		if found, reason := diagnose.Findings(s), diagnose.WaitReason(s); len(found) > 0 || reason != "" {
			c.fail("%s reports the findings %+v and waits for %q, want neither", h.name(), found, reason)
		}
	}
}

// wantReady checks the readiness probes of the hosts.
func (c *testCluster) wantReady(hosts ...*host) {
	c.t.Helper()
	for _, h := range hosts {
		if reason := diagnose.NotReadyReason(h.status()); reason != "" {
			c.fail("NotReadyReason() on %s = %q, want it to stay ready", h.name(), reason)
		}
	}
}

// TestShrinkingKeepsQuorum powers off at least half of the hosts, including the leader.
func TestShrinkingKeepsQuorum(t *testing.T) {
	for _, n := range []int{4, 7}[:tier.Size(1, 2)] {
		withVoters(t, n, func(c *testCluster) {
			others := c.without(c.leader())
			staying := others[:n/2]
			leaving := append([]*host{c.leader()}, others[n/2:]...)
			c.setVotePriority(fsm.VoteLow, leaving...)
			staying[0].statusWait(func() { c.wantReady(c.hosts...) })
			for _, h := range leaving {
				h.proc.kill(true)
			}
			c.run(2 * lease)
			c.servedBy(takeoverBound, staying...)
		})
	}
}

// TestTwoOfThreeAreDrained powers off both hosts as soon as `status --wait` passes on any host.
func TestTwoOfThreeAreDrained(t *testing.T) {
	skipWithRaceDetector(t)
	for _, leaderStays := range []bool{false, true}[:tier.Size(1, 2)] {
		withVoters(t, 3, func(c *testCluster) {
			staying := c.leader()
			if !leaderStays {
				staying = c.without(staying)[0]
			}
			drained := c.without(staying)
			c.moveTo(c.leader(), document().Groups[0].Name, staying)
			holdsVIP := func() bool { return c.checker.holder(vips[0]) == staying.kernel }
			c.await("the VIP to move", takeoverBound, holdsVIP)
			runServed := func() {
				c.run(5 * time.Millisecond)
				if !holdsVIP() {
					c.fail("%s lost the VIP, want no interruption", staying.name())
				}
			}

			c.setVotePriority(fsm.VoteLow, drained...)
			c.await("status --wait to pass", 2*rejoinBound, func() bool {
				runServed()
				c.wantReady(c.hosts...)
				return slices.ContainsFunc(c.hosts, func(h *host) bool { return diagnose.WaitReason(h.status()) == "" })
			})
			for _, h := range drained {
				h.proc.kill(true)
			}
			for end := c.checker.now() + 2*time.Minute; c.checker.now() < end; {
				runServed()
			}

			for _, h := range drained {
				h.start()
			}
			c.setVotePriority(fsm.VoteNormal, drained[0])
			staying.statusWait(runServed)
			c.wantStableVoters(3)
		})
	}
}

// The only voter keeps the only vote through a restart, and shares it once every host is cordoned.
func TestLastHostIsCordoned(t *testing.T) {
	tier.Long(t)
	withVoters(t, 3, func(c *testCluster) {
		last := c.leader()
		c.setVotePriority(fsm.VoteLow, c.without(last)...)
		last.statusWait(func() {})
		before := last.proc.member.Raft().VoterLog().Last
		last.proc.kill(true)
		last.start()
		c.run(rejoinBound)
		if got := last.proc.member.Raft().VoterLog().Last; len(got.Voters) != 1 || got.Index != before.Index {
			c.fail("voters after the restart = %v, want %v", got, before)
		}
		c.setVotePriority(fsm.VoteLow, last)
		last.statusWait(func() {})
		c.wantStableVoters(3)
	})
}

// A non-voter knows the other non-voters only from the voters' reports, and must not blame them.
func TestStatusAfterOnlyVoterFails(t *testing.T) {
	withVoters(t, 3, func(c *testCluster) {
		voter := c.leader()
		cordoned := c.without(voter)
		c.setVotePriority(fsm.VoteLow, cordoned...)
		for _, h := range c.hosts {
			h.statusWait(func() {})
		}
		voter.proc.kill(true)
		c.run(time.Minute)
		found := diagnose.Findings(cordoned[0].status())
		if len(found) == 0 || !strings.HasPrefix(found[0].Message, "no quorum: "+voter.name()) {
			c.fail("findings = %+v, want the first to name the failed voter", found)
		}
		for _, f := range found {
			if strings.Contains(f.Message, "majority of voters reaches") || f.Subject.Node == cordoned[1].name() {
				c.fail("finding %q, want none about the network or the other non-voter", f.Message)
			}
		}
	})
}

func TestDemotedLeaderRegainsVote(t *testing.T) {
	withVoters(t, 4, func(c *testCluster) {
		old := c.leader()
		c.setVotePriority(fsm.VoteLow, old)
		c.awaitVoters(c.without(old)...)
		for _, h := range c.hosts {
			h.proc.kill(true)
			h.start()
		}
		c.settle(settleBound)
		c.wantStableVoters(3)
		c.setVotePriority(fsm.VoteNormal, old)
		c.awaitVoters(c.hosts...)
	})
}

// A host that is demoted while it is off still has its vote in its own log when it returns.
func TestHostIsDemotedWhileOff(t *testing.T) {
	tier.Long(t)
	withVoters(t, 5, func(c *testCluster) {
		leaving := c.without(c.leader())[:2]
		c.setVotePriority(fsm.VoteLow, leaving...)
		for _, h := range leaving {
			h.proc.kill(true)
		}
		c.awaitVoters(c.without(nil)...)
		for _, h := range leaving {
			h.start()
		}
		c.wantStableVoters(3)
	})
}

func TestAllHostsHaveLowVotePriority(t *testing.T) {
	tier.Long(t)
	withVoters(t, 5, func(c *testCluster) {
		c.setVotePriority(fsm.VoteLow, c.hosts...)
		c.leader().statusWait(func() { c.wantReady(c.hosts...) })
		c.wantStableVoters(3)
	})
}

func TestDemotedOwnerKeepsVIP(t *testing.T) {
	withVoters(t, 4, func(c *testCluster) {
		owner := c.without(c.leader())[0]
		c.moveTo(c.leader(), document().Groups[0].Name, owner)
		holdsVIP := func() bool { return c.checker.holder(vips[0]) == owner.kernel }
		c.await("the VIP to move", takeoverBound, holdsVIP)
		c.setVotePriority(fsm.VoteLow, owner)
		for end := c.checker.now() + rejoinBound/2; c.checker.now() < end; c.run(5 * time.Millisecond) {
			if !holdsVIP() {
				c.fail("%s lost the VIP with its vote, want no interruption", owner.name())
			}
		}
		if owner.proc.member.Raft().VoterLog().Last.Has(owner.instance()) {
			c.fail("%s still votes, want it demoted", owner.name())
		}
		c.isolate(owner)
		c.servedBy(takeoverBound, c.without(owner)...)
	})
}

func TestHighVotePriorityTakesVote(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 9, 1)
		c.founders = 7
		c.form()
		preferred := c.hosts[8]
		c.hosts[7].start()
		preferred.start()
		c.wantStableVoters(7)
		c.setVotePriority(fsm.VoteHigh, preferred)
		preferred.statusWait(func() { c.wantReady(c.hosts...) })
		if !preferred.proc.member.Raft().VoterLog().Last.Has(preferred.instance()) {
			c.fail("%s has no vote after status --wait, want one", preferred.name())
		}
		c.wantStableVoters(7)
		c.killAll()
	})
}

// TestVotePrioritiesUnderFaults changes the voters during random faults. The checker fails the test
// if two hosts ever serve a VIP.
func TestVotePrioritiesUnderFaults(t *testing.T) {
	tier.Long(t)
	for seed := range seedRange(min(numSeeds(), 4)) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 5, seed)
			c.form()
			c.awaitCurrentFormat()
			for range 4 {
				leaving := c.hosts[c.rng.IntN(len(c.hosts))]
				c.setVotePriority(fsm.VoteNormal, c.hosts...)
				c.setVotePriority(fsm.VoteLow, leaving)
				for range 6 {
					c.fault()
					c.run(c.jitter(0, 3*time.Second))
				}
				c.heal()
				c.settle(settleBound)
				c.hosts[0].statusWait(func() {})
				c.awaitVoters(c.without(leaving)...)
			}
			c.killAll()
		})
	}
}
