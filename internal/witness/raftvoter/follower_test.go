package raftvoter

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/tests/testutil/must"
)

var seeds = flag.Uint64("seeds", 30, "number of random runs of TestUnderALeader")

// TestUnderALeader runs a Follower with two hashicorp/raft servers. Messages to the follower are
// lost, delayed and duplicated, its disk fails, and all three servers crash. Committed entries must
// never differ between logs, and all servers must eventually converge.
func TestUnderALeader(t *testing.T) {
	for seed := range *seeds {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, seed)
			for range 40 {
				c.injectFault()
				c.propose()
				time.Sleep(time.Duration(c.rng.IntN(1500)) * time.Millisecond)
			}
			c.healAndVerify()
		})
		if t.Failed() {
			t.Fatalf("the run with seed %d failed; see the errors above", seed)
		}
	}
}

// A testCluster consists of two hashicorp/raft servers and the Follower under test.
type testCluster struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	hosts   [2]*host
	servers raft.Configuration

	mu           sync.Mutex
	follower     *Follower // nil while it is stopped
	disk         Record
	diskFull     bool                  // writes to the follower's disk fail
	faultPercent atomic.Int32          // the probability of each fault per message
	log          map[uint64]string     // the applied entries, by index
	states       map[uint64]*fsm.State // the hosts' state after each index
	lastReported uint64                // the highest index that the follower reported, across restarts
	reported     map[uint64]*fsm.State // the states that the follower reported, by index
}

// A host is one hashicorp/raft server. Its stores survive a crash.
type host struct {
	c     *testCluster
	id    fsm.InstanceID
	addr  raft.ServerAddress
	log   *raft.InmemStore
	snaps raft.SnapshotStore
	trans *raft.InmemTransport
	raft  *raft.Raft // nil while it is stopped
	state *fsm.State
}

var witness = raft.Server{ID: raft.ServerID(fsm.InstanceID{9}.String()), Address: "witness", Suffrage: raft.Voter}

func newTestCluster(t *testing.T, seed uint64) *testCluster {
	c := &testCluster{
		t:        t,
		seed:     seed,
		rng:      rand.New(&lockedSource{PCG: rand.NewPCG(seed, 1)}),
		log:      map[uint64]string{},
		states:   map[uint64]*fsm.State{},
		reported: map[uint64]*fsm.State{},
	}
	all := raft.Configuration{Servers: []raft.Server{witness}}
	for i := range c.hosts {
		h := &host{
			c:     c,
			id:    fsm.InstanceID{byte(i + 1)},
			addr:  raft.ServerAddress(fmt.Sprint("host", i+1)),
			log:   raft.NewInmemStore(),
			snaps: raft.NewInmemSnapshotStore(),
		}
		c.hosts[i] = h
		all.Servers = append(all.Servers, raft.Server{
			ID:       raft.ServerID(h.id.String()),
			Address:  h.addr,
			Suffrage: raft.Voter,
		})
	}
	c.servers = all
	for _, h := range c.hosts {
		_, trans := raft.NewInmemTransport(h.addr)
		must.Do(t, raft.BootstrapCluster(h.raftConfig(), h.log, h.log, h.snaps, trans, all))
		h.start()
	}
	c.restartFollower()
	return c
}

func (h *host) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(h.id.String())
	c.HeartbeatTimeout = 500 * time.Millisecond
	c.ElectionTimeout = 500 * time.Millisecond
	c.LeaderLeaseTimeout = 500 * time.Millisecond
	c.CommitTimeout = 100 * time.Millisecond
	c.MaxAppendEntries = 4
	c.ShutdownOnRemove = false
	c.Logger = hclog.NewNullLogger()
	return c
}

func (h *host) start() {
	_, h.trans = raft.NewInmemTransportWithTimeout(h.addr, 500*time.Millisecond)
	for _, o := range h.c.hosts {
		if o != nil && o != h && o.raft != nil {
			o.trans.Connect(h.addr, h.trans)
			h.trans.Connect(o.addr, o.trans)
		}
	}
	h.state = &fsm.State{}
	var err error
	if h.raft, err = raft.NewRaft(h.raftConfig(), h, h.log, h.log, h.snaps, &transport{h.trans, h}); err != nil {
		h.c.t.Fatal(err)
	}
}

func (h *host) stop() {
	for _, o := range h.c.hosts {
		if o != h && o.raft != nil {
			o.trans.Disconnect(h.addr)
		}
	}
	if err := h.raft.Shutdown().Error(); err != nil {
		h.c.t.Fatal(err)
	}
	h.raft = nil
}

// Apply checks that every server applies the same entry at each index.
func (h *host) Apply(l *raft.Log) any {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	entry := fmt.Sprintf("term %d: %s", l.Term, l.Data)
	if previous, known := h.c.log[l.Index]; known && previous != entry {
		h.c.t.Errorf("seed %d: entry %d = %q on %s, want %q as applied earlier",
			h.c.seed, l.Index, entry, h.addr, previous)
	}
	h.c.log[l.Index] = entry
	c, err := fsm.DecodeCommand(l.Data)
	if err != nil {
		h.c.t.Errorf("seed %d: DecodeCommand(entry %d) = %v, want no error", h.c.seed, l.Index, err)
		return err
	}
	h.state, _ = h.state.Apply(l.Index, l.Term, c)
	h.c.states[l.Index] = trimmed(h.state)
	return nil
}

