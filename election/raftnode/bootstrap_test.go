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

// formationCluster is hosts that find each other before there is a cluster. It runs in a
// bubble; data directories are real, the Raft stores in memory.
type formationCluster struct {
	*lan
	mu      sync.Mutex
	formers map[netip.AddrPort]*Bootstrapper // reachable ones
	lost    map[netip.AddrPort]bool          // pledges to these get lost on the way
	busy    time.Duration                    // until a question is answered
	doing   map[string]election.Formation
	stops   map[int]func()
	listen  time.Duration
	speaks  map[netip.AddrPort]time.Time // who belongs to a cluster, and from when it speaks to whoever has none
}

func newFormationCluster(t *testing.T, n int) *formationCluster {
	return &formationCluster{
		lan:     newLAN(t, n),
		formers: map[netip.AddrPort]*Bootstrapper{},
		lost:    map[netip.AddrPort]bool{},
		doing:   map[string]election.Formation{},
		stops:   map[int]func(){},
	}
}

func (v *formationCluster) at(a netip.AddrPort) (*Bootstrapper, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if f := v.formers[a]; f != nil {
		return f, nil
	}
	return nil, errors.New("connection refused")
}

// reach is at, with the time that it takes.
func (v *formationCluster) reach(ctx context.Context, a netip.AddrPort) (*Bootstrapper, error) {
	select {
	case <-time.After(v.busy):
		return v.at(a)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (v *formationCluster) Hello(ctx context.Context, a netip.AddrPort) (election.Hello, error) {
	f, err := v.reach(ctx, a)
	if err != nil {
		return election.Hello{}, err
	}
	return f.Hello(), nil
}

func (v *formationCluster) Pledge(ctx context.Context, a netip.AddrPort, p election.BootstrapPromise) error {
	v.mu.Lock()
	lost := v.lost[a]
	v.mu.Unlock()
	f, err := v.reach(ctx, a)
	if lost || err != nil {
		return errors.Join(err, errors.New("no answer"))
	}
	return f.AcceptPromise(p)
}

func (v *formationCluster) Join(ctx context.Context, a netip.AddrPort, self fsm.Node) error {
	f, err := v.at(a)
	if err != nil {
		return err
	}
	n := f.cfg.Node
	return errors.Join(n.Propose(ctx, fsm.Command{Enrol: &fsm.Enrol{Node: self}}), n.AddNonvoter(ctx, self))
}

func (v *formationCluster) heard() (out []netip.AddrPort) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for a, from := range v.speaks {
		if !time.Now().Before(from) {
			out = append(out, a)
		}
	}
	return out
}

func (v *formationCluster) losePledgesTo(a netip.AddrPort, lost bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lost[a] = lost
}

// move starts a host with the data directory; peers are all hosts of the village.
func (v *formationCluster) addNode(i int, d *DataDir, peers ...netip.AddrPort) {
	h := v.hosts[i]
	h.self.ID = d.Instance()
	v.adjust = func(h *host, n *Node) { n.cfg.Dir = d }
	v.start(i)
	f := NewBootstrapper(BootstrapperConfig{
		Node:     h.Node,
		Cluster:  "prod",
		Peers:    peers,
		Document: document(),
		Ask:      v,
		Log:      quiet(),
		Known:    v.heard,
		Listen:   v.listen,
		Progress: func(p election.Formation) { v.mu.Lock(); v.doing[h.self.Name] = p; v.mu.Unlock() },
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); _ = f.Run(ctx) }()
	v.mu.Lock()
	v.formers[h.self.Address] = f
	v.mu.Unlock()
	v.stops[i] = sync.OnceFunc(func() {
		v.mu.Lock()
		delete(v.formers, h.self.Address)
		v.mu.Unlock()
		cancel()
		<-done
		if err := h.stop(); err != nil {
			v.t.Error(err)
		}
	})
}

func (v *formationCluster) addresses() (a []netip.AddrPort) {
	for _, h := range v.hosts {
		a = append(a, h.self.Address)
	}
	return a
}

func (v *formationCluster) progress(name string) election.Formation {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.doing[name]
}

func withFormationCluster(t *testing.T, n int, f func(*testing.T, *formationCluster, []*DataDir)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		v := newFormationCluster(t, n)
		var dirs []*DataDir
		for range n {
			dirs = append(dirs, openDir(t, t.TempDir()))
		}
		defer func() {
			for _, stop := range v.stops {
				stop()
			}
			time.Sleep(time.Minute) // what is still on its way gives up
		}()
		f(t, v, dirs)
	})
}

