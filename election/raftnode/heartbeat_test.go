package raftnode

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/internal/protocol"
)

// fastPathTransport is a transport whose heartbeats the test delivers.
type fastPathTransport struct {
	*raft.InmemTransport
	handler func(raft.RPC)
}

func (s *fastPathTransport) SetHeartbeatHandler(h func(raft.RPC)) { s.handler = h }

// beat delivers a heartbeat from the leader, and returns a channel for the response. No response
// arrives while the heartbeat waits for the node's main loop.
func (s *fastPathTransport) beat(leader *host, term uint64) <-chan raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	go s.handler(raft.RPC{RespChan: answer, Command: &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax,
			ID:              []byte(leader.local.id),
			Addr:            []byte(leader.self.Address.String()),
		},
		Term: term,
	}})
	return answer
}

func within(d time.Duration, answer <-chan raft.RPCResponse) (raft.RPCResponse, bool) {
	select {
	case r := <-answer:
		return r, true
	case <-time.After(d):
		return raft.RPCResponse{}, false
	}
}

// A heartbeat that changes nothing takes the fast path, even while the main loop is blocked on the
// disk. One that changes the term is queued with the other requests, but the new leader is reported
// immediately.
func TestHeartbeatsThatChangeTheTermWait(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		var beats *fastPathTransport
		f := onFaultyDisk(l, 2)
		l.adjust = func(h *host, n *Node) {
			if h == l.hosts[2] {
				connect := n.newTransport
				n.newTransport = func() voteTransport {
					beats = &fastPathTransport{InmemTransport: connect().(copyingTransport).InmemTransport}
					return beats
				}
			}
		}
		l.form()
		leader := l.leader()
		follower := l.hosts[2]
		if leader == follower {
			t.Fatal("n3 is the leader, but the test needs it to be a follower")
		}
		term := leader.Leader().Term
		hang := make(chan struct{})
		f.set(hang, nil)
		if err := leader.Propose(t.Context(), assign(leader, leader.self.ID)); err != nil {
			t.Fatal(err) // the others are a majority; the follower's loop now waits for its disk
		}
		time.Sleep(10 * time.Millisecond)
		if r, ok := within(time.Millisecond, beats.beat(leader, term)); !ok || r.Error != nil ||
			!r.Response.(*raft.AppendEntriesResponse).Success {
			t.Errorf("response to a heartbeat of the current term while the disk hangs = %+v (received: %v), want success",
				r, ok)
		}
		newer := beats.beat(leader, term+3)
		if r, ok := within(protocol.MinRaftTimeout-time.Millisecond, newer); ok {
			t.Errorf("heartbeat of a newer term got the response %+v while the disk hangs, want it to wait for the main loop",
				r)
		}
		if r, _ := within(2*time.Millisecond, newer); !errors.Is(r.Error, errMainLoopBlocked) {
			t.Errorf("response to a blocked heartbeat after the timeout = %+v, want the error %q",
				r, errMainLoopBlocked)
		}
		if got := follower.local.raft.Load().CurrentTerm(); got != term {
			t.Errorf("term while the disk hangs = %d, want still %d", got, term)
		}
		if got := follower.Leader(); got.Term != term+3 || got.ID != leader.self.ID || got.Self {
			t.Errorf("Leader() after a heartbeat of a newer term = %+v, want %s in term %d",
				got, leader.self.Name, term+3)
		}
		close(hang)
		f.set(nil, nil)
		waitUntil(t, "the follower has caught up", func() bool {
			return follower.AppliedIndex() == leader.AppliedIndex()
		})
		if r, ok := within(time.Second, beats.beat(leader, term+3)); !ok || r.Error != nil {
			t.Errorf("response to a heartbeat of a newer term on a healthy disk = %+v (received: %v), want no error",
				r, ok)
		}
		if got := follower.local.raft.Load().CurrentTerm(); got != term+3 {
			t.Errorf("term after a heartbeat of a newer term = %d, want %d", got, term+3)
		}
	})
}

// The term on disk never decreases. A goroutine that tries to store an older term is terminated.
func TestStoredTermNeverDecreases(t *testing.T) {
	store := raft.NewInmemStore()
	s := &monotonicTermStore{StableStore: store}
	write := func(term uint64) (returned bool) {
		var ended sync.WaitGroup
		ended.Go(func() {
			if err := s.SetUint64([]byte(raftlog.KeyCurrentTerm), term); err != nil {
				t.Error(err)
			}
			returned = true
		})
		ended.Wait()
		return returned
	}
	if !write(7) || !write(8) || !write(8) {
		t.Error("SetUint64() terminated its goroutine for one of the terms 7, 8, 8; want it to return")
	}
	if write(7) {
		t.Error("SetUint64(term 7) after term 8 returned, want it to terminate its goroutine")
	}
	if got, err := store.GetUint64([]byte(raftlog.KeyCurrentTerm)); err != nil || got != 8 {
		t.Errorf("stored term = %d, %v; want 8", got, err)
	}
	if err := s.SetUint64([]byte("LastVoteTerm"), 3); err != nil {
		t.Errorf("SetUint64(LastVoteTerm, 3) = %v, want nil: only the current term is monotonic", err)
	}
}
