package bubble

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// changesPerRun is the number of times that a run of TestWritesFailWhileVotersChange changes the voters
// under faults.
const changesPerRun = 4

func hasConfiguration(entries []*raft.Log) bool {
	return slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration })
}

// A voterChange is a kind of cluster with an operation that changes its voters, and can be repeated.
type voterChange struct {
	name  string
	build func(t *testing.T, seed uint64) *testCluster
	// begin starts the operation, and returns a function that waits for its result.
	begin func(c *testCluster) (await func())
}

var voterChanges = []voterChange{
	{
		name: "witness replacement",
		build: func(t *testing.T, seed uint64) *testCluster {
			c, _ := newPair(t, seed)
			c.formPair()
			return c
		},
		begin: func(c *testCluster) func() {
			c.witness = c.startWitness()
			c.reloadWitness(c.hosts...)
			return c.awaitWitness
		},
	},
	{
		name: "vote priorities",
		build: func(t *testing.T, seed uint64) *testCluster {
			c := newCluster(t, 4, seed)
			c.form()
			c.awaitCurrentFormat()
			return c
		},
		begin: func(c *testCluster) func() {
			voters := c.hosts[0].proc.member.Raft().VoterLog().Last
			leaving := c.hosts[c.rng.IntN(len(c.hosts))]
			for !voters.Has(leaving.instance()) {
				leaving = c.randomOther(leaving)
			}
			c.setVotePriority(fsm.VoteLow, leaving)
			c.setVotePriority(fsm.VoteNormal, c.without(leaving)...)
			return func() { c.awaitVoters(c.without(leaving)...) }
		},
	},
}

// TestWritesFailWhileVotersChange searches for failed writes from which a change of the voters does not
// recover. The drives of leaders and followers become full as they store a configuration, or the entries
// around it. Every other change also meets random faults. Raft must always use the voters that are in its
// log. Once the drives work again, the change must finish, every host must have the same log, and the
// cluster must survive the loss of the owner.
func TestWritesFailWhileVotersChange(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	for _, change := range voterChanges {
		for s := range seedRange(numSeeds()) {
			t.Run(fmt.Sprint(change.name, "/", s), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { change.build(t, s).searchFailedWrites(change) })
			})
		}
	}
}

func (c *testCluster) searchFailedWrites(change voterChange) {
	if c.seed%3 == 2 {
		c.randomizeDisks()
	}
	for i := range changesPerRun {
		await := change.begin(c)
		for range 6 {
			c.scheduleWriteFailures()
			c.run(c.jitter(0, c.voterChangeInterval()))
			c.wantStoredVoters()
			if i%2 == 1 {
				c.fault()
			}
		}
		c.repairDrives()
		c.heal()
		c.settle(settleBound)
		await()
		c.awaitSameLogs()
	}
	c.loseOwner(c.owner(), powerCut, settleBound) // after the fault "release", a host takes no VIP for a while
	c.killAll()
}

// scheduleWriteFailures gives most hosts a random failure that begins with a future write. A failure that
// is in progress, or has yet to begin, stays.
func (c *testCluster) scheduleWriteFailures() {
	for _, h := range c.hosts {
		if old := h.drive.failure.Load(); old != nil && !old.isOver() || c.chance(0.2) {
			continue
		}
		f := &writeFailure{begins: hasConfiguration, onlyAppends: c.chance(0.5)}
		if c.chance(0.3) {
			f.begins = func(entries []*raft.Log) bool { return entries != nil }
		}
		f.lasts = time.Duration(c.oneOf(0, 0.3, 1, 5) * float64(c.jitter(0, time.Second)))
		h.drive.failure.Store(f)
	}
}

func (c *testCluster) repairDrives() {
	for _, h := range c.hosts {
		h.drive.failure.Store(nil)
	}
}