func (v *formationCluster) waitForSingleCluster() {
	v.t.Helper()
	v.everywhere("formed", func(h *host) bool { return h.State().Formed() })
	for _, h := range v.hosts {
		if a, b := h.State(), v.hosts[0].State(); a.Cluster != b.Cluster || len(a.Nodes) != len(v.hosts) ||
			a.Document.Revision != 1 || a.Name != "prod" {
			v.t.Errorf("%s is in cluster %s with %d nodes, %s in %s",
				h.self.Name, a.Cluster, len(a.Nodes), v.hosts[0].self.Name, b.Cluster)
		}
	}
}

func TestThreeFormOneCluster(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		peers := v.addresses()
		v.addNode(2, dirs[2], peers...)
		v.addNode(0, dirs[0], peers...)
		time.Sleep(time.Minute)
		if p := v.progress("n1"); p.Step != election.StepWait ||
			!strings.Contains(p.Reason, "10.0.0.2:7950 (connection refused)") {
			t.Errorf("with n2 missing n1 does %q; want it to wait and name the peer", p)
		}
		if v.hosts[0].HasState() {
			t.Fatal("n1 formed a cluster without n2")
		}
		before := time.Now()
		v.addNode(1, dirs[1], peers...)
		v.waitForSingleCluster()
		if took := time.Since(before); took > 3*formInterval {
			t.Errorf("forming took %v of virtual time", took)
		}
		await1(t, "done", func() bool { return v.progress("n2").Step == election.StepDone })
		if h := v.hosts[1].Node; !h.AcceptsFrom(instance('q')) {
			t.Error("a member refuses Raft from an instance that its log may not know yet")
		}
	})
}

// A cluster forms even if busy hosts take longer to reply than the base timeout allows.
func TestBusyHostsFormACluster(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		v.busy = 3 * time.Second
		for i := range v.hosts {
			v.addNode(i, dirs[i], v.addresses()...)
		}
		v.waitForSingleCluster()
	})
}

func TestSingleNodeBootstraps(t *testing.T) {
	withFormationCluster(t, 1, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		v.addNode(0, dirs[0], v.addresses()...)
		v.waitForSingleCluster()
	})
}

func TestBootstrapPlanSurvivesRestart(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		peers := v.addresses()
		v.losePledgesTo(peers[2], true)
		for i := range v.hosts {
			v.addNode(i, dirs[i], peers...)
		}
		await1(t, "n2 pledged", func() bool { return !dirs[1].BootstrapPromise().IsZero() })
		await1(t, "n1 waits for n3", func() bool {
			return strings.Contains(v.progress("n1").Reason, "request bootstrap agreement from n3 (10.0.0.3:7950)")
		})
		if h := v.hosts[1].Node; !h.AcceptsFrom(v.hosts[0].self.ID) || h.AcceptsFrom(instance('q')) {
			t.Error("a pledged node must listen to the nodes of its pledge, and only to them")
		}
		planned := dirs[1].BootstrapPromise().Cluster
		v.stops[0]()
		v.losePledgesTo(peers[2], false)
		time.Sleep(time.Minute)
		if p := v.progress("n2"); p.Step != election.StepWait ||
			!strings.Contains(p.Reason, "agreed to join the cluster that n1 (10.0.0.1:7950) is bootstrapping") {
			t.Errorf("a pledged node without its former does %q", p)
		}
		v.addNode(0, dirs[0], peers...)
		v.waitForSingleCluster()
		if got := v.hosts[2].State().Cluster; got != planned {
			t.Errorf("cluster %s, planned before the restart as %s", got, planned)
		}
	})
}

