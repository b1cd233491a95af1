package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A formationCluster is a set of hosts that have yet to form a cluster. It runs in a synctest
// bubble, with real data directories and in-memory Raft stores.
type formationCluster struct {
	*lan
	mu            sync.Mutex
	bootstrappers map[netip.AddrPort]*Bootstrapper // the reachable hosts
	lost          map[netip.AddrPort]bool          // requests for a promise to these addresses are lost
	latency       time.Duration                    // the latency of each request
	status        map[string]election.FormationDecision
	stops         map[int]func()
	listen        time.Duration
	knownSince    map[netip.AddrPort]time.Time // members of an existing cluster, and when each becomes known
}

func newFormationCluster(t *testing.T, n int) *formationCluster {
	return &formationCluster{
		lan:           newLAN(t, n),
		bootstrappers: map[netip.AddrPort]*Bootstrapper{},
		lost:          map[netip.AddrPort]bool{},
		status:        map[string]election.FormationDecision{},
		stops:         map[int]func(){},
	}
}

func (c *formationCluster) at(a netip.AddrPort) (*Bootstrapper, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bs := c.bootstrappers[a]; bs != nil {
		return bs, nil
	}
	return nil, errors.New("connection refused")
}

// reach is like at, but simulates the latency of a request.
func (c *formationCluster) reach(ctx context.Context, a netip.AddrPort) (*Bootstrapper, error) {
	select {
	case <-time.After(c.latency):
		return c.at(a)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *formationCluster) Hello(ctx context.Context, a netip.AddrPort) (election.Hello, error) {
	bs, err := c.reach(ctx, a)
	if err != nil {
		return election.Hello{}, err
	}
	return bs.Hello(), nil
}

func (c *formationCluster) Pledge(ctx context.Context, a netip.AddrPort, p election.BootstrapPromise) error {
	c.mu.Lock()
	lost := c.lost[a]
	c.mu.Unlock()
	bs, err := c.reach(ctx, a)
	if lost || err != nil {
		return errors.Join(err, errors.New("no answer"))
	}
	return bs.AcceptPromise(p)
}

func (c *formationCluster) Join(ctx context.Context, a netip.AddrPort, self fsm.Node) error {
	bs, err := c.at(a)
	if err != nil {
		return err
	}
	n := bs.cfg.Node
	return errors.Join(n.Propose(ctx, fsm.Command{Enrol: &fsm.Enrol{Node: self}}), n.AddNonvoter(ctx, self))
}

func (c *formationCluster) knownMembers() (out []netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for a, from := range c.knownSince {
		if !time.Now().Before(from) {
			out = append(out, a)
		}
	}
	return out
}

func (c *formationCluster) dropPromiseRequestsTo(a netip.AddrPort, lost bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lost[a] = lost
}

// addNode starts host i with the given data directory and peers.
func (c *formationCluster) addNode(i int, d *DataDir, peers ...netip.AddrPort) {
	h := c.hosts[i]
	h.self.ID = d.Instance()
	c.configure = func(cfg *Config) { cfg.Dir = d }
	c.start(i)
	bs := NewBootstrapper(BootstrapperConfig{
		Node:     h.Node,
		Cluster:  "prod",
		Peers:    peers,
		Document: document(),
		Ask:      c,
		Log:      discardLogger(),
		Known:    c.knownMembers,
		Listen:   c.listen,
		Progress: func(p election.FormationDecision) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.status[h.self.Name] = p
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = bs.Run(ctx) }()
	c.mu.Lock()
	c.bootstrappers[h.self.Address] = bs
	c.mu.Unlock()
	c.stops[i] = sync.OnceFunc(func() {
		c.mu.Lock()
		delete(c.bootstrappers, h.self.Address)
		c.mu.Unlock()
		cancel()
		<-done
		if err := h.stop(); err != nil {
			c.t.Error(err)
		}
	})
}

func (c *formationCluster) addresses() (a []netip.AddrPort) {
	for _, h := range c.hosts {
		a = append(a, h.self.Address)
	}
	return a
}

func (c *formationCluster) progress(name string) election.FormationDecision {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status[name]
}

func withFormationCluster(t *testing.T, n int, f func(*testing.T, *formationCluster, []*DataDir)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newFormationCluster(t, n)
		var dirs []*DataDir
		for range n {
			dirs = append(dirs, openDir(t, t.TempDir()))
		}
		defer func() {
			for _, stop := range c.stops {
				stop()
			}
			time.Sleep(time.Minute) // let pending requests time out
		}()
		f(t, c, dirs)
	})
}

