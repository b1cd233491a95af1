package bubble

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// switchWitness reloads the hosts with the token of w, and waits until they use it.
func (c *testCluster) switchWitness(w *sharedWitness, hosts ...*host) {
	c.t.Helper()
	c.witness = w
	c.reloadWitness(hosts...)
	for _, h := range hosts {
		c.await(h.name()+" to switch to "+w.name, voteBound, func() bool { return h.proc.member.Witness() == w.token })
	}
}

// voterChangeInterval returns the time that the leader waits after an election or a change of the voters.
func (c *testCluster) voterChangeInterval() time.Duration {
	return election.VoterChangeInterval(c.hosts[0].config().Document.MaxHold)
}

// raftMemberAt returns the entry of w in the host's Raft configuration.
func (h *host) raftMemberAt(w *sharedWitness) (raftnode.Member, bool) {
	return slicesx.Find(h.proc.member.Raft().Stats().Members, func(m raftnode.Member) bool { return m.Address == w.at })
}

// TestUndoKeepsCountedVote undoes a replacement when the old witness is removed, but still has its vote. A
// host then fails, so the quorum needs that vote.
func TestUndoKeepsCountedVote(t *testing.T) {
	forEachPair(t, func(c *testCluster, old *sharedWitness) {
		c.lease = 3 * time.Second
		c.formPair() // the next change of the voters must now wait
		owner := c.owner()
		voter, _ := owner.raftMemberAt(old)
		c.switchWitness(c.startWitness(), c.hosts...)
		c.await("the removal of the old witness", voteBound, func() bool {
			_, isRemoved := owner.proc.member.Raft().State().Retired[voter.ID]
			return isRemoved
		})
		c.switchWitness(old, c.hosts...)
		c.run(c.lease)
		if !owner.proc.member.Raft().VoterLog().Last.Has(voter.ID) {
			c.fail("the old witness has already lost its vote, want the undo to precede that")
		}
		standby := c.otherHost(owner)
		standby.proc.kill(true)
		c.wantNoOutage("after the loss of the standby", time.Minute)

		standby.start()
		c.awaitWitness()
	})
}

// TestAbandonedWitnessGetsNoVote undoes a replacement just before the new witness would get its vote.
func TestAbandonedWitnessGetsNoVote(t *testing.T) {
	forEachPair(t, func(c *testCluster, old *sharedWitness) {
		c.lease = 3 * time.Second
		c.formPair()
		leader := c.leader()
		abandoned := c.startWitness()
		c.switchWitness(abandoned, c.hosts...)
		c.await("the old witness to lose its vote", voteBound, func() bool {
			return len(leader.proc.member.Raft().VoterLog().Last.Voters) == 2
		})
		c.run(c.voterChangeInterval() - c.lease)
		c.switchWitness(old, leader) // the other host's reload is late, so the leader cannot remove the witness
		c.run(c.voterChangeInterval())
		if m, isMember := leader.raftMemberAt(abandoned); !isMember || m.Voter {
			c.fail("the abandoned witness is in the Raft configuration: %t, and votes: %t; want a non-voter",
				isMember, m.Voter)
		}
		c.reloadWitness(c.hosts...)
		c.awaitWitness()
	})
}

// TestHostRemembersEnrolledWitness lets each host try more witnesses than it can remember, without ever agreeing
// with the other host. The leader must still remove the witness that has the vote.
func TestHostRemembersEnrolledWitness(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		c.formPair()
		for range len(raftnode.WitnessPosition{}.Replaced) + 1 {
			for _, h := range c.hosts {
				c.switchWitness(c.startWitness(), h)
			}
		}
		c.reloadWitness(c.hosts...)
		c.awaitWitness()
	})
}

// TestFollowerRemovesOverlookedWitness lets a leader that has never used the old witness give the new one a
// second vote. A power cut right after a switch can do that. Only the follower knows the old witness.
func TestFollowerRemovesOverlookedWitness(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		leader, follower := c.formPair()
		positionFile := func(h *host) string { return filepath.Join(h.dir, "witnessed") }
		position, err := os.ReadFile(positionFile(follower))
		if err != nil {
			c.t.Fatal(err)
		}
		c.witness = c.startWitness()
		for _, h := range c.hosts {
			h.stopAndWait()
			if err := os.Remove(positionFile(h)); err != nil {
				c.t.Fatal(err)
			}
			h.start()
		}
		c.await("both witnesses to vote", rejoinBound, func() bool {
			return len(leader.proc.member.Raft().VoterLog().Last.Voters) == 4
		})

		follower.stopAndWait()
		if err := os.WriteFile(positionFile(follower), position, 0o600); err != nil {
			c.t.Fatal(err)
		}
		follower.start()
		c.awaitWitness()
	})
}

// TestUndoAfterHalfSwitch loses the other host after the first has switched, which takes the VIP down. The
// status must name the repair, and the repair must work, also after a restart without a quorum.
func TestUndoAfterHalfSwitch(t *testing.T) {
	for name, hasRestarted := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, old *sharedWitness) {
				first, second := c.formPair()
				c.switchWitness(c.startWitness(), first)
				second.proc.kill(true)
				if hasRestarted {
					first.stopAndWait()
					first.start()
				}
				c.run(20 * time.Second)
				first.wantUndoAdvice(old)
				c.switchWitness(old, first)
				c.settle(settleBound)
			})
		})
	}
}

// wantUndoAdvice fails the test unless the host's status begins with the advice to return to the witness old,
// and nowhere advises to give that witness or the cluster up.
func (h *host) wantUndoAdvice(old *sharedWitness) {
	h.c.t.Helper()
	found := diagnose.Findings(h.status())
	want := "restore the token of the witness at " + old.at.String()
	if len(found) == 0 || !strings.HasPrefix(found[0].Advice, want) {
		h.c.fail("%s reports %+v, want the first fix to begin with %q", h.name(), found, want)
	}
	if !strings.Contains(found[0].Advice, "firewall") {
		h.c.fail("%s advises %q, want also the way to bring the other host back", h.name(), found[0].Advice)
	}
	isDestructive := func(f diagnose.Finding) bool {
		return strings.Contains(f.Advice, "quorate recover") || strings.Contains(f.Advice, "quorate remove witness")
	}
	if slices.ContainsFunc(found, isDestructive) {
		h.c.fail("%s reports %+v, want no advice to recover or to remove the witness", h.name(), found)
	}
}

// TestReloadCorrectsTokenAfterRestart restarts the last host with a token that has the right address, but
// another key. A reload with the right token must bring the VIP back.
func TestReloadCorrectsTokenAfterRestart(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		first, second := c.formPair()
		right := w.token
		second.proc.kill(true)
		first.stopAndWait()
		w.useWrongToken()
		first.start()
		c.run(5 * time.Second)
		w.token = right
		c.switchWitness(w, first)
		c.settle(settleBound)
	})
}

// TestUnmountedWitnessKeepsItsPlace starts the witness without its disk while a host is down. The last host is
// reloaded with the token of that empty witness, and must not switch: the VIP returns with the disk.
func TestUnmountedWitnessKeepsItsPlace(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		first, second := c.formPair()
		second.proc.kill(true)
		disk := w.dir
		restartIn := func(dir string) {
			w.kill()
			c.run(time.Second)
			w.dir = dir
			w.start()
		}
		restartIn(disk + "-unmounted")
		c.reloadWitness(first)
		c.run(20 * time.Second)
		restartIn(disk)
		c.settle(settleBound)
	})
}
