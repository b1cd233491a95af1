package raftnode

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
)

// Raft guarantees that committed entries are permanent and that each term has at most one leader.
// Both guarantees require that voters never lose state. If a voter's disk, typically a witness's,
// is restored from an earlier copy, the cluster can continue without entries that it had committed.
// Two nodes may then have different entries with the same index and term, which hashicorp/raft does
// not detect. A follower therefore compares every entry that it receives again, and a new leader
// starts by resending one that the follower should already have.

// checkDivergence returns an error if a leader sends an entry that differs from one that this node
// knows to be committed, or from one that this node has with the same index and term. Requests from
// a deposed leader are ignored, because they can legitimately differ.
//
// If this node's log ended in the leader's own term at startup, then all of that log came from the
// leader, and no entry may differ. Truncating the log would hide that the term has had two leaders,
// and the voter would wait for ever to replay the entries that are gone.
//
//quorate:rule detect-diverged-log
func checkDivergence(r *raft.Raft, s *raftlog.Stores, a *raft.AppendEntriesRequest) error {
	if len(a.Entries) == 0 {
		return nil
	}
	committed := max(r.AppliedIndex(), s.KnownCommitted)
	last := r.LastIndex()
	if a.Term < r.CurrentTerm() {
		return nil
	}
	for _, e := range a.Entries {
		var own raft.Log
		if e.Index > last || s.Log.GetLog(e.Index, &own) != nil {
			return nil
		}
		// Equal checksums show that the leader has the same entry, even if its copy is corrupt.
		sameChecksum := len(e.Extensions) > 0 && bytes.Equal(own.Extensions, e.Extensions)
		sameContent := own.Type == e.Type && bytes.Equal(own.Data, e.Data)
		same := own.Term == e.Term && (sameContent || sameChecksum)
		isLeadersLog := s.AtStart.LastTerm == a.Term && r.CurrentTerm() == a.Term
		if !same && (own.Term == e.Term || e.Index <= committed || isLeadersLog) {
			return fmt.Errorf("the Raft log has diverged: entry %d on this node (term %d) differs from that of the "+
				"leader %s (term %d). A voter lost committed entries, usually because a machine or the witness was "+
				"restored from an older copy. The cluster continues with the leader's log and without this node's "+
				"later entries. To accept that, delete %s on this host, run `quorate remove` for this node on "+
				"another node, and start quorate. To keep this node's state instead, run `quorate recover` on this "+
				"host as described in docs/disaster-recovery.md",
				e.Index, own.Term, a.Addr, e.Term, s.Path())
		}
		if !same {
			return nil // an uncommitted entry from another term, which hashicorp/raft will truncate
		}
	}
	return nil
}

// withOverlap returns a copy of the request that starts one entry earlier, with an entry that the
// follower should already have. It returns the request unchanged if this node no longer has that
// entry.
func withOverlap(log raft.LogStore, a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	var overlap, before raft.Log
	if a.PrevLogEntry == 0 || log.GetLog(a.PrevLogEntry, &overlap) != nil {
		return a
	}
	if overlap.Index > 1 && log.GetLog(overlap.Index-1, &before) != nil {
		return a
	}
	extended := *a
	extended.PrevLogEntry = before.Index
	extended.PrevLogTerm = before.Term
	extended.Entries = append([]*raft.Log{&overlap}, a.Entries...)
	return &extended
}
