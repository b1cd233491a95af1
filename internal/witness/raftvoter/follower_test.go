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
	"github.com/quorate/quorate/tests/testutil/must"
)

var seeds = flag.Uint64("seeds", 30, "how many runs TestUnderALeader has")

// TestUnderALeader runs a Follower with two hashicorp/raft servers. Messages to the follower are
// lost, delayed and duplicated, its disk fails, and all three servers crash. Committed entries must
// never differ between logs, and all servers must eventually converge.
func TestUnderALeader(t *testing.T) {
	for seed := range *seeds {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, seed)
			for range 40 {
				c.fault()
				c.propose()
				time.Sleep(time.Duration(c.rng.IntN(1500)) * time.Millisecond)
			}
			c.end()
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// A trio is two servers of the library, and the follower.
type trio struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	hosts   [2]*host
	servers raft.Configuration

	mu      sync.Mutex
	follow  *Follower // nil while it is off
	disk    Record
	full    bool                  // the follower's disk takes nothing
	badness atomic.Int32          // how often something happens to a message of the follower's, in percent
	log     map[uint64]string     // what was applied, by index
	states  map[uint64]*fsm.State // after each index
	told    uint64                // the newest state that the follower has told of, in any process
	early   map[uint64]*fsm.State // states that the follower told before a host had them
}

// A host is one server of the library. Its stores survive a crash.
type host struct {
	c     *trio
	id    fsm.InstanceID
	addr  raft.ServerAddress
	log   *raft.InmemStore
	snaps raft.SnapshotStore
	trans *raft.InmemTransport
	raft  *raft.Raft // nil while it is off
	state *fsm.State
}

var witness = raft.Server{ID: raft.ServerID(fsm.InstanceID{9}.String()), Address: "witness", Suffrage: raft.Voter}

func newTrio(t *testing.T, seed uint64) *trio {
	c := &trio{
		t:      t,
		seed:   seed,
		rng:    rand.New(&shared{PCG: rand.NewPCG(seed, 1)}),
		log:    map[uint64]string{},
		states: map[uint64]*fsm.State{},
		early:  map[uint64]*fsm.State{},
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
		must.Do(t, raft.BootstrapCluster(h.settings(), h.log, h.log, h.snaps, trans, all))
		h.start()
	}
	c.restart()
	return c
}

func (h *host) settings() *raft.Config {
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
	if h.raft, err = raft.NewRaft(h.settings(), h, h.log, h.log, h.snaps, &wire{h.trans, h}); err != nil {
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

// Apply checks that every server applies the same at each index.
func (h *host) Apply(l *raft.Log) any {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	now := fmt.Sprintf("term %d: %s", l.Term, l.Data)
	if was, known := h.c.log[l.Index]; known && was != now {
		h.c.t.Errorf("seed %d: entry %d is %q on %s, and was %q", h.c.seed, l.Index, now, h.addr, was)
	}
	h.c.log[l.Index] = now
	c, err := fsm.DecodeCommand(l.Data)
	if err != nil {
		h.c.t.Error(err)
		return err
	}
	h.state, _ = h.state.Apply(l.Index, l.Term, c)
	h.c.states[l.Index] = lean(h.state)
	return nil
}

func (h *host) Snapshot() (raft.FSMSnapshot, error) { return frozen{h.state}, nil }

func (h *host) Restore(r io.ReadCloser) (err error) {
	b, err := io.ReadAll(r)
	if err == nil {
		h.state, err = fsm.DecodeState(b)
	}
	return errors.Join(err, r.Close())
}

type frozen struct{ *fsm.State }

func (f frozen) Persist(to raft.SnapshotSink) error {
	b, err := f.Encode()
	if err == nil {
		_, err = to.Write(b)
	}
	return errors.Join(err, to.Close())
}
func (frozen) Release() {}

// lean returns what the follower keeps of a state.
func lean(s *fsm.State) *fsm.State {
	l, _ := new(Follower).trimState(s, 0)
	return l
}

// A wire is a host's transport, which also leads to the follower.
type wire struct {
	*raft.InmemTransport
	h *host
}

func (w *wire) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	if to != witness.Address {
		return w.InmemTransport.AppendEntries(id, to, a, r)
	}
	if a.PrevLogEntry == 0 && len(a.Entries) > 0 {
		w.h.sendSnapshot(a)
	}
	return ask(w.h.c, copied(a), nil, r)
}

// copied copies a request with its entries, because the library uses them again, and the follower
// keeps them.
func copied(a *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	b := *a
	b.Entries = nil
	for _, e := range a.Entries {
		l := *e
		b.Entries = append(b.Entries, &l)
	}
	return &b
}

// sendSnapshot sends the follower a snapshot now and then, as if the leader had no earlier entries
// any more.
func (h *host) sendSnapshot(a *raft.AppendEntriesRequest) {
	h.c.mu.Lock()
	state, send := h.state, h.c.rng.IntN(2) == 0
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
		_ = ask(h.c, s, b, new(raft.InstallSnapshotResponse)) // if it is lost, it is not sent again
	}
}

func (w *wire) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (w *wire) RequestVote(
	id raft.ServerID, to raft.ServerAddress, a *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	if to != witness.Address {
		return w.InmemTransport.RequestVote(id, to, a, r)
	}
	return ask(w.h.c, a, nil, r)
}

