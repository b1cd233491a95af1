package pathstate

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// step is the resolution of a mesh, and the delay of its datagrams.
const step = 10 * time.Millisecond

// A mesh runs the Peers and the Networks of several nodes in virtual time. Unless a test sets faulty,
// its faults affect the first network.
type mesh struct {
	now      time.Duration
	renew    time.Duration
	voters   election.VoterSet
	nodes    []*meshNode
	faulty   Path // the network that drops affects
	drops    func(from, to int) bool
	inFlight []func()
}

type meshNode struct {
	index     int
	id        fsm.InstanceID
	phase     time.Duration
	renew     time.Duration
	peers     map[int]*Peer // only those with two paths
	networks  *Networks
	renewedAt map[int]time.Duration
	isPaused  bool          // the node does not run, and its datagrams are dropped
	isMute    bool          // the node sends path reports, but no renewals
	reach     Reach         // the latest news about the first network
	news      int           // how often there was news
	wasBehind bool          // a peer has been ahead on either network
	cutOffAt  time.Duration // when the node was first found cut off; zero if never
}

// newMesh returns a healthy mesh. The first nodes vote, and the last ones lack the second network.
func newMesh(r *rand.Rand, nodes, voters, singlePath int, renew time.Duration) *mesh {
	m := &mesh{renew: renew, drops: func(int, int) bool { return false }}
	for i := range nodes {
		n := &meshNode{index: i, id: fsm.InstanceID{byte(i + 1)}, phase: time.Duration(r.IntN(1000)) * step}
		n.renew = renew
		n.peers = map[int]*Peer{}
		n.renewedAt = map[int]time.Duration{}
		n.networks = NewNetworks(n.id, renew)
		for o := range nodes - singlePath {
			if o != i && i < nodes-singlePath {
				n.peers[o] = NewPeer(election.BootID(n.id), 4*renew)
			}
		}
		if i < voters {
			m.voters.Voters = append(m.voters.Voters, n.id)
		}
		m.nodes = append(m.nodes, n)
	}
	m.run(5*time.Second + 4*renew)
	return m
}

// clock returns a node's lease clock. The clocks are hours apart.
func (m *mesh) clock(n *meshNode) election.Instant {
	return start.Add(m.now + time.Duration(n.index)*time.Hour)
}

func (m *mesh) run(d time.Duration) {
	for end := m.now + d; m.now < end; m.now += step {
		arriving := m.inFlight
		m.inFlight = nil
		for _, arrive := range arriving {
			arrive()
		}
		for _, n := range m.nodes {
			m.stepNode(n)
		}
	}
}

func (m *mesh) stepNode(n *meshNode) {
	if n.isPaused {
		return
	}
	now := m.clock(n)
	isTick := (m.now+n.phase)%TickInterval == 0
	if isTick {
		m.record(n, n.networks.Tick(now, m.voters))
	}
	for _, o := range m.nodes {
		switch p := n.peers[o.index]; {
		case p == nil:
		case isTick:
			m.perform(n, o, p.Tick(now, IsSparse(n.renew, m.voters, n.id, o.id)))
		default:
			m.perform(n, o, p.Expire(now))
		}
		if o != n && !n.isMute && (m.now+n.phase)%n.renew == 0 {
			m.sendRenewal(n, o)
		}
	}
}

func (m *mesh) sendRenewal(from, to *meshNode) {
	r := election.Renewal{Stamp: election.Timestamp{Boot: election.BootID(from.id), At: m.clock(from)}}
	r.From = from.id
	r.Lease = 4 * from.renew
	if at, ok := from.renewedAt[to.index]; ok && m.voters.Has(to.id) {
		r.Hears = []election.PeerContact{{Node: to.id, Ago: m.now - at}}
	}
	m.send(from, to, func(on Path) {
		p := to.peers[from.index]
		to.renewedAt[from.index] = m.now
		to.networks.OnRenewal(m.clock(to), r, p != nil)
		if p != nil {
			m.perform(to, from, p.OnRenewal(m.clock(to), on, r.Stamp))
		}
	})
}

// send delivers the copy on the second network first, which is the worse order for the first.
func (m *mesh) send(from, to *meshNode, arrive func(Path)) {
	for _, path := range []Path{Second, First} {
		exists := path == First || from.peers[to.index] != nil
		if exists && !to.isPaused && (path != m.faulty || !m.drops(from.index, to.index)) {
			m.inFlight = append(m.inFlight, func() { arrive(path) })
		}
	}
}

