package raftmodel

import (
	"flag"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

var seeds = flag.Int("seeds", 300, "number of runs of each kind")

// TestRaftSafetyProperties drives clusters with random operations, and checks Raft's safety
// properties after each one. See Cluster.Violation.
func TestRaftSafetyProperties(t *testing.T) {
	for name, kinds := range map[string]runKinds{
		"five voters":    {},
		"members change": {members: true},
		"late snapshots": {late: true, members: true},
		"single entries": {members: true, single: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var progress, terms, snapshots int
			for seed := range uint64(*seeds) {
				r := newRun(seed, kinds)
				if err := r.runAll(); err != nil {
					t.Fatalf("seed %d: Raft safety violation: %v", seed, err)
				}
				progress += len(r.safety.chosen)
				terms += len(r.safety.leaders)
				snapshots += len(r.old)
			}
			t.Logf("%d runs: %d entries committed in %d terms, %d snapshots sent", *seeds, progress, terms, snapshots)
			if n := *seeds; progress < 5*n || terms < 2*n || snapshots < n/4 {
				t.Errorf("the runs covered %d commits, %d terms and %d snapshots, want at least %d, %d and %d",
					progress, terms, snapshots, 5*n, 2*n, n/4)
			}
		})
	}
}

// TestMutants breaks Raft's rules in several ways and checks that the model detects each violation.
func TestMutants(t *testing.T) {
	each := func(r *run, do func(s int, sv *server)) {
		for s, sv := range r.servers {
			do(s, sv)
		}
	}
	for name, m := range map[string]struct {
		kinds  runKinds
		mutate func(r *run)
	}{
		"votes are forgotten": {runKinds{}, func(r *run) {
			each(r, func(_ int, sv *server) { sv.votedTerm = 0 })
		}},
		"a candidate with an outdated log wins": {runKinds{}, func(r *run) {
			each(r, func(s int, sv *server) {
				if sv.role == candidate && r.rng.IntN(4) == 0 {
					r.servers[s].term = r.newestTerm() + 1
					r.becomeLeader(s)
				}
			})
		}},
		"a follower commits entries that it has not matched": {runKinds{}, func(r *run) {
			each(r, func(s int, sv *server) {
				if l := sv.leader; sv.up && l != noServer && l != s && r.servers[l].role == leader &&
					r.servers[l].term == sv.term {
					if i := min(r.servers[l].commit, sv.last().Index); i > sv.commit {
						r.commitTo(s, i)
					}
				}
			})
		}},
		"a minority commits": {runKinds{}, func(r *run) {
			each(r, func(s int, sv *server) {
				if i := sv.last().Index; sv.role == leader && i > sv.commit && r.rng.IntN(8) == 0 {
					r.commitTo(s, i)
				}
			})
		}},
		"a voter change does not wait for the previous one": {runKinds{members: true}, func(r *run) {
			each(r, func(s int, sv *server) {
				if sv.role == leader {
					sv.committed = sv.latest
					sv.termStart = 0
				}
			})
		}},
		"late snapshots roll back the configuration": {runKinds{members: true, late: true, lost: true}, nil},
		"disks are lost": {runKinds{}, func(r *run) {
			if r.rng.IntN(40) == 0 {
				s := r.rng.IntN(r.Len())
				r.Wipe(s)
				r.Start(s)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m.kinds.mutant = m.mutate
			for seed := range uint64(20 * *seeds) {
				if err := newRun(seed, m.kinds).runAll(); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Fatalf("no violation in %d runs with this rule broken, want at least one", 20**seeds)
		})
	}
}

// TestEarlierTermEntryIsNotCommittedByCount plays figure 8 of the Raft paper. An entry of an
// earlier term is stored on a majority, but the leader must not commit it, because a server that
// lacks it can still win an election. The model must detect a leader that does.
func TestEarlierTermEntryIsNotCommittedByCount(t *testing.T) {
	for _, mutant := range []bool{false, true} {
		c := New(fsm.InstanceID{1}, fsm.InstanceID{2}, fsm.InstanceID{3}, fsm.InstanceID{4}, fsm.InstanceID{5})
		for s := range c.Len() {
			c.Start(s)
		}
		among := func(set Set) func(from, to int) bool {
			return func(from, to int) bool { return set.Has(from) && set.Has(to) }
		}
		elect := func(s int, set Set) {
			t.Helper()
			c.ExpireTimeout(s)
			for range 2 { // the first attempt may only learn the current term
				if c.Elect(s, Forced, among(set)) {
					return
				}
			}
			t.Fatalf("server %d lost two forced elections, want it to win one", s)
		}
		must.Do(t, c.Bootstrap(0, Configuration{Voters: NewSet(0, 1, 2, 3, 4)}))
		elect(0, NewSet(0, 1, 2)) // term 2: entries 1 and 2 reach all servers
		for f := 1; f < 5; f++ {
			c.Replicate(0, f, 0, true)
		}
		first, _ := c.Append(0, fsm.Command{Lead: &fsm.Lead{Node: c.ID(0)}}) // to server 1 only
		c.Replicate(0, 1, 0, true)
		elect(4, NewSet(2, 3, 4)) // term 3: an entry at the same index, not replicated
		elect(0, NewSet(0, 1, 2)) // term 4
		if mutant {
			c.servers[0].termStart = 1
		}
		c.Replicate(0, 1, 0, true)
		c.Replicate(0, 2, first.Index, true) // without the following entry of term 4
		if committed := c.CommitIndex(0) >= first.Index; committed != mutant {
			t.Errorf("with the commit rule broken = %v: entry of the earlier term committed = %v, want %v",
				mutant, committed, mutant)
		}
		elect(4, NewSet(2, 3, 4))
		if err := c.Violation(); (err != nil) != mutant {
			t.Errorf("with the commit rule broken = %v: Violation() = %v, want an error only if the rule is broken",
				mutant, err)
		}
	}
}

func (r *run) newestTerm() uint64 {
	var t uint64
	for s := range r.Len() {
		t = max(t, r.Term(s))
	}
	return t
}
