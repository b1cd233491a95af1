package server

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/internal/witness/raftvoter"
)

// serveRaftConn serves Raft requests on conn until the connection fails or the tenant stops.
func (t *tenant) serveRaftConn(conn net.Conn) {
	defer t.recoverPanic()
	defer conn.Close()
	defer context.AfterFunc(t.ctx, func() { conn.Close() })()
	in := &meteredConn{Conn: conn, tenant: t, slot: t.largeSlot}
	defer in.finishRequest()
	for stream := newRaftStream(in); ; in.finishRequest() {
		if stream.NextIsBacklog() {
			in.slot = t.largeBacklogSlot
		}
		request, snapshot, err := stream.Next()
		if err != nil { // the host disconnected or sent an invalid request
			if in.large {
				t.recordAppendError(err)
			}
			return
		}
		switch r := request.(type) {
		case *backlog.FetchRequest:
			t.serveFetch(r, in)
			return
		case *backlog.SnapshotRequest:
			t.serveSnapshot(r, in)
			return
		}
		response, refused := t.handleRaftRequest(request, snapshot, in)
		if stream.Respond(response, refused) != nil {
			return
		}
	}
}

func (t *tenant) handleRaftRequest(request any, snapshot []byte, in *meteredConn) (response any, err error) {
	if in.large { // a large request briefly needs a lot of CPU and memory, so handle one at a time
		t.server.largeRequestMu.Lock()
		defer t.server.largeRequestMu.Unlock()
	}
	if !t.raftMu.TryLock() {
		if reply, ok := t.answerHeartbeat(request); ok {
			return reply, nil
		}
		t.raftMu.Lock()
	}
	defer t.raftMu.Unlock()
	err = t.withFollowerLocked(request, func(f *raftvoter.Follower) (err error) {
		defer func(began time.Time) { in.handleDuration = time.Since(began) }(time.Now())
		var events []core.Event
		response, events, err = f.Handle(time.Now(), request, snapshot)
		if len(events) > 0 {
			t.appendErr.Store(new(error))
			// Update the lease state machine before acknowledging the entries to the leader.
			t.step(events...)
		}
		if _, isAppend := request.(*raft.AppendEntriesRequest); isAppend && err != nil {
			t.recordAppendError(err)
		}
		return err
	})
	return response, err
}

// answerHeartbeat returns the response to a request that arrives while the follower is busy, if that
// request is a heartbeat of the stored term. A leader steps down when no majority has replied for half a
// second, and one write to a slow disk can take longer. Such a heartbeat changes nothing on disk, and
// its response acknowledges no entry. A node handles these heartbeats outside its Raft loop too.
func (t *tenant) answerHeartbeat(request any) (*raft.AppendEntriesResponse, bool) {
	a, isAppend := request.(*raft.AppendEntriesRequest)
	if !isAppend || !raftentry.IsHeartbeat(a) || a.Term == 0 || a.Term != t.storedTerm.Load() {
		return nil, false
	}
	t.recordSender(a)
	return &raft.AppendEntriesResponse{Term: a.Term, Success: true}, true
}

// withFollower records the contact with the sender of a request, and calls handle with exclusive access to
// the follower. It fails if the tenant has stopped.
func (t *tenant) withFollower(request any, handle func(*raftvoter.Follower) error) error {
	t.raftMu.Lock()
	defer t.raftMu.Unlock()
	return t.withFollowerLocked(request, handle)
}

func (t *tenant) withFollowerLocked(request any, handle func(*raftvoter.Follower) error) error {
	if t.ctx.Err() != nil {
		return errStopped
	}
	if r, ok := request.(raft.WithRPCHeader); ok {
		t.recordSender(r)
	}
	err := handle(t.raft)
	t.storedTerm.Store(t.raft.Term())
	t.updateUsage(&t.raftBytes, t.raft.MemoryUsage())
	return err
}

func (t *tenant) recordSender(request raft.WithRPCHeader) {
	sender, _ := fsm.ParseInstanceID(string(request.GetRPCHeader().ID)) // the follower rejects an invalid ID
	t.recordContact(sender)
}

// recordAppendError records why a Raft request was rejected. It truncates the message, whose length
// the cluster can control.
func (t *tenant) recordAppendError(cause error) {
	short := fmt.Errorf("%.300s", cause) // do not wrap cause, which would keep it in memory
	t.appendErr.Store(&short)
}