func (m *mesh) perform(n, o *meshNode, a Actions) {
	m.record(n, n.networks.Observe(m.clock(n), o.id, n.peers[o.index], a))
	if a.Send != nil {
		m.send(n, o, func(on Path) { m.perform(o, n, o.peers[n.index].OnReport(m.clock(o), on, *a.Send)) })
	}
}

func (m *mesh) record(n *meshNode, news *[2]Reach) {
	if news == nil {
		return
	}
	n.news++
	n.reach = news[First]
	n.wasBehind = n.wasBehind || len(news[First].Ahead)+len(news[Second].Ahead) > 0
	if n.cutOffAt == 0 && (n.reach.CutOff || news[Second].CutOff) {
		n.cutOffAt = m.now
	}
}

// forEachMesh runs a test on healthy meshes of each shape and renewal interval.
func forEachMesh(t *testing.T, test func(t *testing.T, r *rand.Rand, m *mesh)) {
	for _, shape := range []struct {
		name                      string
		nodes, voters, singlePath int
	}{
		{"three voters", 3, 3, 0},
		{"a voter with one network", 3, 3, 1},
		{"five voters", 5, 5, 0},
		{"two of five voters with one network", 5, 5, 2},
		{"non-voters", 5, 3, 0},
	} {
		for _, renew := range []time.Duration{60 * time.Millisecond, TickInterval, 750 * time.Millisecond} {
			t.Run(shape.name+"/"+renew.String(), func(t *testing.T) {
				for seed := range uint64(2) {
					r := rand.New(rand.NewPCG(seed, uint64(renew)))
					test(t, r, newMesh(r, shape.nodes, shape.voters, shape.singlePath, renew))
				}
			})
		}
	}
}

// lastWithTwoPaths returns the last node that has the second network, which is a non-voter if any is.
func (m *mesh) lastWithTwoPaths() *meshNode { return m.nodes[len(m.nodes[0].peers)] }

func (m *mesh) wantNoneCutOff(t *testing.T, except *meshNode) {
	t.Helper()
	for _, n := range m.nodes {
		if n != except && n.cutOffAt != 0 {
			t.Errorf("node %d was found cut off at %v, want never", n.index, n.cutOffAt)
		}
	}
}

func TestCutOffNode(t *testing.T) {
	for direction, drops := range map[string]func(node, from, to int) bool{
		"both":     func(node, from, to int) bool { return from == node || to == node },
		"inbound":  func(node, _, to int) bool { return to == node },
		"outbound": func(node, from, _ int) bool { return from == node },
	} {
		t.Run(direction, func(t *testing.T) {
			forEachMesh(t, func(t *testing.T, _ *rand.Rand, m *mesh) {
				n := m.lastWithTwoPaths()
				m.drops = func(from, to int) bool { return drops(n.index, from, to) }
				limit := 4*m.renew + 2*time.Second
				m.run(limit)
				if !n.reach.CutOff || n.reach.HasMajority || len(n.reach.Ahead) == 0 {
					t.Errorf("%v after the fault, Reach = %+v, want cut off", limit, n.reach)
				}
				m.drops = func(int, int) bool { return false }
				m.run(time.Second + 2*m.renew)
				if n.reach.CutOff || n.reach.Degraded || len(n.reach.Ahead) > 0 {
					t.Errorf("after the repair, Reach = %+v, want no fault", n.reach)
				}
				m.wantNoneCutOff(t, n)
			})
		})
	}
}

// When a network fails for all nodes, none is better off, even if one needs an ARP retry after each
// long outage.
func TestFlappingNetworkCutsNobodyOff(t *testing.T) {
	forEachMesh(t, func(t *testing.T, r *rand.Rand, m *mesh) {
		for range 8 {
			outage := time.Duration(r.Int64N(int64(6 * time.Second)))
			m.drops = func(int, int) bool { return true }
			m.run(outage)
			if late := r.IntN(len(m.nodes)); outage > 4*time.Second {
				m.drops = func(from, to int) bool { return from == late || to == late }
				m.run(arpRetryInterval)
			}
			m.drops = func(int, int) bool { return false }
			m.run(TickInterval + m.renew + time.Duration(r.Int64N(int64(time.Second))))
		}
		m.wantNoneCutOff(t, nil)
	})
}

func TestOneBrokenPathCutsNobodyOff(t *testing.T) {
	forEachMesh(t, func(t *testing.T, _ *rand.Rand, m *mesh) {
		m.drops = func(from, to int) bool { return from+to == 1 }
		m.run(20 * time.Second)
		m.wantNoneCutOff(t, nil)
		if got := m.nodes[0].reach; !got.Degraded || !got.HasMajority {
			t.Errorf("Reach = %+v, want a degraded network with a majority", got)
		}
		allHaveTwoPaths := len(m.nodes[0].peers) == len(m.nodes)-1
		if got := m.nodes[0].reach.NeedsPolling; got == allHaveTwoPaths {
			t.Errorf("NeedsPolling = %t, want it only beside a voter with one network", got)
		}
	})
}

