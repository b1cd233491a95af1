package raftnode

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// Raft promises that a committed entry stays, and that there is one leader in a term. Both rest on voters that forget nothing. If the
// disk of a voter is replaced by an earlier copy, mostly that of a witness, a cluster can go on without what it had committed. Two
// nodes may then have different entries under the same index and term, and the library does not notice that. So a follower looks at
// each entry that it is sent again, and a new leader begins with one that the follower should have.

// contradicts returns an error if a leader sends other entries than this node knows to be committed, or than this node has from the
// same term. A leader that was deposed may do that, so its messages do not count.
//
//quorate:rule one-history
func (n *Node) checkDivergence(a *raft.AppendEntriesRequest) error {
	r := n.raft.Load()
	if r == nil || len(a.Entries) == 0 {
		return nil
	}
	committed, last := max(r.AppliedIndex(), n.stores.knownCommitted), r.LastIndex()
	if a.Term < r.CurrentTerm() {
		return nil
	}
	for _, e := range a.Entries {
		var own raft.Log
		if e.Index > last || n.stores.log.GetLog(e.Index, &own) != nil {
			return nil
		}
		same := own.Term == e.Term && own.Type == e.Type && bytes.Equal(own.Data, e.Data)
		if !same && (own.Term == e.Term || e.Index <= committed) {
			return fmt.Errorf("the cluster has two histories: entry %d of this node (term %d) is another one for the leader %s (term %d). A voter has forgotten what it had agreed to, "+
				"because its disk, mostly that of the witness, was replaced by an earlier copy. The cluster goes on with what the leader has, and without what was decided here since. "+
				"To keep that: remove %s here, and start quorate. To keep what this host has instead: stop quorate on the others, and run `quorate recover` here",
				e.Index, own.Term, n.trans.DecodePeer(a.Addr), e.Term, n.stores.path)
		}
		if !same {
			return nil // the library cuts off what was never committed
		}
	}
	return nil
}

// overlapping returns the message with one more entry before the others, which the follower should have. It returns the message
// itself if this node does not have that entry any more.
func (n *Node) withOverlap(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	var overlap, before raft.Log
	if a.PrevLogEntry == 0 || n.stores.log.GetLog(a.PrevLogEntry, &overlap) != nil {
		return a
	}
	if overlap.Index > 1 && n.stores.log.GetLog(overlap.Index-1, &before) != nil {
		return a
	}
	extended := *a
	extended.PrevLogEntry, extended.PrevLogTerm = before.Index, before.Term
	extended.Entries = append([]*raft.Log{&overlap}, a.Entries...)
	return &extended
}
