package bubble

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	firstFile  = "vips: {web: {addresses: [10.0.0.200/24]}}"
	secondFile = "vips: {web: {addresses: [10.0.0.200/24, 10.0.0.201/24]}}"
	outOfDate  = "its copy of the cluster state may be out of date"
)

// apply does what `quorate apply` does.
func (h *host) apply(file string, dryRun bool) (api.Applied, error) {
	ctx, cancel := context.WithTimeout(h.c.t.Context(), api.AdminTimeout)
	defer cancel()
	commands := commandsOf(h.proc.member)
	commands.Shadow = true // the simulated hosts cannot try health checks
	return commands.Apply(ctx, api.ApplyRequest{Name: "file", Text: file, DryRun: dryRun}, "root")
}

// withFirstFile runs f on a cluster that has firstFile as its configuration. Two hosts have a shared witness.
func withFirstFile(t *testing.T, hosts int, f func(c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		var c *testCluster
		if hosts == 2 {
			c, _ = newPair(t, 1)
		} else {
			c = newCluster(t, hosts, 1)
		}
		c.editConfig = func(_ *process, cfg *cluster.Config) { cfg.Operator = acceptAll }
		c.form()
		if hosts == 2 {
			c.awaitWitness()
		}
		c.awaitCurrentFormat()
		must.Get(c.leader().apply(firstFile, false))(t)
		c.run(5 * time.Second)
		f(c)
		c.run(5 * time.Second) // until the last connection attempt has timed out
		c.killAll()
	})
}

// cutOff blocks all traffic of h, including that with a shared witness.
func (c *testCluster) cutOff(h *host) {
	c.isolate(h)
	if c.witness != nil {
		c.net.setBlocked(h.addr.Addr(), c.witness.at.Addr(), true)
		c.net.setBlocked(c.witness.at.Addr(), h.addr.Addr(), true)
	}
}

// wantUnchanged fails the test unless applying firstFile on h succeeds, and changes nothing.
func (h *host) wantUnchanged(when string) {
	h.c.t.Helper()
	before := h.proc.member.Raft().State().Document.Revision
	got, err := h.apply(firstFile, false)
	if err != nil || got.Diff != "" || got.Revision != before {
		h.c.fail("an unchanged apply on %s %s = %+v, %v; want no changes at revision %d", h.name(), when, got, err, before)
	}
}

func TestUnchangedApplyWritesNothing(t *testing.T) {
	for _, hosts := range []int{1, 2, 3, 4} {
		withFirstFile(t, hosts, func(c *testCluster) {
			raft := c.leader().proc.member.Raft()
			_, before := raft.TermAndIndex()
			for _, h := range c.hosts {
				h.wantUnchanged("in a healthy cluster")
			}
			if _, after := raft.TermAndIndex(); after != before {
				c.fail("with %d hosts, the log grew from %d to %d entries, want no new one", hosts, before, after)
			}
		})
	}
}

func TestUnchangedApplyDuringElection(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		for _, delay := range []time.Duration{0, lease / 2, lease, 2 * lease} {
			withFirstFile(t, hosts, func(c *testCluster) {
				leader := c.leader()
				leader.proc.kill(true)
				c.run(delay)
				c.hosts[(leader.i+1)%hosts].wantUnchanged(delay.String() + " after the loss of the leader")
			})
		}
	}
}

// commandsWithNothingToDo returns the commands that the state of h, as it is now, would leave nothing to do.
func commandsWithNothingToDo(h *host) map[string]func(context.Context) error {
	commands := commandsOf(h.proc.member)
	commands.Shadow = true
	snapshot := must.Get(commands.Snapshot(h.c.t.Context()))(h.c.t)
	owner := h.c.owner().name()
	return map[string]func(context.Context) error{
		"apply": func(context.Context) error {
			_, err := h.apply(firstFile, false)
			return err
		},
		"rollback": func(ctx context.Context) error {
			_, err := commands.Rollback(ctx, api.RollbackRequest{Revision: snapshot.Revision}, "root")
			return err
		},
		"rollback to an unknown revision": func(ctx context.Context) error {
			_, err := commands.Rollback(ctx, api.RollbackRequest{Revision: snapshot.Revision + 1}, "root")
			return err
		},
		"restore": func(ctx context.Context) error {
			_, err := commands.Restore(ctx, snapshot, "root")
			return err
		},
		"move to the owner": func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, api.MoveTimeout)
			defer cancel()
			_, err := commands.Move(ctx, "web", owner)
			return err
		},
		"remove an absent node": func(ctx context.Context) error {
			return commands.Remove(ctx, api.NodeRequest{Node: "n9"}, "root")
		},
		"undrain an absent node": func(ctx context.Context) error { return commands.Drain(ctx, "n9", false, "root") },
	}
}

// TestNothingToDoNeedsQuorum issues the commands at the moment of the cut, when the node still believes that
// it has a quorum, and again later.
func TestNothingToDoNeedsQuorum(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		for _, isLeader := range []bool{true, false} {
			withFirstFile(t, hosts, func(c *testCluster) {
				h := c.leader()
				if !isLeader {
					h = c.hosts[(h.i+1)%hosts]
				}
				commands := commandsWithNothingToDo(h)
				c.cutOff(h)
				want := " quorum (no answer from "
				for name, command := range commands {
					go func() {
						if err := command(c.t.Context()); err == nil || !strings.Contains(err.Error(), want) {
							c.t.Errorf("%s at the moment of the cut = %v, want an error with %q", name, err, want)
						}
					}()
				}
				c.run(api.AdminTimeout)
				want = h.name() + " has no" + want
				for name, command := range commands {
					if err := command(c.t.Context()); err == nil || !strings.Contains(err.Error(), want) {
						c.fail("%s long after the cut = %v, want an error with %q", name, err, want)
					}
				}
			})
		}
	}
}