func (c *formationCluster) waitForSingleCluster() {
	c.t.Helper()
	c.waitOnAll("the cluster is formed", func(h *host) bool { return h.State().Formed() })
	for _, h := range c.hosts {
		if a, b := h.State(), c.hosts[0].State(); a.Cluster != b.Cluster || len(a.Nodes) != len(c.hosts) ||
			a.Document.Revision != 1 || a.Name != "prod" {
			c.t.Errorf("%s is in cluster %s (%q) with %d nodes at revision %d, want cluster %s (\"prod\") with %d nodes at revision 1",
				h.self.Name, a.Cluster, a.Name, len(a.Nodes), a.Document.Revision, b.Cluster, len(c.hosts))
		}
	}
}

func TestThreeFormOneCluster(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		peers := c.addresses()
		c.addNode(2, dirs[2], peers...)
		c.addNode(0, dirs[0], peers...)
		time.Sleep(time.Minute)
		if p := c.progress("n1"); p.Step != election.StepWait ||
			!strings.Contains(p.Reason, "10.0.0.2:7950 (connection refused)") {
			t.Errorf("formation status of n1 while n2 is down = %q, want it to wait and name n2's address", p)
		}
		if c.hosts[0].HasState() {
			t.Fatal("n1 has Raft state while n2 is down, want it to wait for all peers")
		}
		before := time.Now()
		c.addNode(1, dirs[1], peers...)
		c.waitForSingleCluster()
		if took := time.Since(before); took > 3*formInterval {
			t.Errorf("forming the cluster took %v, want at most %v", took, 3*formInterval)
		}
		waitUntil(t, "n2 reports that formation is done", func() bool {
			return c.progress("n2").Step == election.StepDone
		})
		if h := c.hosts[1].Node; !h.AcceptsFrom(instance('q')) {
			t.Error("AcceptsFrom(unknown instance) on a member = false, want true: its log may be behind")
		}
	})
}

// A cluster forms even if busy hosts take longer to reply than the base timeout allows.
func TestBusyHostsFormACluster(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		c.latency = 3 * time.Second
		for i := range c.hosts {
			c.addNode(i, dirs[i], c.addresses()...)
		}
		c.waitForSingleCluster()
	})
}

func TestSingleNodeBootstraps(t *testing.T) {
	withFormationCluster(t, 1, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		c.addNode(0, dirs[0], c.addresses()...)
		c.waitForSingleCluster()
	})
}

func TestBootstrapPlanSurvivesRestart(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		peers := c.addresses()
		c.dropPromiseRequestsTo(peers[2], true)
		for i := range c.hosts {
			c.addNode(i, dirs[i], peers...)
		}
		waitUntil(t, "n2 has stored a bootstrap promise", func() bool { return !dirs[1].BootstrapPromise().IsZero() })
		waitUntil(t, "n1 waits for n3", func() bool {
			return strings.Contains(c.progress("n1").Reason, "request bootstrap agreement from n3 (10.0.0.3:7950)")
		})
		if h := c.hosts[1].Node; !h.AcceptsFrom(c.hosts[0].self.ID) || h.AcceptsFrom(instance('q')) {
			t.Errorf("AcceptsFrom() after a bootstrap promise = %v for n1 and %v for an unknown instance, want true and false",
				h.AcceptsFrom(c.hosts[0].self.ID), h.AcceptsFrom(instance('q')))
		}
		planned := dirs[1].BootstrapPromise().Cluster
		c.stops[0]()
		c.dropPromiseRequestsTo(peers[2], false)
		time.Sleep(time.Minute)
		if p := c.progress("n2"); p.Step != election.StepWait ||
			!strings.Contains(p.Reason, "agreed to join the cluster that n1 (10.0.0.1:7950) is bootstrapping") {
			t.Errorf("formation status of n2 while its bootstrapper is down = %q, want it to wait for n1", p)
		}
		c.addNode(0, dirs[0], peers...)
		c.waitForSingleCluster()
		if got := c.hosts[2].State().Cluster; got != planned {
			t.Errorf("cluster ID = %s, want %s as planned before the restart", got, planned)
		}
	})
}

