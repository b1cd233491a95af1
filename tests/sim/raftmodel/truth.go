package raftmodel

import "fmt"

// truth is what an onlooker who sees everything knows: who led, and what was
// committed. It finds out when Raft's promises are broken.
type safetyChecker struct {
	chosen    []Position // what was committed first, by index - 1
	leaders   []int      // by term: the leader + 1, 0 if there was none
	violation error
}

// Violation is the first promise of Raft that was broken, nil as long as all are
// kept: one leader in a term, one entry committed at an index, and a leader that
// lacks nothing which is committed. Late snapshots, wiped voters and two clusters that
// meet can break them.
func (c *Cluster) Violation() error { return c.safety.violation }

func (t *safetyChecker) violatef(format string, args ...any) {
	if t.violation == nil {
		t.violation = fmt.Errorf(format, args...)
	}
}

// leads notes a won election.
func (t *safetyChecker) recordLeader(s int, sv *server) {
	for uint64(len(t.leaders)) <= sv.term {
		t.leaders = append(t.leaders, 0)
	}
	if other := t.leaders[sv.term]; other != 0 {
		t.violatef("servers %d and %d both lead in term %d", other-1, s, sv.term)
	}
	t.leaders[sv.term] = s + 1
	if n := len(t.chosen); n > 0 && !sv.coversEntry(t.chosen[n-1]) {
		t.violatef("server %d leads in term %d without the committed entry %+v", s, sv.term, t.chosen[n-1])
	}
}

// holds reports whether an entry is in the server's log or under a snapshot of it.
func (s *server) coversEntry(p Position) bool {
	if e := s.entryAt(p.Index); e != nil {
		return e.Term == p.Term
	}
	return p.Index <= s.snapshotPosition().Index
}

// committed notes that a server takes its log as committed up to an index.
func (t *safetyChecker) recordCommit(s int, sv *server, index uint64) {
	for i := sv.commit + 1; i <= index; i++ {
		e := sv.entryAt(i)
		switch {
		case e == nil: // under a snapshot
		case i > uint64(len(t.chosen)):
			t.chosen = append(t.chosen, e.Position)
		case t.chosen[i-1] != e.Position:
			t.violatef("server %d takes entry %+v as committed, and committed is %+v", s, e.Position, t.chosen[i-1])
		}
	}
}