func TestReadsWarnWithoutQuorum(t *testing.T) {
	withFirstFile(t, 2, func(c *testCluster) {
		h := c.hosts[0]
		read := func() (warnings []string) {
			diff := must.Get(h.apply(firstFile, true))(c.t)
			snapshot := must.Get(commandsOf(h.proc.member).ConfirmedSnapshot(c.t.Context()))(c.t)
			return []string{diff.Unconfirmed, snapshot.Unconfirmed}
		}
		if got := read(); got[0] != "" || got[1] != "" {
			c.fail("with a quorum, diff and snapshot save warn %q, want no warnings", got)
		}
		c.cutOff(h)
		c.run(5 * time.Second)
		began := time.Now()
		if got := read(); !strings.Contains(got[0], outOfDate) || !strings.Contains(got[1], outOfDate) {
			c.fail("without a quorum, diff and snapshot save warn %q, want %q from both", got, outOfDate)
		}
		if took := time.Since(began); took > 3*time.Second {
			c.fail("without a quorum, diff and snapshot save took %v together, want at most 3s", took)
		}
	})
}

// TestLaggingNodeCatchesUpFirst compares a file with the configuration on a node that has missed a change.
func TestLaggingNodeCatchesUpFirst(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		withFirstFile(t, hosts, func(c *testCluster) {
			leader := c.leader()
			h := c.hosts[(leader.i+1)%hosts]
			c.cutOff(h)
			c.run(5 * time.Second)
			changed := must.Get(leader.apply(secondFile, false))(c.t)
			c.net.healAll()
			got, err := h.apply(firstFile, true)
			if err != nil || got.Unconfirmed == "" && (got.Diff == "" || got.PrevRevision != changed.Revision) {
				c.fail("a diff of the old file just after the return = %+v, %v; want differences from revision %d, or "+
					"a warning", got, err, changed.Revision)
			}
			if got, err := h.apply(secondFile, false); err != nil || got.Diff != "" || got.Revision != changed.Revision {
				c.fail("applying the new file after the return = %+v, %v; want no changes at revision %d",
					got, err, changed.Revision)
			}
		})
	}
}

// A host that reaches only the witness has a quorum, but gets no log entries from the leader.
func TestQuorumWithoutLeaderConfirmsNoOldState(t *testing.T) {
	withFirstFile(t, 2, func(c *testCluster) {
		leader := c.leader()
		follower := c.otherHost(leader)
		c.blockPair(leader, follower)
		c.run(5 * time.Second)
		must.Get(leader.apply(secondFile, false))(c.t)
		const want = "has not caught up with the Raft log"
		if got, err := follower.apply(firstFile, false); err == nil || !strings.Contains(err.Error(), want) {
			c.fail("applying the old file on the follower = %+v, %v; want an error with %q", got, err, want)
		}
		began := time.Now()
		_, err := commandsOf(follower.proc.member).Move(c.t.Context(), "web", c.owner().name())
		if took := time.Since(began); err == nil || !strings.Contains(err.Error(), want) || took >= api.MoveTimeout {
			c.fail("a move to the owner = %v after %v, want an error with %q within %v", err, took, want, api.MoveTimeout)
		}
		began = time.Now()
		if _, err = follower.apply(secondFile, false); time.Since(began) >= api.AdminTimeout/2 {
			c.fail("a change = %v after %v, want no wait for a confirmation", err, time.Since(began))
		}
	})
}

// On a node that lags, each plan of a change waits for a lease. The error must still come in time to name the cause.
func TestLaggingNodeNamesCauseAtLongLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newPair(t, 1)
		c.lease = 3 * time.Second
		c.editConfig = func(_ *process, cfg *cluster.Config) { cfg.Operator = acceptAll }
		c.formPair()
		leader := c.leader()
		follower := c.otherHost(leader)
		must.Get(leader.apply(firstFile, false))(t)
		c.run(5 * time.Second)
		follower.drive.failure.Store(&writeFailure{begins: func([]*raft.Log) bool { return true }, lasts: time.Minute})
		must.Get(leader.apply(secondFile, false))(t)
		c.run(time.Second)
		if got, err := follower.apply(firstFile, false); err == nil || !strings.Contains(err.Error(), outOfDate) {
			c.fail("applying the old file on the follower = %+v, %v; want an error with %q", got, err, outOfDate)
		}
		c.run(5 * time.Second) // until the last connection attempt has timed out
		c.killAll()
	})
}

// The applied state counts only commands, so it never reaches the index of a change of the voters.
func TestConfirmStateAfterVoterChange(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		c.formPair()
		for _, h := range c.hosts {
			raft := h.proc.member.Raft()
			if _, last := raft.TermAndIndex(); last <= raft.State().Index {
				c.fail("the log of %s ends with a command at %d, want the promotion of the witness", h.name(), last)
			}
			ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
			err := h.proc.member.ConfirmState(ctx)
			cancel()
			if err != nil {
				c.fail("ConfirmState() on %s = %v, want nil", h.name(), err)
			}
		}
		c.run(time.Second) // until the last voter has replied
	})
}
