package raftmodel

import (
	"errors"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// three returns a cluster of three voters whose first leads and has opened its term.
func three(t *testing.T) *Cluster {
	t.Helper()
	c := New(fsm.InstanceID{1}, fsm.InstanceID{2}, fsm.InstanceID{3})
	for s := range c.Len() {
		c.Start(s)
	}
	must.Do(t, c.Bootstrap(0, Configuration{Voters: NewSet(0, 1, 2)}))
	if !c.Elect(0, Forced, nil) {
		t.Fatal("server 0 was not elected")
	}
	must.Get(c.Append(0, fsm.Command{Lead: &fsm.Lead{Node: c.ID(0)}}))(t)
	c.spread(0)
	return c
}

// spread gives everyone all entries of a leader, and then what is committed.
func (c *Cluster) spread(l int) {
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
	c := three(t)
	at := must.Get(c.Remove(0, 0))(t)
	c.Replicate(0, 1, 0, true)
	if c.CommitIndex(0) >= at.Index || !c.IsLeader(0) {
		t.Fatal("committed by the removed leader and one of two others")
	}
	if o := c.Outcome(0, at); o != Pending {
		t.Errorf("the outcome is %s, want pending", o)
	}
	c.Replicate(0, 2, 0, true)
	if c.CommitIndex(0) != at.Index || c.IsLeader(0) {
		t.Fatal("both others have it, and it is not committed, or the leader still leads")
	}
	if o := c.Outcome(0, at); o != Unknown {
		t.Errorf("the outcome is %s, want unknown", o)
	}
	if c.Elect(0, Forced, nil) {
		t.Error("who has no vote was elected")
	}
}

// TestVoteGranting checks that a server without a configuration votes for any candidate, that a
// server with a leader votes only in a forced election, and that no server votes for a known
// non-voter.
func TestVoteGranting(t *testing.T) {
	c := three(t)
	c.Wipe(1)
	c.Start(1)
	c.Crash(2)
	c.ExpireTimeout(0)
	if !c.Elect(0, Ordinary, nil) {
		t.Error("the empty server did not vote")
	}
	c = three(t)
	c.Crash(0)
	if c.Elect(1, Ordinary, nil) || c.Term(1) != c.Term(2) {
		t.Error("server 2 knows a leader, and voted or went to a new term")
	}
	c.ExpireTimeout(2)
	if !c.Elect(1, Ordinary, nil) || c.Elect(2, Ordinary, nil) {
		t.Error("without a leader server 1 can be elected, and then nobody")
	}
	c.Replicate(1, 2, 0, true)
	if !c.Elect(2, Forced, nil) {
		t.Error("server 2 was not elected when forced")
	}
}

// TestStoredNotAcknowledged checks that entries which were stored but not acknowledged survive a
// crash and are reflected in the voter sets.
func TestStoredNotAcknowledged(t *testing.T) {
	c := three(t)
	spare := join(c, 4)
	var told []election.VoterLog
	c.OnVoters = func(s int, log election.VoterLog) {
		if s == 1 {
			told = append(told, log)
		}
	}
	for _, change := range []func(l, s int) (Position, error){c.AddNonvoter, c.AddVoter} {
		c.spread(0)
		must.Get(change(0, spare))(t)
	}
	if sent := c.Replicate(0, 1, 0, false); sent != Accepted {
		t.Fatalf("%s, want accepted", sent)
	}
	if c.CommitIndex(0) >= c.Last(0).Index {
		t.Fatal("committed without an answer")
	}
	c.Crash(1)
	s := c.Start(1)
	if got := s.Voters.Last; got.Index != c.Last(0).Index || len(got.Voters) != 4 || s.Voters.LastCommitted {
		t.Errorf("after the restart: %+v", s.Voters)
	}
	if len(told) != 1 || !told[0].Last.Has(c.ID(spare)) {
		t.Errorf("told %+v, want the set with four voters", told)
	}
}

// TestLateSnapshot checks that a late snapshot rolls the state back until the next commit
// (lease.md, section 3, detail 6). If the following entries were compacted, the server cannot
// continue.
func TestLateSnapshot(t *testing.T) {
	c := three(t)
	_, _ = c.Apply(0, -1)
	if !c.Compact(0) {
		t.Fatal("no snapshot")
	}
	old := c.Snapshot(0)
	more := func() {
		t.Helper()
		must.Get(c.Append(0, fsm.Command{Lead: &fsm.Lead{Node: c.ID(0)}}))(t)
		c.spread(0)
	}
	late := func() {
		t.Helper()
		sent, applied := c.InstallSnapshot(0, c.Term(0), 2, old, true)
		if n := len(applied); sent != Accepted || n == 0 || !applied[n-1].Restored || c.State(2) != old.State ||
			c.Pending(2) != 0 {
			t.Fatalf("%s, %+v; the state is at %d, want %d", sent, applied, c.State(2).Index, old.State.Index)
		}
	}
	more()
	late()
	more()
	if applied, err := c.Apply(2, -1); err != nil || len(applied) != 2 || c.State(2).Index != c.Last(0).Index {
		t.Fatalf("applied %+v, %v; want the two entries after the snapshot", applied, err)
	}
	if !c.Compact(2) {
		t.Fatal("no snapshot")
	}
	late()
	more()
	if _, err := c.Apply(2, -1); !errors.Is(err, ErrGap) {
		t.Fatalf("error %v, want ErrGap", err)
	}
	c.Crash(2)
	if s := c.Start(2); len(s.Applied) != 1 || s.Applied[0].State.Index != c.Snapshot(2).Index ||
		s.AtStart.LastCommand != c.Last(2).Index {
		t.Fatalf("started with %+v, want the newest snapshot", s)
	}
	more()
	if _, err := c.Apply(2, -1); err != nil || c.State(2).Index != c.Last(0).Index {
		t.Fatalf("after the restart: %v, at %d", err, c.State(2).Index)
	}
}
