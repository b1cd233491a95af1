package server

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestHeartbeatDuringWrite blocks the write of an entry. The witness must answer the leader's heartbeats
// meanwhile, but none of a term that it has not stored.
func TestHeartbeatDuringWrite(t *testing.T) {
	var isBlocked atomic.Bool
	writing, unblock := make(chan struct{}), make(chan struct{})
	w, stop := serveWith(t, Options{Dir: t.TempDir(), Listen: freePort(t), MaxClusters: 1,
		BeforeSync: func(syncs int) error {
			if syncs == protocol.SyncsPerWrite && isBlocked.Swap(false) {
				close(writing)
				<-unblock
			}
			return nil
		}})
	defer stop()
	defer close(unblock)
	l := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 1)}
	l.append(0, 10)

	isBlocked.Store(true)
	conn := must.Get(l.dial(t.Context()))(t)
	defer conn.Close()
	must.Get(conn.Write([]byte{0}))(t)
	must.Do(t, codec.NewEncoder(conn, new(codec.MsgpackHandle)).Encode(&raft.AppendEntriesRequest{
		RPCHeader: l.header(), Term: 1, PrevLogEntry: 1, PrevLogTerm: 1,
		Entries: []*raft.Log{{Term: 1, Index: 2, Type: raft.LogNoop}},
	}))
	<-writing
	if r := l.mustAccept(&raft.AppendEntriesRequest{RPCHeader: l.header(), Term: 1}); r.LastLog != 0 {
		t.Errorf("the reply to a heartbeat reports the last entry %d, want none during a write", r.LastLog)
	}
	for _, term := range []uint64{0, 2} {
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: l.header(), Term: term}
		if _, answered := w.tenants[l.id].answerHeartbeat(heartbeat); answered {
			t.Errorf("answerHeartbeat() answered term %d while term 1 is stored, want it to wait for the write", term)
		}
	}
}

func TestNearlyFullDiskKeepsGuaranteedBacklog(t *testing.T) {
	w, stop := serveWith(t, Options{Dir: t.TempDir(), Listen: freePort(t), MaxClusters: 1,
		FreeSpace: func() uint64 { return minFreeSpace / 2 }})
	defer stop()
	l := &fakeLeader{hostileCluster: newHostileCluster(t, w.Token(), 1)}
	const half = backlog.GuaranteedSize / 2
	got := []bool{
		l.append(0, half).Complete, l.append(0, half).Complete, l.append(0, 10).Complete,
		l.sendSnapshot(2, backlog.GuaranteedSize+1).Complete, l.sendSnapshot(2, half).Complete,
	}
	if want := []bool{true, false, false, false, true}; !slices.Equal(got, want) {
		t.Errorf("the backlog is complete after two entries of half the guaranteed size and a small one, and "+
			"after a larger and a fitting snapshot: %v, want %v", got, want)
	}
}