// wantStoredVoters fails the test if Raft on any host uses other voters than the last ones in its log.
func (c *testCluster) wantStoredVoters() {
	c.t.Helper()
	synctest.Wait() // until no host is between a write and the adoption of its entries
	for _, h := range c.without(nil) {
		node := h.proc.member.Raft()
		var used []fsm.InstanceID
		for _, m := range node.Stats().Members {
			if m.Voter {
				used = append(used, m.ID)
			}
		}
		slices.SortFunc(used, fsm.InstanceID.Compare)
		isRunning := len(used) > 0
		if stored := node.VoterLog().Last.Voters; isRunning && !slices.Equal(used, stored) {
			c.fail("Raft on %s uses the voters %v, want those in its log, %v", h.name(), used, stored)
		}
	}
}

// awaitSameLogs waits until all hosts have applied the same log, and Raft uses the same servers on all.
func (c *testCluster) awaitSameLogs() {
	c.t.Helper()
	c.await("all hosts to have the same log and the same servers", settleBound, func() bool {
		want := c.hosts[0].proc.member.Raft().Stats()
		return !slices.ContainsFunc(c.hosts, func(h *host) bool {
			got := h.proc.member.Raft().Stats()
			return got.LastIndex != want.LastIndex || got.Applied != want.LastIndex || !slices.Equal(got.Members, want.Members)
		})
	})
}

// TestLeadersDriveStaysFull covers a leader that can never store a change of the voters. Another host
// must lead within a lease and finish the change, the VIP must stay up, and the old leader must stop in
// time.
func TestLeadersDriveStaysFull(t *testing.T) {
	withVoters(t, 5, func(c *testCluster) {
		old := c.leader()
		failure := &writeFailure{begins: hasConfiguration, lasts: time.Hour}
		leaving := c.without(old)[0]
		old.drive.failure.Store(failure)
		c.setVotePriority(fsm.VoteLow, leaving)
		c.await("the leader to fail a write", rejoinBound, func() bool { return failure.began.Load() != nil })
		c.wantNoOutage("while the leader hands over", lease)
		if next := c.leader(); next == nil || next == old {
			c.fail("no other host leads %v after the failed write on %s, want a handover", lease, old.name())
		}
		c.wantNoOutage("while the drive is full", rejoinBound/3)
		if voters := c.leader().proc.member.Raft().VoterLog(); voters.Last.Has(leaving.instance()) {
			c.fail("voters of the new leader = %v, want %s demoted", voters.Last, leaving.name())
		}
		old.stopAndWait()
		if isLogLocked(old.dir) {
			c.fail("%s has given up waiting for Raft to stop, want an orderly stop", old.name())
		}
	})
}

// TestDriveStaysFullWhileWitnessIsReplaced covers a leader of a pair that can never store one of the three
// changes of a replacement: the removal of the old witness, the addition of the new one, or its promotion.
// No witness votes at that time, so the other host cannot take over. The VIP must stay up nevertheless.
func TestDriveStaysFullWhileWitnessIsReplaced(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	for _, ownerLeads := range []bool{true, false} {
		for failingChange := range int32(3) {
			t.Run(fmt.Sprintf("owner leads=%v/change %d", ownerLeads, failingChange+1), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, _ := newPair(t, *first)
					c.formPair()
					leader := c.owner()
					if !ownerLeads {
						leader = c.otherHost(leader)
					}
					c.prepare(leader)
					var changes atomic.Int32
					failure := &writeFailure{lasts: time.Hour, begins: func(entries []*raft.Log) bool {
						return hasConfiguration(entries) && changes.Add(1) > failingChange
					}}
					leader.drive.failure.Store(failure)
					c.switchWitness(c.startWitness(), c.hosts...)
					c.await("the leader to fail a write", voteBound, func() bool { return failure.began.Load() != nil })
					c.wantNoOutage("while the drive is full", 15*time.Second)
					c.repairDrives()
					c.wantNoOutage("after the repair", c.voterChangeInterval())
					c.awaitWitness()
					c.killAll()
				})
			})
		}
	}
}
