package server

import (
	"time"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/witness/raftvoter"
)

// The requests in this file read and write snapshots without holding tenant.raftMu or tenant.largeSlot,
// so that they delay no vote and no commit. They have no error replies: the host only needs the resulting
// status.

// serveFetch sends a host the backlog that it needs for the witness's vote, if any.
func (t *tenant) serveFetch(request *backlog.FetchRequest, conn *meteredConn) {
	var b backlog.Backlog
	var status backlog.Status
	err := t.withFollower(request, func(f *raftvoter.Follower) error {
		b = f.BacklogFor(time.Now(), request)
		status = f.BacklogStatusFor(request)
		return nil
	})
	if err != nil {
		return
	}
	path := t.backlogs.snapshotPath(b.Snapshot)
	if err := conn.chargeReply(b.Size() + int(statOrZero(path).Size)); err != nil {
		return
	}
	reply := backlog.Reply{Status: status, Entries: b.Entries}
	if b.Snapshot.Index != 0 {
		// If the file has just been replaced, the host finds a gap and asks again.
		if sealed, ok := readSnapshotFile(path); ok {
			reply.Snapshot = backlog.Snapshot{Position: b.Snapshot, Sealed: sealed}
		}
	}
	_ = reply.Encode(conn) // the host may have disconnected
}

// serveSnapshot stores a sealed snapshot if the backlog needs it, and replies with the resulting status.
func (t *tenant) serveSnapshot(request *backlog.SnapshotRequest, conn *meteredConn) {
	if err := t.addSnapshot(request); err != nil {
		t.log.Debug("refused a snapshot for the backlog", "error", err)
	}
	var reply backlog.Reply
	err := t.withFollower(request, func(f *raftvoter.Follower) error {
		reply.Status = f.BacklogStatus()
		return nil
	})
	if err == nil {
		_ = reply.Encode(conn) // the host may have disconnected
	}
}

func (t *tenant) addSnapshot(request *backlog.SnapshotRequest) error {
	t.snapshotMu.Lock()
	defer t.snapshotMu.Unlock()
	position := request.Snapshot.Position
	err := t.withFollower(request, func(f *raftvoter.Follower) error { return f.CheckSnapshot(position) })
	if err != nil {
		return err
	}
	if err := t.backlogs.writeSnapshot(request.Snapshot); err != nil {
		return err
	}
	err = t.withFollower(request, func(f *raftvoter.Follower) error { return f.AddSnapshot(position) })
	if err != nil {
		t.backlogs.removeSnapshot(position)
	}
	return err
}
