package raftnode

import (
	"context"
	"io"

	"github.com/hashicorp/raft"
)

// passSnapshot answers in place of the main loop if the leader sends a snapshot that has nothing new, and reports whether it did.
//
// The library installs every snapshot of its term. An old one takes the state back, and also the members: it forgets a
// configuration that is in the log after the snapshot, until the next start. If the node then became the leader and changed the
// members, two successive sets could differ by two voters, and their majorities need not have a voter in common. Old snapshots do
// come. One may be delayed on its connection while the next one and what follows it come on another. Or the answer was lost, and
// the snapshot is sent again.
//
// The answer is success, which is true: the node has everything up to the end of the snapshot, and the leader goes on from there.
// After an error it would send the same snapshot for ever.
func (t serialTransport) skipRedundantSnapshot(ctx context.Context, rpc raft.RPC, s *raft.InstallSnapshotRequest) bool {
	if !t.acceptSnapshotTerm(ctx, s) || !t.n.hasEntriesThrough(s.LastLogIndex, s.LastLogTerm) {
		return false
	}
	go func() { // this ends with the connection at the latest
		// The next request on the connection comes after the snapshot, so that has to be read. If the sender is gone, it needs no
		// answer.
		_, _ = io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(&raft.InstallSnapshotResponse{Term: s.Term, Success: true}, nil)
	}()
	return true
}

// follows passes on to the main loop what a snapshot also says: who leads in which term. It does so as a heartbeat. The library
// accepts a newer term, and refuses an older one, and then it also has to refuse the snapshot. When the answer has come,
// everything before it is done. Nothing that changes the log can come before the snapshot is dealt with, because all of that
// comes through forward. An earlier look at the log could be outdated.
func (t serialTransport) acceptSnapshotTerm(ctx context.Context, s *raft.InstallSnapshotRequest) bool {
	respCh := make(chan raft.RPCResponse, 1)
	beat := &raft.AppendEntriesRequest{RPCHeader: s.RPCHeader, Term: s.Term}
	if !t.deliver(ctx, raft.RPC{Command: beat, RespChan: respCh}) {
		return false
	}
	select {
	case <-ctx.Done():
		return false
	case a := <-respCh:
		r, ok := a.Response.(*raft.AppendEntriesResponse)
		return ok && a.Error == nil && r.Success
	}
}

// hasUpTo reports whether the node has everything up to the entry with which a leader's snapshot ends. What the node has applied
// was committed, and so was everything in a snapshot. Committed entries are the same on all nodes, so it is enough if the node
// has applied as much. If it has not, but has the very same entry in its log, by index and term, then it also has those before
// it. It applies them when the leader says how much is committed.
//
// That is true as long as Raft's logs are sound. A node that has lost its log does not come back as itself (DataDir).
func (n *Node) hasEntriesThrough(index, term uint64) bool {
	r := n.raft.Load()
	if r == nil {
		return false
	}
	if index <= r.AppliedIndex() {
		return true
	}
	var e raft.Log
	err := n.stores.log.GetLog(index, &e)
	return err == nil && e.Term == term
}