func (w *wire) RequestPreVote(
	id raft.ServerID, to raft.ServerAddress, a *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse,
) error {
	if to != witness.Address {
		return w.InmemTransport.RequestPreVote(id, to, a, r)
	}
	return ask(w.h.c, a, nil, r)
}

var errLost = errors.New("lost")

// ask takes a request to the follower, by a bad network.
func ask[T any](c *trio, request any, snapshot []byte, answer *T) error {
	c.mu.Lock()
	lost := c.chance()
	late := c.chance()
	twice := c.chance()
	deaf := c.chance()
	wait := time.Duration(1+c.rng.IntN(3)) * time.Millisecond
	if late {
		wait *= 100
	}
	c.mu.Unlock()
	time.Sleep(wait)
	if twice { // the copy comes much later
		again := request
		if a, ok := request.(*raft.AppendEntriesRequest); ok {
			again = copied(a)
		}
		time.AfterFunc(50*wait, func() { _, _ = c.handle(again, snapshot) })
	}
	if lost {
		return errLost
	}
	r, err := c.handle(request, snapshot)
	if err != nil || deaf {
		return errors.Join(err, errLost)
	}
	*answer = *r.(*T)
	return nil
}

func (c *trio) chance() bool { return c.rng.IntN(100) < int(c.badness.Load()) }

// A shared source of random numbers serves the goroutines of both servers.
type shared struct {
	mu sync.Mutex
	*rand.PCG
}

func (s *shared) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.PCG.Uint64()
}

func (c *trio) handle(request any, snapshot []byte) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.follow == nil {
		return nil, errLost
	}
	r, news, err := c.follow.Handle(time.Now(), request, snapshot)
	if errors.Is(err, ErrLogDiverged) {
		c.t.Errorf("seed %d: %v", c.seed, err)
	}
	for _, ev := range news {
		if a, ok := ev.(core.Applied); ok {
			c.tells(a.State)
		}
	}
	return r, err
}

// tells checks a state that the follower tells its core.
func (c *trio) tells(s *fsm.State) {
	if s.Index < c.told {
		c.t.Errorf("seed %d: the follower goes back to entry %d, and has told of %d", c.seed, s.Index, c.told)
	}
	c.told = s.Index
	c.early[s.Index] = s
}

// restart begins the follower anew, with what its disk has.
func (c *trio) restart() {
	c.follow = New(c.disk, func(r Record) error {
		if c.full {
			return errors.New("no space left on device")
		}
		if r.Term < c.disk.Term || r.Last.Before(c.disk.Last) {
			c.t.Errorf("seed %d: it writes %+v after %+v", c.seed, r, c.disk)
		}
		c.disk = r
		return nil
	})
}

// fault makes something fail, or mends it.
func (c *trio) fault() {
	a, b := c.hosts[0], c.hosts[1]
	switch c.rng.IntN(9) {
	case 0, 1:
		c.mu.Lock()
		c.restart()
		c.mu.Unlock()
	case 2:
		c.mu.Lock()
		c.follow = nil
		c.mu.Unlock()
	case 3:
		c.mu.Lock()
		c.full = !c.full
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
		c.badness.Store(c.rng.Int32N(50))
		c.mu.Unlock()
	}
}

func (c *trio) connect() {
	if a, b := c.hosts[0], c.hosts[1]; a.raft != nil && b.raft != nil {
		a.trans.Connect(b.addr, b.trans)
		b.trans.Connect(a.addr, a.trans)
	}
}

// propose has the leaders write some entries.
func (c *trio) propose() {
	for _, h := range c.hosts {
		for range c.rng.IntN(6) {
			if h.raft != nil && h.raft.State() == raft.Leader {
				h.raft.Apply(c.command(), 0)
			}
		}
	}
}

var at = netip.MustParseAddrPort("10.0.0.1:7950")

func (c *trio) command() []byte {
	cmd := fsm.Command{Drain: &fsm.Drain{Node: fsm.InstanceID{byte(1 + c.rng.IntN(2))}, Drained: c.rng.IntN(2) == 0}}
	if c.rng.IntN(3) == 0 {
		cmd = fsm.Command{
			Form: &fsm.Form{
				Cluster:  fsm.ClusterID{7},
				Name:     "test",
				Document: fsm.Document{MaxHold: time.Second},
				Nodes: []fsm.Node{
					{ID: fsm.InstanceID{1}, Name: "a", Address: at},
					{ID: fsm.InstanceID{2}, Name: "b", Address: at},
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

// end mends everything, and checks that all have the same in the end.
func (c *trio) end() {
	c.mu.Lock()
	c.badness.Store(0)
	c.full = false
	if c.follow == nil {
		c.restart()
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
			c.t.Fatalf("seed %d: no leader writes anything", c.seed)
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
	if c.told < index {
		c.t.Errorf("seed %d: entry %d is committed, and the follower has told of %d; it has %+v, applied %d, last %+v",
			c.seed, index, c.told, c.disk, c.follow.applied, c.follow.lastPosition())
	}
	for i, s := range c.early {
		if want := c.states[i]; want != nil && !reflect.DeepEqual(lean(s), want) {
			c.t.Errorf("seed %d: after entry %d the follower has %+v, want %+v", c.seed, i, s, want)
		}
	}
	c.mu.Unlock()
	for _, h := range c.hosts {
		h.stop()
	}
	slog.Debug("done")
}