func TestPeerProposesFormWhenBootstrapperIsGone(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		plan := election.BootstrapPromise{
			Cluster:  instance(77),
			Name:     "prod",
			Former:   dirs[0].Instance(),
			Document: document(),
		}
		for i, h := range v.hosts {
			h.self.ID = dirs[i].Instance()
			plan.Nodes = append(plan.Nodes, h.self)
		}
		older := plan // of which n2 did not hear that it was replaced
		older.Cluster, older.Nodes = instance(66), append(slices.Clone(plan.Nodes[:2]), fsm.Node{
			ID:      instance('q'),
			Name:    "n3",
			Address: plan.Nodes[2].Address,
		})
		for i, d := range dirs {
			pledge := []election.BootstrapPromise{{}, older, plan}[i] // n1 has none, or it could declare the plan before it is gone
			must.Do(t, d.setPledge(pledge))
			v.addNode(i, d, netip.MustParseAddrPort("10.9.9.9:1")) // so none of them forms
		}
		h := v.hosts[0]
		must.Do(t, h.Bootstrap(t.Context(), plan.Nodes))
		await1(t, "the log reached n2 and n3", func() bool {
			return v.hosts[1].VoterLog().Last.Has(h.self.ID) && v.hosts[2].VoterLog().Last.Has(h.self.ID)
		})
		v.stops[0]()
		delete(v.stops, 0)
		v.hosts = v.hosts[1:]
		must.Do(t, v.hosts[0].Campaign(t.Context()))
		await1(t, "n2 leads", func() bool { return v.hosts[0].Leader().Self })
		time.Sleep(time.Minute)
		if v.hosts[0].State().Formed() {
			t.Fatal("n2 declared a plan that is not the log's")
		}
		must.Do(t, v.hosts[1].Campaign(t.Context()))
		v.everywhere("declared", func(h *host) bool {
			return h.State().Cluster == plan.Cluster && len(h.State().Nodes) == 3
		})
	})
}

func TestLateNodeJoinsAndWipedOneIsRefused(t *testing.T) {
	withFormationCluster(t, 4, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		all := v.hosts
		v.hosts = all[:3]
		peers := v.addresses()
		for i := range v.hosts {
			v.addNode(i, dirs[i], peers...)
		}
		v.waitForSingleCluster()
		v.hosts = all
		v.addNode(3, dirs[3], peers...)
		await1(t, "n4 is in", func() bool {
			return all[3].State().Cluster == all[0].State().Cluster && len(all[3].State().Nodes) == 4
		})

		v.stops[1]()
		old := all[1].self.ID
		store := raft.NewInmemStore()
		all[1].log, all[1].term, all[1].snaps = store, store, raft.NewInmemSnapshotStore()
		wiped := openDir(t, t.TempDir())
		v.unreachable = raft.ServerAddress(peers[1].String()) // streams are refused to an instance that is not the one expected
		v.addNode(1, wiped, peers...)
		await1(t, "n2 is refused", func() bool { return v.progress("n2").Step == election.StepRefused })
		for _, want := range []string{`"n2"`, old.Short(), wiped.Instance().Short()} {
			if p := v.progress("n2"); !strings.Contains(p.Reason, want) {
				t.Errorf("refused with %q; want it to name %s", p, want)
			}
		}
		time.Sleep(time.Minute)
		if all[1].HasState() {
			t.Error("the wiped node got state from somewhere")
		}
	})
}

func TestPledgeIsGivenOnce(t *testing.T) {
	withFormationCluster(t, 2, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		v.addNode(1, dirs[1], v.addresses()...)
		f := must.Get(v.at(v.hosts[1].self.Address))(t)
		ask := func(former byte, cluster byte) error {
			n1 := v.hosts[0].self
			n1.ID = instance(former)
			return f.AcceptPromise(election.BootstrapPromise{
				Cluster: instance(cluster),
				Name:    "prod",
				Former:  n1.ID,
				Nodes:   []fsm.Node{n1, v.hosts[1].self},
			})
		}
		if err := errors.Join(ask(1, 10), ask(1, 11)); err != nil {
			t.Errorf("the same former asks again: %v", err)
		}
		if err := ask(2, 12); !errors.Is(err, election.ErrAlreadyPromised) ||
			!strings.Contains(fmt.Sprint(err), instance(1).String()) {
			t.Errorf("another former asks: %v; want ErrAlreadyPromised with the first", err)
		}
		if got := dirs[1].BootstrapPromise().Cluster; got != instance(11) {
			t.Errorf("pledged to cluster %s", got)
		}
	})
}

