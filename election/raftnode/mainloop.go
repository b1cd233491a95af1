package raftnode

import (
	"context"
	"io"

	"github.com/hashicorp/raft"
)

// A mainLoop passes requests to the main loop of hashicorp/raft, which handles one at a time. Requests
// from other nodes arrive through serialTransport.forward. Several workarounds also make up requests
// of their own, because the library has no call for what they need.
type mainLoop struct {
	rpcs chan raft.RPC // read by the library
	jobs chan func()   // read by serialTransport.forward
	// continuesSnapshot reports whether a request continues exactly where the restored snapshot ends.
	continuesSnapshot func(*raft.AppendEntriesRequest) bool
}

func newMainLoop(continuesSnapshot func(*raft.AppendEntriesRequest) bool) *mainLoop {
	return &mainLoop{rpcs: make(chan raft.RPC), jobs: make(chan func()), continuesSnapshot: continuesSnapshot}
}

// RunExclusively runs job in serialTransport.forward, between two incoming requests, and waits for it.
// It skips job if ctx is done first.
func (m *mainLoop) RunExclusively(ctx context.Context, job func()) {
	done := make(chan struct{})
	select {
	case m.jobs <- func() { defer close(done); job() }:
		<-done
	case <-ctx.Done():
	}
}

// Call passes an AppendEntries or InstallSnapshot request to the main loop, and reports whether Raft has
// accepted it. It must run in serialTransport.forward.
func (m *mainLoop) Call(ctx context.Context, request any, body io.Reader) (accepted bool, _ error) {
	responses := make(chan raft.RPCResponse, 1)
	if !m.deliver(ctx, m.matchSnapshot(ctx, raft.RPC{Command: request, Reader: body, RespChan: responses})) {
		return false, ErrStopped
	}
	var result raft.RPCResponse
	select {
	case <-ctx.Done():
		return false, ErrStopped
	case result = <-responses:
	}
	switch r := result.Response.(type) {
	case *raft.AppendEntriesResponse:
		accepted = r.Success
	case *raft.InstallSnapshotResponse:
		accepted = r.Success
	}
	return accepted && result.Error == nil, result.Error
}

// AwaitIdle returns when the main loop has finished its earlier work, or when ctx is done. It delivers
// an empty request, which Raft rejects.
func (m *mainLoop) AwaitIdle(ctx context.Context) { m.send(ctx, nil) }

// send passes a request to the main loop, and discards the response.
func (m *mainLoop) send(ctx context.Context, request any) {
	m.deliver(ctx, raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
}

// deliver passes one request to the main loop. It returns false if ctx is done first.
func (m *mainLoop) deliver(ctx context.Context, rpc raft.RPC) bool {
	select {
	case m.rpcs <- rpc:
		return true
	case <-ctx.Done():
		return false
	}
}