func TestPeerProposesFormWhenBootstrapperIsGone(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		plan := election.BootstrapPromise{
			Cluster:  instance(77),
			Name:     "prod",
			Former:   dirs[0].Instance(),
			Document: document(),
		}
		for i, h := range c.hosts {
			h.self.ID = dirs[i].Instance()
			plan.Nodes = append(plan.Nodes, h.self)
		}
		older := plan // n2 does not know that this plan was replaced
		older.Cluster = instance(66)
		older.Nodes = append(slices.Clone(plan.Nodes[:2]), fsm.Node{
			ID:      instance('q'),
			Name:    "n3",
			Address: plan.Nodes[2].Address,
		})
		for i, d := range dirs {
			// n1 has no promise. Otherwise it could propose the Form command before it stops.
			promise := []election.BootstrapPromise{{}, older, plan}[i]
			must.Do(t, d.setPromise(promise))
			// an unreachable peer keeps all nodes from bootstrapping
			c.addNode(i, d, netip.MustParseAddrPort("10.9.9.9:1"))
		}
		h := c.hosts[0]
		must.Do(t, h.Bootstrap(t.Context(), plan.Nodes))
		waitUntil(t, "the log reached n2 and n3", func() bool {
			return c.hosts[1].VoterLog().Last.Has(h.self.ID) && c.hosts[2].VoterLog().Last.Has(h.self.ID)
		})
		c.stops[0]()
		delete(c.stops, 0)
		c.hosts = c.hosts[1:]
		must.Do(t, c.hosts[0].Campaign(t.Context()))
		waitUntil(t, "n2 leads", func() bool { return c.hosts[0].Leader().Self })
		time.Sleep(time.Minute)
		if c.hosts[0].State().Formed() {
			t.Fatal("n2 formed the cluster from an outdated plan that does not match the Raft log, want it to wait")
		}
		must.Do(t, c.hosts[1].Campaign(t.Context()))
		c.waitOnAll("the planned cluster of 3 is formed", func(h *host) bool {
			return h.State().Cluster == plan.Cluster && len(h.State().Nodes) == 3
		})
	})
}

func TestLateNodeJoinsAndWipedOneIsRefused(t *testing.T) {
	withFormationCluster(t, 4, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		all := c.hosts
		c.hosts = all[:3]
		peers := c.addresses()
		for i := range c.hosts {
			c.addNode(i, dirs[i], peers...)
		}
		c.waitForSingleCluster()
		c.hosts = all
		c.addNode(3, dirs[3], peers...)
		waitUntil(t, "n4 has joined", func() bool {
			return all[3].State().Cluster == all[0].State().Cluster && len(all[3].State().Nodes) == 4
		})

		c.stops[1]()
		old := all[1].self.ID
		store := raft.NewInmemStore()
		all[1].log = store
		all[1].term = store
		all[1].snaps = raft.NewInmemSnapshotStore()
		wiped := openDir(t, t.TempDir())
		// The real transport refuses streams to an unexpected instance.
		c.unreachable = raft.ServerAddress(peers[1].String())
		c.addNode(1, wiped, peers...)
		waitUntil(t, "n2 is refused", func() bool { return c.progress("n2").Step == election.StepRefused })
		for _, want := range []string{`"n2"`, old.Short(), wiped.Instance().Short()} {
			if p := c.progress("n2"); !strings.Contains(p.Reason, want) {
				t.Errorf("refusal of the wiped node = %q, want it to name %s", p, want)
			}
		}
		time.Sleep(time.Minute)
		if all[1].HasState() {
			t.Error("HasState() on the refused, wiped node = true, want false")
		}
	})
}

func TestPromiseIsGivenOnce(t *testing.T) {
	withFormationCluster(t, 2, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		c.addNode(1, dirs[1], c.addresses()...)
		bs := must.Get(c.at(c.hosts[1].self.Address))(t)
		ask := func(bootstrapper byte, cluster byte) error {
			n1 := c.hosts[0].self
			n1.ID = instance(bootstrapper)
			return bs.AcceptPromise(election.BootstrapPromise{
				Cluster: instance(cluster),
				Name:    "prod",
				Former:  n1.ID,
				Nodes:   []fsm.Node{n1, c.hosts[1].self},
			})
		}
		if err := errors.Join(ask(1, 10), ask(1, 11)); err != nil {
			t.Errorf("AcceptPromise() twice from the same bootstrapper = %v, want nil", err)
		}
		if err := ask(2, 12); !errors.Is(err, election.ErrAlreadyPromised) ||
			!strings.Contains(fmt.Sprint(err), instance(1).String()) {
			t.Errorf("AcceptPromise() from another bootstrapper = %v, want ErrAlreadyPromised that names the first",
				err)
		}
		if got := dirs[1].BootstrapPromise().Cluster; got != instance(11) {
			t.Errorf("promised cluster ID = %s, want %s from the first bootstrapper's second request",
				got, instance(11))
		}
	})
}

