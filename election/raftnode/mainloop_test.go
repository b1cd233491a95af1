package raftnode

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A delayed request that continues at one snapshot arrives while the next is being installed. Raft must
// still check its previous entry, or it would store entries below the new snapshot.
func TestDelayedRequestDoesNotMatchReplacedSnapshot(t *testing.T) {
	for restored, wantPrev := range map[uint64]uint64{10: 0, 20: 10} {
		synctest.Test(t, func(t *testing.T) {
			var snapshot atomic.Uint64
			snapshot.Store(10)
			loop := newMainLoop(func(a *raft.AppendEntriesRequest) bool { return a.PrevLogEntry == snapshot.Load() })
			go func() { // Raft's main loop
				time.Sleep(time.Second)
				snapshot.Store(restored)
				<-loop.rpcs
			}()
			request := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 10, PrevLogTerm: 1}
			got := loop.matchSnapshot(t.Context(), raft.RPC{Command: request}).Command.(*raft.AppendEntriesRequest)
			if got.PrevLogEntry != wantPrev {
				t.Errorf("previous entry of a request after the snapshot at %d = %d, want %d", restored, got.PrevLogEntry, wantPrev)
			}
		})
	}
}

func TestMainLoopCall(t *testing.T) {
	errDisk := errors.New("disk failure")
	for name, tt := range map[string]struct {
		response raft.RPCResponse
		want     bool
	}{
		"accepted entries":  {raft.RPCResponse{Response: &raft.AppendEntriesResponse{Success: true}}, true},
		"rejected entries":  {raft.RPCResponse{Response: &raft.AppendEntriesResponse{}}, false},
		"accepted snapshot": {raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Success: true}}, true},
		"failed snapshot":   {raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Success: true}, Error: errDisk}, false},
	} {
		loop := newMainLoop(func(*raft.AppendEntriesRequest) bool { return false })
		go func() { (<-loop.rpcs).RespChan <- tt.response }()
		if got, err := loop.Call(t.Context(), nil, nil); got != tt.want || !errors.Is(err, tt.response.Error) {
			t.Errorf("%s: Call() = %t, %v; want %t, %v", name, got, err, tt.want, tt.response.Error)
		}
	}
}

func TestStoppedMainLoopBlocksNobody(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	loop := newMainLoop(nil)
	loop.AwaitIdle(ctx)
	loop.RunExclusively(ctx, func() { t.Error("RunExclusively() ran the job after the stop, want it skipped") })
	if _, err := loop.Call(ctx, nil, nil); !errors.Is(err, ErrStopped) {
		t.Errorf("Call() after the stop = %v, want ErrStopped", err)
	}
}
