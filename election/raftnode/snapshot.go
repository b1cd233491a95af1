package raftnode

import (
	"context"
	"io"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/raftentry"
)

// skipRedundantSnapshot acknowledges and discards a snapshot that contains nothing new, bypassing
// the main loop. It reports whether it did so.
//
// hashicorp/raft installs every snapshot of the current term. An old snapshot rolls back both the
// state and the membership: until the next restart, Raft forgets any configuration that follows the
// snapshot in the log. If the node then became the leader and changed the membership, two
// successive voter sets could differ by two voters and have disjoint majorities. Old snapshots do
// occur: one can be delayed on its connection while newer data arrives on another, or be resent
// after its reply was lost.
//
// The reply reports success, which is accurate: the node has every entry up to the end of the
// snapshot, and the leader continues from there. After an error, the leader would resend the same
// snapshot forever.
func (t serialTransport) skipRedundantSnapshot(
	ctx context.Context, r *raft.Raft, rpc raft.RPC, s *raft.InstallSnapshotRequest,
) bool {
	if !t.acceptSnapshotTerm(ctx, s) {
		return false
	}
	end := raftentry.Position{Term: s.LastLogTerm, Index: s.LastLogIndex}
	if !t.stores.HasEntriesThrough(end, r.AppliedIndex()) {
		return false
	}
	go func() { // exits when the connection closes, at the latest
		// The snapshot must be drained, because the next request follows it on the connection. A
		// read error means that the sender is gone and needs no reply.
		_, _ = io.Copy(io.Discard, rpc.Reader)
		rpc.Respond(&raft.InstallSnapshotResponse{Term: s.Term, Success: true}, nil)
	}()
	return true
}

// acceptSnapshotTerm passes the snapshot's leader and term to the main loop as a heartbeat, and
// reports whether Raft accepted it. Raft adopts a newer term. It rejects an older one, and must
// then reject the snapshot too.
//
// The reply also acts as a barrier. All earlier requests have been processed when it arrives, and
// no later request can change the log before the snapshot is handled, because all requests pass
// through forward. Any earlier check of the log could be out of date.
func (t serialTransport) acceptSnapshotTerm(ctx context.Context, s *raft.InstallSnapshotRequest) bool {
	accepted, _ := t.loop.Call(ctx, &raft.AppendEntriesRequest{RPCHeader: s.RPCHeader, Term: s.Term}, nil)
	return accepted
}

// matchSnapshot returns rpc without its check of the previous entry, if it is an AppendEntries
// request that continues exactly where the restored snapshot ends. hashicorp/raft compares with the
// snapshot only if its cached log ends earlier. Otherwise it looks for the entry in the log, which
// does not have it, and would reject the leader's entries until the leader takes another snapshot.
func (m *mainLoop) matchSnapshot(ctx context.Context, rpc raft.RPC) raft.RPC {
	a, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || !m.continuesSnapshot(a) {
		return rpc
	}
	// The main loop may be installing a newer snapshot. Entries that were stored below that one
	// could bring back an older membership.
	m.AwaitIdle(ctx)
	if !m.continuesSnapshot(a) {
		return rpc
	}
	matched := *a
	matched.PrevLogEntry = 0
	matched.PrevLogTerm = 0
	matched.LeaderCommitIndex = cappedCommitIndex(a) // discarded entries must never be committed
	rpc.Command = &matched
	return rpc
}
