package raftnode

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
)

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

var instance = raftlogtest.Instance

// A recorder is a Sink that records all events.
type recorder struct {
	mu      sync.Mutex
	applied []AppliedEvent
	voters  []election.VoterLog
	leaders []LeaderInfo
	disk    []DiskHealth
}

func (r *recorder) Applied(a AppliedEvent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied = append(r.applied, a)
}

func (r *recorder) VoterSets(l election.VoterLog) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.voters = append(r.voters, l)
}

func (r *recorder) Leader(l LeaderInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaders = append(r.leaders, l)
}

func (r *recorder) Disk(h DiskHealth) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.disk = append(r.disk, h)
}

func (r *recorder) all() (a []AppliedEvent, d []DiskHealth, l []LeaderInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append(a, r.applied...), append(d, r.disk...), append(l, r.leaders...)
}

func document() fsm.Document {
	return fsm.Document{MaxHold: time.Second, Groups: []fsm.Group{
		{
			Name:      "web",
			Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")},
			Placement: fsm.PlacementLeader,
		},
	}}
}

// A host is one node together with in-memory stores that survive its restarts, like a disk.
type host struct {
	self  fsm.Node
	log   raft.LogStore
	term  raft.StableStore
	snaps raft.SnapshotStore

	*Node
	store *memoryStore // combines log and term for the current run
	sink  *recorder
	stop  func() error
}

// A memoryStore is a Store that only records that it was closed.
type memoryStore struct {
	raft.LogStore
	raft.StableStore
	isClosed atomic.Bool
}

func (m *memoryStore) Close() error {
	m.isClosed.Store(true)
	return nil
}

// newIdleNode returns a node without stores, which cannot run.
func newIdleNode(d *DataDir) *Node {
	return newNode(Config{Dir: d, Sink: &recorder{}}, &raftlog.Stores{Voters: &raftlog.VoterTracker{}, Disk: unwatchedDisk()})
}

// A lan is a set of hosts with in-memory transports, for use in a synctest bubble.
type lan struct {
	t         *testing.T
	hosts     []*host
	mu        sync.Mutex
	trans     map[raft.ServerAddress]*raft.InmemTransport
	running   sync.Map           // instance ID to *Node
	configure func(*Config)      // called before a node is created
	adjust    func(*host, *Node) // called before each start of a node
	resume    bool               // see Config
	lease     time.Duration      // of all nodes
	// A host that starts at this address gets no connections.
	unreachable raft.ServerAddress
}

func newLAN(t *testing.T, n int) *lan {
	l := &lan{t: t, trans: map[raft.ServerAddress]*raft.InmemTransport{}, lease: 250 * time.Millisecond}
	for i := range n {
		store := raft.NewInmemStore()
		l.hosts = append(l.hosts, &host{
			self: fsm.Node{
				ID: instance(byte('a' + i)), Name: fmt.Sprint("n", i+1), Role: fsm.Member,
				Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 7950),
			},
			log: store, term: store, snaps: raft.NewInmemSnapshotStore(),
		})
	}
	return l
}

func (l *lan) start(i int) *host {
	h := l.hosts[i]
	h.sink = &recorder{}
	h.store = &memoryStore{LogStore: h.log, StableStore: h.term}
	s := must.Get(raftlog.New(h.store, h.snaps, newDiskMonitor(defaultDiskStall, h.sink.Disk)))(l.t)
	cfg := Config{
		Self:          h.self,
		Dir:           &DataDir{},
		Sink:          h.sink,
		Log:           discardLogger(),
		CommitTimeout: defaultCommitTimeout,
		Resume:        l.resume,
		Lease:         l.lease,
	}
	if l.configure != nil {
		l.configure(&cfg)
	}
	h.Node = newNode(cfg, s)
	h.Node.newTransport = func() voteTransport { return l.connect(h.self.Address.String()) }
	if l.adjust != nil {
		l.adjust(h, h.Node)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- h.Node.Run(ctx) }()
	l.running.Store(h.self.ID, h.Node)
	go l.renew(ctx, h.self.ID, h.Node)
	h.stop = sync.OnceValue(func() error { cancel(); return <-ended })
	waitUntil(l.t, "Raft is running", func() bool { return h.local.raft.Load() != nil })
	return h
}