// The first host of a cluster was configured with itself as the only peer, and returns with an
// empty disk. It must not form a second cluster.
func TestWipedFirstHostFormsNoSecondCluster(t *testing.T) {
	for name, tt := range map[string]struct {
		contactAfter time.Duration // how long until the existing cluster contacts the host
		down         bool          // the existing cluster does not reply
		beginAlone   bool          // the operator has created the begin-alone file
		step         election.FormationStep
		wantText     string
	}{
		"the cluster contacts the host and replies": {
			contactAfter: 900 * time.Millisecond,
			step:         election.StepRefused,
			wantText:     "run `quorate remove n1` on n2",
		},
		"the cluster is known but unreachable": {
			down:     true,
			step:     election.StepWait,
			wantText: "10.0.0.2:7950 (not in `peers`",
		},
		"begin-alone, and the cluster is down": {down: true, beginAlone: true, step: election.StepDone},
		"begin-alone, but the cluster is up": {
			beginAlone: true,
			step:       election.StepRefused,
			wantText:   "`quorate remove n1`",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFormationCluster(t, 2, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
				c.listen = time.Second
				peers := c.addresses()
				c.addNode(0, dirs[0], peers[0])
				waitUntil(t, "n1 has formed a single-node cluster", func() bool { return c.hosts[0].State().Formed() })
				c.addNode(1, dirs[1], peers...)
				waitUntil(t, "n2 has joined", func() bool { return len(c.hosts[1].State().Nodes) == 2 })
				c.stops[0]()
				if tt.down {
					c.stops[1]()
					delete(c.stops, 1)
				}
				first := c.hosts[0]
				store := raft.NewInmemStore()
				first.log = store
				first.term = store
				first.snaps = raft.NewInmemSnapshotStore()
				wiped := openDir(t, t.TempDir())
				if tt.beginAlone {
					must.Do(t, os.WriteFile(wiped.aloneFilePath(), nil, 0o600))
				}
				c.unreachable = raft.ServerAddress(peers[0].String())
				c.knownSince = map[netip.AddrPort]time.Time{peers[1]: time.Now().Add(tt.contactAfter)}
				c.addNode(0, wiped, peers[0])
				time.Sleep(time.Minute)
				p := c.progress("n1")
				if p.Step != tt.step || !strings.Contains(p.String(), tt.wantText) ||
					first.HasState() != (tt.step == election.StepDone) {
					t.Errorf("formation status = %q and HasState() = %v, want step %s with %q, and state only if done",
						p, first.HasState(), tt.step, tt.wantText)
				}
				if wiped.hasAloneFile() && tt.step == election.StepDone {
					t.Error("the begin-alone file still exists after bootstrapping, want it removed")
				}
			})
		})
	}
}

// A node that knows of an existing cluster refuses every request for a bootstrap promise.
func TestNoPromiseWhileClusterExists(t *testing.T) {
	withFormationCluster(t, 2, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		c.knownSince = map[netip.AddrPort]time.Time{netip.MustParseAddrPort("10.0.0.9:7950"): time.Now()}
		c.addNode(1, dirs[1], c.addresses()...)
		time.Sleep(formInterval / 2)
		c.hosts[0].self.ID = instance(1)
		bs := must.Get(c.at(c.hosts[1].self.Address))(t)
		plan := election.BootstrapPromise{
			Cluster: instance(10),
			Name:    "prod",
			Former:  instance(1),
			Nodes:   []fsm.Node{c.hosts[0].self, c.hosts[1].self},
		}
		if err := bs.AcceptPromise(plan); !errors.Is(err, election.ErrBadPromise) {
			t.Errorf("AcceptPromise() while a member of an existing cluster is known = %v, want ErrBadPromise", err)
		}
		c.mu.Lock()
		c.knownSince = nil
		c.mu.Unlock()
		time.Sleep(time.Second)
		if err := bs.AcceptPromise(plan); err != nil {
			t.Errorf("AcceptPromise() when no other cluster is known = %v, want nil", err)
		}
	})
}

// Two nodes that start at the same time are both told to begin alone. At most one of them
// bootstraps.
func TestAtMostOneNodeBeginsAlone(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		for _, d := range dirs[:2] {
			must.Do(t, os.WriteFile(d.aloneFilePath(), nil, 0o600))
		}
		for i, d := range dirs {
			c.addNode(i, d, c.addresses()...)
		}
		time.Sleep(time.Minute)
		if a, b := c.hosts[0], c.hosts[1]; a.HasState() && b.HasState() && a.State().Cluster != b.State().Cluster {
			t.Errorf("the nodes formed two clusters, %s and %s, want at most one", a.State().Cluster, b.State().Cluster)
		}
	})
}

// The first host begins alone while the others are already running, and they join it.
func TestPeersJoinNodeThatBeganAlone(t *testing.T) {
	withFormationCluster(t, 2, func(t *testing.T, c *formationCluster, dirs []*DataDir) {
		peers := append(c.addresses(), netip.MustParseAddrPort("10.0.0.9:7950")) // a peer that is not running yet
		must.Do(t, os.WriteFile(dirs[0].aloneFilePath(), nil, 0o600))
		for i, d := range dirs {
			c.addNode(i, d, peers...)
		}
		waitUntil(t, "both nodes are in one cluster", func() bool {
			return len(c.hosts[1].State().Nodes) == 2 && c.hosts[1].State().Cluster == c.hosts[0].State().Cluster
		})
	})
}