// The first host of a cluster was configured with itself as the only peer, and returns with an
// empty disk. It must not form a second cluster.
func TestWipedFirstHostFormsNoSecondCluster(t *testing.T) {
	for name, tt := range map[string]struct {
		spoken time.Duration // until the others speak to it
		down   bool          // they do not answer
		word   bool          // a person says that nobody else is left
		step   election.FormationStep
		says   string
	}{
		"they speak to it, and answer": {
			spoken: 900 * time.Millisecond,
			step:   election.StepRefused,
			says:   "run `quorate remove n1` on n2",
		},
		"they are known, and do not":      {down: true, step: election.StepWait, says: "10.0.0.2:7950 (not in `peers`"},
		"a person says that they are not": {down: true, word: true, step: election.StepDone},
		"a person is wrong about that":    {word: true, step: election.StepRefused, says: "`quorate remove n1`"},
	} {
		t.Run(name, func(t *testing.T) {
			withFormationCluster(t, 2, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
				v.listen = time.Second
				peers := v.addresses()
				v.addNode(0, dirs[0], peers[0])
				await1(t, "n1 is in a cluster by itself", func() bool { return v.hosts[0].State().Formed() })
				v.addNode(1, dirs[1], peers...)
				await1(t, "n2 is in it too", func() bool { return len(v.hosts[1].State().Nodes) == 2 })
				v.stops[0]()
				if tt.down {
					v.stops[1]()
					delete(v.stops, 1)
				}
				first := v.hosts[0]
				store := raft.NewInmemStore()
				first.log, first.term, first.snaps = store, store, raft.NewInmemSnapshotStore()
				wiped := openDir(t, t.TempDir())
				if tt.word {
					must.Do(t, os.WriteFile(wiped.aloneFilePath(), nil, 0o600))
				}
				v.unreachable = raft.ServerAddress(peers[0].String())
				v.speaks = map[netip.AddrPort]time.Time{peers[1]: time.Now().Add(tt.spoken)}
				v.addNode(0, wiped, peers[0])
				time.Sleep(time.Minute)
				p := v.progress("n1")
				if p.Step != tt.step || !strings.Contains(p.String(), tt.says) ||
					first.HasState() != (tt.step == election.StepDone) {
					t.Errorf("it does %q, want %s with %q; it has state: %v", p, tt.step, tt.says, first.HasState())
				}
				if wiped.hasAloneFile() && tt.step == election.StepDone {
					t.Error("a person's word outlives what it was for")
				}
			})
		})
	}
}

// A node that knows of an existing cluster refuses every request for a bootstrap promise.
func TestNoPledgeWhileClusterExists(t *testing.T) {
	withFormationCluster(t, 2, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		v.speaks = map[netip.AddrPort]time.Time{netip.MustParseAddrPort("10.0.0.9:7950"): time.Now()}
		v.addNode(1, dirs[1], v.addresses()...)
		time.Sleep(formInterval / 2)
		v.hosts[0].self.ID = instance(1)
		f := must.Get(v.at(v.hosts[1].self.Address))(t)
		plan := election.BootstrapPromise{
			Cluster: instance(10),
			Name:    "prod",
			Former:  instance(1),
			Nodes:   []fsm.Node{v.hosts[0].self, v.hosts[1].self},
		}
		if err := f.AcceptPromise(plan); !errors.Is(err, election.ErrBadPromise) {
			t.Errorf("%v, want a refusal", err)
		}
		v.mu.Lock()
		v.speaks = nil
		v.mu.Unlock()
		time.Sleep(time.Second)
		if err := f.AcceptPromise(plan); err != nil {
			t.Errorf("with nobody else about: %v", err)
		}
	})
}

// Two nodes that start at the same time are both told to begin alone. At most one of them
// bootstraps.
func TestAtMostOneNodeBeginsAlone(t *testing.T) {
	withFormationCluster(t, 3, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		for _, d := range dirs[:2] {
			must.Do(t, os.WriteFile(d.aloneFilePath(), nil, 0o600))
		}
		for i, d := range dirs {
			v.addNode(i, d, v.addresses()...)
		}
		time.Sleep(time.Minute)
		if a, b := v.hosts[0], v.hosts[1]; a.HasState() && b.HasState() && a.State().Cluster != b.State().Cluster {
			t.Errorf("two clusters, %s and %s", a.State().Cluster, b.State().Cluster)
		}
	})
}

// The first host begins alone while the others are already running, and they join it.
func TestPeersJoinNodeThatBeganAlone(t *testing.T) {
	withFormationCluster(t, 2, func(t *testing.T, v *formationCluster, dirs []*DataDir) {
		peers := append(v.addresses(), netip.MustParseAddrPort("10.0.0.9:7950")) // which is not there yet
		must.Do(t, os.WriteFile(dirs[0].aloneFilePath(), nil, 0o600))
		for i, d := range dirs {
			v.addNode(i, d, peers...)
		}
		await1(t, "both are in one cluster", func() bool {
			return len(v.hosts[1].State().Nodes) == 2 && v.hosts[1].State().Cluster == v.hosts[0].State().Cluster
		})
	})
}