// renew simulates the node's lease renewals, which carry its view of Raft, until ctx is done.
func (l *lan) renew(ctx context.Context, from fsm.InstanceID, n *Node) {
	tick := time.NewTicker(80 * time.Millisecond)
	defer tick.Stop()
	defer l.running.CompareAndDelete(from, n)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		leader := n.Leader()
		as := election.RaftView{Role: election.RaftFollower, Term: leader.Term, SyncTime: n.syncTimes.of(from)}
		if leader.Self {
			as.Role = election.RaftLeader
		}
		l.running.Range(func(id, other any) bool {
			if id != from && n.State().Formed() { // a node sends no renewals before the cluster is formed
				other.(*Node).RecordRenewal(from, as, 0)
			}
			return true
		})
	}
}

func (l *lan) connect(addr string) voteTransport {
	l.mu.Lock()
	defer l.mu.Unlock()
	self := raft.ServerAddress(addr)
	_, tr := raft.NewInmemTransportWithTimeout(self, TimeoutForLease(l.lease))
	if self == l.unreachable {
		for _, other := range l.trans {
			other.Disconnect(self)
		}
		return copyingTransport{tr}
	}
	l.trans[self] = tr
	for a, other := range l.trans {
		tr.Connect(a, other)
		other.Connect(self, tr)
	}
	return copyingTransport{tr}
}

// A copyingTransport gives the receiver its own copy of a request, as a network does. hashicorp/raft
// reuses the request for its next heartbeat, while one that has timed out may still wait at the receiver.
type copyingTransport struct{ *raft.InmemTransport }

func (c copyingTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	return c.InmemTransport.AppendEntries(id, to, new(*args), resp)
}

// partition disconnects a host from all others.
func (l *lan) partition(i int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	self := raft.ServerAddress(l.hosts[i].self.Address.String())
	for a, other := range l.trans {
		if a != self {
			other.Disconnect(self)
			l.trans[self].Disconnect(a)
		}
	}
}

func (l *lan) nodes() (nodes []fsm.Node) {
	for _, h := range l.hosts {
		nodes = append(nodes, h.self)
	}
	return nodes
}

// form starts all hosts, bootstraps Raft on the first, waits until that host leads, and commits the
// Form command.
func (l *lan) form() {
	for i := range l.hosts {
		l.start(i)
	}
	h := l.hosts[0]
	must.Do(l.t, errors.Join(h.Bootstrap(l.t.Context(), l.nodes()), h.Campaign(l.t.Context())))
	waitUntil(l.t, "n1 leads", func() bool { return h.Leader().Self })
	l.propose(h, fsm.Command{
		Form: &fsm.Form{Cluster: instance(99), Name: "prod", Nodes: l.nodes(), Document: document()},
	})
	l.propose(h, fsm.Command{Raise: &fsm.Raise{Level: fsm.Level}})
	l.waitOnAll("the cluster is formed", func(h *host) bool { return h.State().Level == fsm.Level })
}

func (l *lan) propose(h *host, c fsm.Command) {
	l.t.Helper()
	if err := h.Propose(l.t.Context(), c); err != nil {
		l.t.Fatalf("Propose(%+v) on %s = %v, want nil", c, h.self.Name, err)
	}
}

func (l *lan) waitOnAll(what string, ok func(*host) bool) {
	l.t.Helper()
	for _, h := range l.hosts {
		waitUntil(l.t, what+" on "+h.self.Name, func() bool { return ok(h) })
	}
}

func (l *lan) leader() *host { return l.leaderExcept(nil) }

// leaderExcept waits until a host other than old leads, and returns it.
func (l *lan) leaderExcept(old *host) *host {
	l.t.Helper()
	var found *host
	waitUntil(l.t, "a leader is elected", func() bool {
		for _, h := range l.hosts {
			if h != old && h.local.raft.Load() != nil && h.Leader().Self {
				found = h
				return true
			}
		}
		return false
	})
	return found
}

func (l *lan) stopAll() {
	for _, h := range l.hosts {
		if h.stop != nil {
			if err := h.stop(); err != nil {
				l.t.Errorf("Run() on %s = %v, want nil", h.self.Name, err)
			}
		}
	}
}

// waitUntil polls until ok returns true. In a synctest bubble it uses virtual time.
func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); ; <-tick.C {
		if ok() {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out after 30s waiting until %s", what)
		}
	}
}