func (h *host) Snapshot() (raft.FSMSnapshot, error) { return stateSnapshot{h.state}, nil }

func (h *host) Restore(r io.ReadCloser) (err error) {
	b, err := io.ReadAll(r)
	if err == nil {
		h.state, err = fsm.DecodeState(b)
	}
	return errors.Join(err, r.Close())
}

type stateSnapshot struct{ *fsm.State }

func (f stateSnapshot) Persist(to raft.SnapshotSink) error {
	b, err := f.Encode()
	if err == nil {
		_, err = to.Write(b)
	}
	return errors.Join(err, to.Close())
}
func (stateSnapshot) Release() {}

// trimmed returns the part of a state that the follower keeps.
func trimmed(s *fsm.State) *fsm.State {
	l, _ := new(Follower).trimState(s, 0)
	return l
}

// A transport is a host's in-memory transport, extended to reach the follower.
type transport struct {
	*raft.InmemTransport
	h *host
}

func (tr *transport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	if to != witness.Address {
		return tr.InmemTransport.AppendEntries(id, to, a, r)
	}
	if a.PrevLogEntry == 0 && len(a.Entries) > 0 {
		tr.h.sendSnapshot(a)
	}
	return callFollower(tr.h.c, cloneRequest(a), nil, r)
}

// cloneRequest copies a request and its entries, because hashicorp/raft reuses them and the
// follower retains them.
func cloneRequest(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	b := *a
	b.Entries = nil
	for _, e := range a.Entries {
		l := *e
		b.Entries = append(b.Entries, &l)
	}
	return &b
}

// sendSnapshot sends the follower a snapshot half of the time, as if the leader had compacted its
// log.
func (h *host) sendSnapshot(a *raft.AppendEntriesRequest) {
	h.c.mu.Lock()
	state := h.state
	send := h.c.rng.IntN(2) == 0
	h.c.mu.Unlock()
	if b, err := state.Encode(); send && err == nil && state.Index > 0 {
		s := &raft.InstallSnapshotRequest{
			RPCHeader:          a.RPCHeader,
			SnapshotVersion:    1,
			Term:               a.Term,
			LastLogIndex:       state.Index,
			LastLogTerm:        state.Term,
			Configuration:      raft.EncodeConfiguration(h.c.servers),
			ConfigurationIndex: 1,
			Size:               int64(len(b)),
		}
		_ = callFollower(h.c, s, b, new(raft.InstallSnapshotResponse)) // not retried if it is lost
	}
}

func (tr *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (tr *transport) RequestVote(
	id raft.ServerID, to raft.ServerAddress, a *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	if to != witness.Address {
		return tr.InmemTransport.RequestVote(id, to, a, r)
	}
	return callFollower(tr.h.c, a, nil, r)
}

func (tr *transport) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, a *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	if to != witness.Address {
		return tr.InmemTransport.RequestPreVote(id, to, a, r)
	}
	return callFollower(tr.h.c, a, nil, r)
}

var errLost = errors.New("lost")

// callFollower delivers a request to the follower over a network that loses, delays and duplicates
// messages.
func callFollower[T any](c *testCluster, request any, snapshot []byte, response *T) error {
	c.mu.Lock()
	lost := c.chance()
	late := c.chance()
	duplicated := c.chance()
	replyLost := c.chance()
	wait := time.Duration(1+c.rng.IntN(3)) * time.Millisecond
	if late {
		wait *= 100
	}
	c.mu.Unlock()
	time.Sleep(wait)
	if duplicated { // the duplicate arrives much later
		duplicate := request
		if a, ok := request.(*raft.AppendEntriesRequest); ok {
			duplicate = cloneRequest(a)
		}
		time.AfterFunc(50*wait, func() { _, _ = c.handle(duplicate, snapshot) })
	}
	if lost {
		return errLost
	}
	r, err := c.handle(request, snapshot)
	if err != nil || replyLost {
		return errors.Join(err, errLost)
	}
	*response = *r.(*T)
	return nil
}

func (c *testCluster) chance() bool { return c.rng.IntN(100) < int(c.faultPercent.Load()) }

// A lockedSource is a source of random numbers that is safe for concurrent use.
type lockedSource struct {
	mu sync.Mutex
	*rand.PCG
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.PCG.Uint64()
}

func (c *testCluster) handle(request any, snapshot []byte) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.follower == nil {
		return nil, errLost
	}
	r, events, err := c.follower.Handle(time.Now(), request, snapshot)
	if errors.Is(err, ErrLogDiverged) {
		c.t.Errorf("seed %d: Handle() = %v, want no divergence from a correct leader", c.seed, err)
	}
	for _, ev := range events {
		if a, ok := ev.(core.Applied); ok {
			c.recordApplied(a.State)
		}
	}
	return r, err
}

