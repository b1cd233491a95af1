package raftmodel

import (
	"errors"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// threeVoters returns a cluster of three voters. Server 0 is the leader and has committed the first
// entries of its term.
func threeVoters(t *testing.T) *Cluster {
	t.Helper()
	c := New(fsm.InstanceID{1}, fsm.InstanceID{2}, fsm.InstanceID{3})
	for s := range c.Len() {
		c.Start(s)
	}
	must.Do(t, c.Bootstrap(0, Configuration{Voters: NewSet(0, 1, 2)}))
	if !c.Elect(0, Forced, nil) {
		t.Fatal("Elect(0, Forced) in a new cluster = false, want true")
	}
	must.Get(c.Append(0, fsm.Command{Lead: &fsm.Lead{Node: c.ID(0)}}))(t)
	c.replicateAll(0)
	return c
}

// replicateAll sends all of a leader's entries to every server, and then the new commit index.
func (c *Cluster) replicateAll(l int) {
	for range 2 {
		for f := range c.Len() {
			c.Replicate(l, f, 0, true)
		}
	}
}

// join adds a started server.
func join(c *Cluster, id byte) int {
	s := c.AddServer(fsm.InstanceID{id})
	c.Start(s)
	return s
}

// TestRemovedLeader checks that a leader that removes itself stays the leader until the change is
// committed, and does not count itself towards the majority.
func TestRemovedLeader(t *testing.T) {
	c := threeVoters(t)
	at := must.Get(c.Remove(0, 0))(t)
	c.Replicate(0, 1, 0, true)
	if c.CommitIndex(0) >= at.Index || !c.IsLeader(0) {
		t.Fatalf("with one of two remaining voters: commit index = %d, IsLeader(0) = %v; want below %d and true",
			c.CommitIndex(0), c.IsLeader(0), at.Index)
	}
	if o := c.Outcome(0, at); o != Pending {
		t.Errorf("Outcome() of the uncommitted removal = %s, want pending", o)
	}
	c.Replicate(0, 2, 0, true)
	if c.CommitIndex(0) != at.Index || c.IsLeader(0) {
		t.Fatalf("with both remaining voters: commit index = %d, IsLeader(0) = %v; want %d and false",
			c.CommitIndex(0), c.IsLeader(0), at.Index)
	}
	if o := c.Outcome(0, at); o != Unknown {
		t.Errorf("Outcome() of the removal after the leader stepped down = %s, want unknown", o)
	}
	if c.Elect(0, Forced, nil) {
		t.Error("Elect() of a removed server = true, want false")
	}
}

// TestVoteGranting checks that a server without a configuration votes for any candidate, that a
// server with a leader votes only in a forced election, and that no server votes for a known
// non-voter.
func TestVoteGranting(t *testing.T) {
	c := threeVoters(t)
	c.Wipe(1)
	c.Start(1)
	c.Crash(2)
	c.ExpireTimeout(0)
	if !c.Elect(0, Ordinary, nil) {
		t.Error("Elect(0, Ordinary) = false, want true with the vote of a wiped server")
	}
	c = threeVoters(t)
	c.Crash(0)
	if c.Elect(1, Ordinary, nil) || c.Term(1) != c.Term(2) {
		t.Error("server 1 won an ordinary election or changed its term, want neither while server 2 still knows a leader")
	}
	c.ExpireTimeout(2)
	if !c.Elect(1, Ordinary, nil) || c.Elect(2, Ordinary, nil) {
		t.Error("after the leader timed out, want server 1 to win an ordinary election and server 2 to lose the next one")
	}
	c.Replicate(1, 2, 0, true)
	if !c.Elect(2, Forced, nil) {
		t.Error("Elect(2, Forced) = false, want true although there is a leader")
	}
}

// TestStoredNotAcknowledged checks that entries which were stored but not acknowledged survive a
// crash and are reflected in the voter sets.
func TestStoredNotAcknowledged(t *testing.T) {
	c := threeVoters(t)
	spare := join(c, 4)
	var notified []election.VoterLog
	c.OnVoters = func(s int, log election.VoterLog) {
		if s == 1 {
			notified = append(notified, log)
		}
	}
	for _, change := range []func(l, s int) (Position, error){c.AddNonvoter, c.AddVoter} {
		c.replicateAll(0)
		must.Get(change(0, spare))(t)
	}
	if sent := c.Replicate(0, 1, 0, false); sent != Accepted {
		t.Fatalf("Replicate() with a lost reply = %s, want accepted", sent)
	}
	if c.CommitIndex(0) >= c.Last(0).Index {
		t.Fatalf("commit index = %d, want below %d because the reply was lost", c.CommitIndex(0), c.Last(0).Index)
	}
	c.Crash(1)
	s := c.Start(1)
	if got := s.Voters.Last; got.Index != c.Last(0).Index || len(got.Voters) != 4 || s.Voters.LastCommitted {
		t.Errorf("voter log after the restart = %+v, want an uncommitted set of 4 voters at index %d",
			s.Voters, c.Last(0).Index)
	}
	if len(notified) != 1 || !notified[0].Last.Has(c.ID(spare)) {
		t.Errorf("OnVoters received %+v, want one call with a set that includes the new voter", notified)
	}
}

// TestLateSnapshot checks that a late snapshot rolls the state back until the next commit
// (lease.md, section 3, detail 6). If the following entries were compacted, the server cannot
// continue.
func TestLateSnapshot(t *testing.T) {
	c := threeVoters(t)
	_, _ = c.Apply(0, -1)
	if !c.Compact(0) {
		t.Fatal("Compact(0) = false, want a snapshot")
	}
	old := c.Snapshot(0)
	commitEntry := func() {
		t.Helper()
		must.Get(c.Append(0, fsm.Command{Lead: &fsm.Lead{Node: c.ID(0)}}))(t)
		c.replicateAll(0)
	}
	installOld := func() {
		t.Helper()
		sent, applied := c.InstallSnapshot(0, c.Term(0), 2, old, true)
		if n := len(applied); sent != Accepted || n == 0 || !applied[n-1].Restored || c.State(2) != old.State ||
			c.Pending(2) != 0 {
			t.Fatalf("InstallSnapshot(old) = %s, %+v, state at index %d, %d pending; want accepted, a restore to index %d, 0 pending",
				sent, applied, c.State(2).Index, c.Pending(2), old.State.Index)
		}
	}
	commitEntry()
	installOld()
	commitEntry()
	if applied, err := c.Apply(2, -1); err != nil || len(applied) != 2 || c.State(2).Index != c.Last(0).Index {
		t.Fatalf("Apply() after a late snapshot = %+v, %v; want the two entries after the snapshot", applied, err)
	}
	if !c.Compact(2) {
		t.Fatal("Compact(2) = false, want a snapshot")
	}
	installOld()
	commitEntry()
	if _, err := c.Apply(2, -1); !errors.Is(err, ErrGap) {
		t.Fatalf("Apply() after a late snapshot and a compaction = %v, want ErrGap", err)
	}
	c.Crash(2)
	if s := c.Start(2); len(s.Applied) != 1 || s.Applied[0].State.Index != c.Snapshot(2).Index ||
		s.AtStart.LastCommand != c.Last(2).Index {
		t.Fatalf("Start(2) = %+v, want the newest snapshot (index %d) restored and LastCommand %d",
			s, c.Snapshot(2).Index, c.Last(2).Index)
	}
	commitEntry()
	if _, err := c.Apply(2, -1); err != nil || c.State(2).Index != c.Last(0).Index {
		t.Fatalf("Apply() after the restart: error = %v, state at index %d; want nil and %d",
			err, c.State(2).Index, c.Last(0).Index)
	}
}
