package raftmodel

import "fmt"

// A safetyChecker records the leader of every term and every committed entry across all servers, in
// order to detect violations of Raft's safety properties.
type safetyChecker struct {
	chosen    []Position // the entry first committed at each index, at [index-1]
	leaders   []int      // for each term, the leader's number plus 1, or 0 if there was none
	violation error
}

// Violation returns the first violation of Raft's safety properties, or nil. The properties are: at
// most one leader per term, at most one committed entry per index, and every leader has all
// committed entries. Late snapshots, wiped voters and contact between two separate clusters can
// violate them.
func (c *Cluster) Violation() error { return c.safety.violation }

func (c *safetyChecker) violatef(format string, args ...any) {
	if c.violation == nil {
		c.violation = fmt.Errorf(format, args...)
	}
}

// recordLeader records that s won an election, and checks election safety and leader completeness.
func (c *safetyChecker) recordLeader(s int, sv *server) {
	for uint64(len(c.leaders)) <= sv.term {
		c.leaders = append(c.leaders, 0)
	}
	if other := c.leaders[sv.term]; other != 0 {
		c.violatef("servers %d and %d are both leaders in term %d, want at most one", other-1, s, sv.term)
	}
	c.leaders[sv.term] = s + 1
	if n := len(c.chosen); n > 0 && !sv.coversEntry(c.chosen[n-1]) {
		c.violatef("server %d became the leader in term %d although it lacks the committed entry %+v",
			s, sv.term, c.chosen[n-1])
	}
}

// coversEntry reports whether the entry at p is in the server's log or covered by its snapshot.
func (s *server) coversEntry(p Position) bool {
	if e := s.entryAt(p.Index); e != nil {
		return e.Term == p.Term
	}
	return p.Index <= s.snapshotPosition().Index
}

// recordCommit records that s considers its log committed up to index, and checks that no different
// entry was committed at the same indexes.
func (c *safetyChecker) recordCommit(s int, sv *server, index uint64) {
	for i := sv.commit + 1; i <= index; i++ {
		e := sv.entryAt(i)
		switch {
		case e == nil: // covered by a snapshot
		case i > uint64(len(c.chosen)):
			c.chosen = append(c.chosen, e.Position)
		case c.chosen[i-1] != e.Position:
			c.violatef("server %d commits entry %+v, want the entry %+v that was already committed at that index",
				s, e.Position, c.chosen[i-1])
		}
	}
}