// recordApplied checks and records a state that the follower reports to its core.
func (c *testCluster) recordApplied(s *fsm.State) {
	if s.Index < c.lastReported {
		c.t.Errorf("seed %d: the follower reported the state at index %d, want at least %d, which it reported earlier",
			c.seed, s.Index, c.lastReported)
	}
	c.lastReported = s.Index
	c.reported[s.Index] = s
}

// restartFollower creates a new follower from the record on its disk.
func (c *testCluster) restartFollower() {
	c.follower = New(c.disk, backlog.Backlog{}, func(r Record, _ backlog.Backlog) error {
		if c.diskFull {
			return errors.New("no space left on device")
		}
		if r.Term < c.disk.Term || r.Last.Before(c.disk.Last) {
			c.t.Errorf("seed %d: the follower saved %+v after %+v, want a term and log position that never decrease",
				c.seed, r, c.disk)
		}
		c.disk = r
		return nil
	})
}

// injectFault causes or repairs a random fault.
func (c *testCluster) injectFault() {
	a, b := c.hosts[0], c.hosts[1]
	switch c.rng.IntN(9) {
	case 0, 1:
		c.mu.Lock()
		c.restartFollower()
		c.mu.Unlock()
	case 2:
		c.mu.Lock()
		c.follower = nil
		c.mu.Unlock()
	case 3:
		c.mu.Lock()
		c.diskFull = !c.diskFull
		c.mu.Unlock()
	case 4, 5:
		if h := c.hosts[c.rng.IntN(2)]; h.raft != nil {
			h.stop()
		} else {
			h.start()
		}
	case 6:
		if a.raft != nil && b.raft != nil {
			a.trans.Disconnect(b.addr)
			b.trans.Disconnect(a.addr)
		}
	case 7:
		c.connect()
	case 8:
		c.mu.Lock()
		c.faultPercent.Store(c.rng.Int32N(50))
		c.mu.Unlock()
	}
}

func (c *testCluster) connect() {
	if a, b := c.hosts[0], c.hosts[1]; a.raft != nil && b.raft != nil {
		a.trans.Connect(b.addr, b.trans)
		b.trans.Connect(a.addr, a.trans)
	}
}

// propose makes each leader append a random number of entries.
func (c *testCluster) propose() {
	for _, h := range c.hosts {
		for range c.rng.IntN(6) {
			if h.raft != nil && h.raft.State() == raft.Leader {
				h.raft.Apply(c.command(), 0)
			}
		}
	}
}

var nodeAddr = netip.MustParseAddrPort("10.0.0.1:7950")

func (c *testCluster) command() []byte {
	cmd := fsm.Command{Drain: &fsm.Drain{Node: fsm.InstanceID{byte(1 + c.rng.IntN(2))}, Drained: c.rng.IntN(2) == 0}}
	if c.rng.IntN(3) == 0 {
		cmd = fsm.Command{
			Form: &fsm.Form{
				Cluster:  fsm.ClusterID{7},
				Name:     "test",
				Document: fsm.Document{MaxHold: time.Second},
				Nodes: []fsm.Node{
					{ID: fsm.InstanceID{1}, Name: "a", Address: nodeAddr},
					{ID: fsm.InstanceID{2}, Name: "b", Address: nodeAddr},
				},
			},
		}
	}
	b, err := cmd.Encode()
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// healAndVerify repairs all faults, and checks that the follower converges on the hosts' state.
func (c *testCluster) healAndVerify() {
	c.mu.Lock()
	c.faultPercent.Store(0)
	c.diskFull = false
	if c.follower == nil {
		c.restartFollower()
	}
	c.mu.Unlock()
	for _, h := range c.hosts {
		if h.raft == nil {
			h.start()
		}
	}
	c.connect()
	var index uint64
	for try := 0; index == 0; try++ {
		time.Sleep(time.Second)
		if try > 60 {
			c.t.Fatalf("seed %d: no entry was committed within a minute after all faults were repaired, want one",
				c.seed)
		}
		for _, h := range c.hosts {
			if h.raft.State() != raft.Leader {
				continue
			}
			form, _ := fsm.Command{
				Form: &fsm.Form{Cluster: fsm.ClusterID{7}, Name: "test", Document: fsm.Document{MaxHold: time.Second}},
			}.Encode()
			h.raft.Apply(form, 0)
			if f := h.raft.Apply(c.command(), 0); f.Error() == nil {
				index = f.Index()
			}
		}
	}
	time.Sleep(20 * time.Second)
	c.mu.Lock()
	if c.lastReported < index {
		c.t.Errorf("seed %d: the follower reported index %d, want at least the committed %d (record %+v, applied %d, last %+v)",
			c.seed, c.lastReported, index, c.disk, c.follower.applied, c.follower.lastPosition())
	}
	for i, s := range c.reported {
		if want := c.states[i]; want != nil && !reflect.DeepEqual(trimmed(s), want) {
			c.t.Errorf("seed %d: the follower's state after entry %d = %+v, want the hosts' state %+v",
				c.seed, i, s, want)
		}
	}
	c.mu.Unlock()
	for _, h := range c.hosts {
		h.stop()
	}
	slog.Debug("done")
}