// A non-voter hears the voters only as often as they renew, while the one with a fault reports its
// majority on the intact network at every tick.
func TestNonvoterWithShorterLease(t *testing.T) {
	m := newMesh(rand.New(rand.NewPCG(1, 1)), 6, 5, 0, TickInterval)
	for _, voter := range m.nodes[:5] {
		voter.renew = 2500 * time.Millisecond
		voter.phase = 0
	}
	m.run(10 * time.Second)
	m.faulty = Second
	m.drops = func(from, to int) bool { return from == 0 || to == 0 }
	m.run(30 * time.Second)
	m.wantNoneCutOff(t, m.nodes[0])
}

func TestHealthyNetworksHaveNoNews(t *testing.T) {
	forEachMesh(t, func(t *testing.T, _ *rand.Rand, m *mesh) {
		before := m.nodes[0].news
		m.run(10 * time.Second)
		if got := m.nodes[0].news - before; got != 0 {
			t.Errorf("news in 10 s without a fault = %d, want 0", got)
		}
	})
}

func TestPairCannotBeOutvotedOnSecondNetwork(t *testing.T) {
	m := newMesh(rand.New(rand.NewPCG(1, 1)), 3, 3, 1, TickInterval)
	got := m.nodes[0].networks.networks
	if !got[First].last.CanBeOutvoted || got[Second].last.CanBeOutvoted {
		t.Errorf("Reach = %+v and %+v, want CanBeOutvoted only on the first network", got[First].last, got[Second].last)
	}
}

// A node that can only receive counts its peer for a moment, but is not better off than that peer.
func TestMuteNodeOfPairIsNeverAhead(t *testing.T) {
	for seed := range uint64(20) {
		m := newMesh(rand.New(rand.NewPCG(seed, 1)), 2, 2, 0, TickInterval)
		m.drops = func(from, _ int) bool { return from == 0 }
		for range 200 {
			m.run(step)
			if got := m.nodes[1].reach.Ahead; len(got) > 0 {
				t.Fatalf("seed %d: Ahead of the node that receives nothing = %v, want none", seed, got)
			}
		}
	}
}

// A node that is cut off again and again may be under a flood that follows the VIP.
func TestRelapseNeedsMoreEvidence(t *testing.T) {
	m := newMesh(rand.New(rand.NewPCG(1, 1)), 3, 3, 0, 60*time.Millisecond)
	n := m.nodes[0]
	for _, tt := range []struct {
		after time.Duration
		want  bool
	}{{0, true}, {5 * time.Second, false}, {relapseWindow, true}} {
		m.run(tt.after)
		m.drops = func(from, to int) bool { return from == 0 || to == 0 }
		m.run(slowConfirmTime)
		if n.reach.CutOff != tt.want {
			t.Errorf("in a fault %v after the last one, CutOff = %t, want %t", tt.after, n.reach.CutOff, tt.want)
		}
		m.drops = func(int, int) bool { return false }
	}
}

// A restarted node sends no renewals until a leader has given it the cluster's state. Its peers then seem
// not to receive from it, although both networks work.
func TestNodeWithoutRenewalsIsNotCutOff(t *testing.T) {
	forEachMesh(t, func(t *testing.T, _ *rand.Rand, m *mesh) {
		m.nodes[0].isMute = true
		m.run(10 * time.Second)
		m.nodes[0].isMute = false
		m.run(5 * time.Second)
		m.wantNoneCutOff(t, nil)
	})
}

// While one host of a pair is paused, neither has a majority on the second network, which the
// witness lacks. Both must regain it together, however seldom they renew.
func TestPausePutsNobodyAhead(t *testing.T) {
	for _, renew := range []time.Duration{TickInterval, 750 * time.Millisecond, 2500 * time.Millisecond} {
		for _, pause := range []time.Duration{time.Second, 4 * time.Second, 10 * time.Second} {
			for seed := range uint64(10) {
				m := newMesh(rand.New(rand.NewPCG(seed, 1)), 3, 3, 1, renew)
				m.nodes[0].isPaused = true
				m.run(pause)
				m.nodes[0].isPaused = false
				m.run(5 * time.Second)
				for _, n := range m.nodes[:2] {
					if n.wasBehind {
						t.Errorf("renew %v, seed %d: after node 0 paused for %v, node %d was behind, want never",
							renew, seed, pause, n.index)
					}
				}
			}
		}
	}
}
