package raftnode

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/raftentry"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A testWitness is the follower of a shared witness with an in-memory disk.
type testWitness struct {
	mu        sync.Mutex
	follower  *raftvoter.Follower
	record    raftvoter.Record
	history   []backlog.Backlog // every backlog that it has stored; the last is current
	snapshots map[raftentry.Position][]byte
	cut       map[string]bool // the IDs of the hosts that cannot reach it
	// tamper, if not nil, changes each reply to a fetch. It runs with mu held.
	tamper func(*backlog.Reply)
}

func (w *testWitness) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *testWitness) setCut(h *host, cut bool) {
	w.locked(func() { w.cut[h.self.ID.String()] = cut })
}

func (w *testWitness) stored() (b backlog.Backlog) {
	w.locked(func() { b = w.history[len(w.history)-1] })
	return b
}

func (w *testWitness) restart() {
	b := w.stored()
	w.locked(func() {
		w.follower = raftvoter.New(w.record, b, func(r raftvoter.Record, b backlog.Backlog) error {
			w.record = r
			w.history = append(w.history, b)
			return nil
		})
	})
}

func (w *testWitness) replyWith(b backlog.Backlog) backlog.Reply {
	snapshot := backlog.Snapshot{Position: b.Snapshot, Sealed: w.snapshots[b.Snapshot]}
	return backlog.Reply{Status: w.follower.BacklogStatus(), Snapshot: snapshot, Entries: b.Entries}
}

func (w *testWitness) handle(request any, snapshot []byte) (response any, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut[string(request.(raft.WithRPCHeader).GetRPCHeader().ID)] {
		return nil, errors.New("the witness is unreachable")
	}
	switch r := request.(type) {
	case *backlog.FetchRequest:
		reply := w.replyWith(w.follower.BacklogFor(time.Now(), r))
		if w.tamper != nil {
			w.tamper(&reply)
		}
		return reply, nil
	case *backlog.SnapshotRequest:
		if w.follower.AddSnapshot(r.Snapshot.Position) == nil {
			w.snapshots[r.Snapshot.Position] = r.Snapshot.Sealed
		}
		return w.replyWith(backlog.Backlog{}), nil
	case *raft.AppendEntriesRequest: // the follower changes the entries, which the leader still uses
		copied := *r
		copied.Entries = nil
		for _, e := range r.Entries {
			copied.Entries = append(copied.Entries, new(*e))
		}
		request = &copied
	}
	response, _, err = w.follower.Handle(time.Now(), request, snapshot)
	return response, err
}

// serveRaft handles Raft's own requests until ctx is done.
func (w *testWitness) serveRaft(ctx context.Context, requests <-chan raft.RPC) {
	for {
		select {
		case <-ctx.Done():
			return
		case rpc := <-requests:
			var snapshot []byte
			if rpc.Reader != nil {
				snapshot, _ = io.ReadAll(rpc.Reader) // a short snapshot is rejected
			}
			rpc.Respond(w.handle(rpc.Command, snapshot))
		}
	}
}

// dial implements BacklogConfig.Dial.
func (w *testWitness) dial(context.Context, netip.AddrPort, fsm.InstanceID) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		in := bufio.NewReader(server)
		var request any = new(backlog.FetchRequest)
		if kind, _ := in.ReadByte(); kind == backlog.KindSnapshot {
			request = new(backlog.SnapshotRequest)
		}
		if codec.NewDecoder(in, new(codec.MsgpackHandle)).Decode(request) != nil {
			return
		}
		reply, err := w.handle(request, nil)
		if err != nil {
			_, _ = in.ReadByte() // stay silent until the host gives up
			return
		}
		_ = reply.(backlog.Reply).Encode(server) // the host may have stopped
	}()
	return client, nil
}

// A witnessedPair is a formed cluster of two hosts and a testWitness, in which the first host leads.
type witnessedPair struct {
	*lan
	witness *testWitness
	keys    [][]byte // for the hosts that start next
}

func testKey(n byte) []byte { return bytes.Repeat([]byte{n}, 32) }

func newWitnessedPair(t *testing.T) *witnessedPair {
	p := &witnessedPair{
		lan:     newLAN(t, 3),
		witness: &testWitness{history: []backlog.Backlog{{}}, snapshots: map[raftentry.Position][]byte{}, cut: map[string]bool{}},
		keys:    [][]byte{testKey(1)},
	}
	p.lease = 250 * time.Millisecond
	p.hosts[2].self.Role = fsm.Witness
	nodes := p.nodes()
	p.hosts = p.hosts[:2]
	p.witness.restart()
	ctx, cancel := context.WithCancel(context.Background())
	go p.witness.serveRaft(ctx, p.connect(nodes[2].Address.String()).Consumer())
	t.Cleanup(func() {
		p.stopAll()
		time.Sleep(time.Minute) // until requests to the stopped hosts have timed out
		cancel()
	})
	p.configure = func(cfg *Config) {
		keys := p.keys
		cfg.Backlog = &BacklogConfig{
			Keys:     func() [][]byte { return keys },
			Dial:     p.witness.dial,
			OnChange: func(BacklogState) {},
		}
		cfg.Dir.witnessCache.Store(WitnessPosition{Instance: nodes[2].ID})
	}
	first := p.start(0)
	p.start(1)
	must.Do(t, errors.Join(first.Bootstrap(t.Context(), nodes), first.Campaign(t.Context())))
	form := &fsm.Form{Cluster: instance(99), Name: "prod", Nodes: nodes, Document: document()}
	p.propose(p.leader(), fsm.Command{Form: form})
	p.waitOnAll("the cluster is formed", func(h *host) bool { return h.State().Formed() })
	time.Sleep(2 * defaultCommitTimeout) // until the witness knows the floor
	return p
}

// tryCommit proposes a command without effect on h, and waits at most timeout for the result.
func (p *witnessedPair) tryCommit(h *host, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(p.t.Context(), timeout)
	defer cancel()
	return h.Propose(ctx, fsm.Command{Drain: &fsm.Drain{Node: h.self.ID}})
}

// awaitCommit waits until h leads and has committed a command.
func (p *witnessedPair) awaitCommit(h *host) {
	p.t.Helper()
	waitUntil(p.t, h.self.Name+" commits with the witness", func() bool { return p.tryCommit(h, time.Second) == nil })
}

// forkFirstHost leaves the first host stopped, with n entries that nobody else has. It returns the second host,
// which leads by then.
func (p *witnessedPair) forkFirstHost(n int) *host {
	p.partition(0)
	for range n {
		_ = p.tryCommit(p.hosts[0], time.Millisecond) // cannot succeed
	}
	must.Do(p.t, p.hosts[0].stop())
	p.awaitCommit(p.hosts[1])
	return p.hosts[1]
}
