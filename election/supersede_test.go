package election

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// A clusterFixture holds the Hellos of the nodes of several clusters with the same name.
type clusterFixture []Hello

// addNode adds a node with the given instance ID and address to a cluster. members lists the
// cluster's members as pairs of instance ID and address.
func (f clusterFixture) addNode(cluster, id, at byte, leads bool, members ...byte) clusterFixture {
	h := Hello{Cluster: "prod", Node: conflictNode(id, at), HasState: true, ClusterID: fsm.ClusterID{cluster}}
	for i := 0; i < len(members); i += 2 {
		h.Members = append(h.Members, conflictNode(members[i], members[i+1]))
	}
	if leads {
		h.Leader = h.Node.Address
	}
	return append(f, h)
}

func conflictNode(id, at byte) fsm.Node {
	n := formNode(at)
	n.ID = fsm.InstanceID{id}
	n.Name = fmt.Sprintf("i%d", id)
	return n
}

// with applies change to the node that was added last.
func (f clusterFixture) with(change func(*Hello)) clusterFixture {
	change(&f[len(f)-1])
	return f
}

// allServeExcept makes every node report that its cluster can serve, except for the nodes of the
// given cluster.
func (f clusterFixture) allServeExcept(cannot byte) clusterFixture {
	for i := range f {
		f[i].Stance = &ClusterConflictState{Serves: f[i].ClusterID != fsm.ClusterID{cannot}}
	}
	return f
}

// Of two clusters that can serve, exactly one is superseded, and it is the expected one, regardless
// of which node decides.
func TestConflictSupersedesExactlyOneCluster(t *testing.T) {
	removed := func(id, at byte) func(*Hello) {
		return func(h *Hello) { h.Removed = append(h.Removed, conflictNode(id, at)) }
	}
	for name, tt := range map[string]struct {
		nodes      clusterFixture
		superseded byte // the cluster that must step down; zero if none
	}{
		"the first host lost its disk and formed a new cluster": {clusterFixture{}.
			addNode(9, 2, 2, true, 1, 1, 2, 2, 3, 3).
			addNode(9, 3, 3, false, 1, 1, 2, 2, 3, 3).
			addNode(1, 11, 1, true, 11, 1), 1},
		"the new cluster has grown larger than the old one": {clusterFixture{}.
			addNode(9, 2, 2, true, 1, 1, 2, 2, 3, 3).
			addNode(9, 3, 3, false, 1, 1, 2, 2, 3, 3).
			addNode(1, 11, 1, true, 11, 1, 14, 4, 15, 5, 16, 6).
			addNode(1, 14, 4, false, 11, 1, 14, 4, 15, 5, 16, 6), 1},
		"the host was removed from the old cluster, which has one node": {clusterFixture{}.
			addNode(9, 2, 2, true, 2, 2).with(removed(1, 1)).
			addNode(1, 11, 1, true, 11, 1), 1},
		"the old cluster has no quorum": {clusterFixture{}.
			addNode(9, 2, 2, false, 1, 1, 2, 2, 3, 3).
			addNode(1, 11, 1, true, 11, 1), 0},
		"the old cluster only remembers a leader": {clusterFixture{}.
			addNode(9, 2, 2, false, 1, 1, 2, 2, 3, 3).with(func(h *Hello) { h.Leader = formNode(3).Address }).
			addNode(1, 11, 1, true, 11, 1), 0},
		"an old disk returns after the cluster was formed again": {clusterFixture{}.
			addNode(1, 3, 3, false, 1, 1, 2, 2, 3, 3).
			addNode(9, 11, 1, true, 11, 1, 12, 2, 13, 3).
			addNode(9, 12, 2, false, 11, 1, 12, 2, 13, 3), 0},
		"an old single-node cluster returns at a member's address": {clusterFixture{}.
			addNode(1, 1, 1, true, 1, 1).
			addNode(9, 12, 2, true, 11, 1, 12, 2, 13, 3).
			addNode(9, 13, 3, false, 11, 1, 12, 2, 13, 3), 1},
		"an old single-node cluster returns at another address": {clusterFixture{}.
			addNode(1, 1, 7, true, 1, 7).
			addNode(9, 11, 1, true, 11, 1, 12, 2, 13, 3).
			addNode(9, 12, 2, false, 11, 1, 12, 2, 13, 3), 1},
		"an old single-node cluster has not recorded its new address yet": {clusterFixture{}.
			addNode(1, 1, 7, true, 1, 1).with(func(h *Hello) { h.Leader = h.Node.Address }).
			addNode(9, 11, 1, true, 11, 1, 12, 2, 13, 3).
			addNode(9, 12, 2, false, 11, 1, 12, 2, 13, 3), 1},
		"two lost nodes return after a recovery": {clusterFixture{}.
			addNode(1, 2, 2, true, 1, 1, 2, 2, 3, 3).
			addNode(1, 3, 3, false, 1, 1, 2, 2, 3, 3).
			addNode(9, 1, 1, true, 1, 1).with(removed(2, 2)).with(removed(3, 3)), 1},
		"the cluster was recovered on a witness": {clusterFixture{}.
			addNode(1, 2, 2, true, 1, 1, 2, 2, 3, 3).
			addNode(1, 3, 3, false, 1, 1, 2, 2, 3, 3).
			addNode(9, 1, 1, true, 1, 1).with(removed(2, 2)).with(removed(3, 3)).allServeExcept(9), 9},
		"the recovered witness is too old to report whether it can serve": {clusterFixture{}.
			addNode(1, 2, 2, true, 1, 1, 2, 2, 3, 3).
			addNode(1, 3, 3, false, 1, 1, 2, 2, 3, 3).
			addNode(9, 1, 1, true, 1, 1).allServeExcept(9).with(func(h *Hello) { h.Stance = nil }), 1},
		"the recovered node does not reply": {clusterFixture{}.
			addNode(1, 2, 2, true, 1, 1, 2, 2, 3, 3).
			addNode(9, 4, 4, true, 1, 1, 4, 4).with(removed(2, 2)).with(removed(3, 3)), 1},
		"no evidence of which cluster is newer": {clusterFixture{}.
			addNode(9, 1, 1, true, 1, 1).
			addNode(10, 2, 2, true, 2, 2), 10},
		"one cluster is already superseded": {clusterFixture{}.
			addNode(1, 1, 1, false, 1, 1).with(func(h *Hello) { h.StandsBack = true }).
			addNode(10, 2, 2, true, 2, 2), 0},
		"one cluster": {clusterFixture{}.
			addNode(9, 1, 1, true, 1, 1, 2, 2).
			addNode(9, 2, 2, false, 1, 1, 2, 2), 0},
		"different cluster names": {clusterFixture{}.
			addNode(9, 1, 1, true, 1, 1).
			addNode(10, 2, 2, true, 2, 2).with(func(h *Hello) { h.Cluster = "test" }), 0},
	} {
		t.Run(name, func(t *testing.T) {
			for i, self := range tt.nodes {
				replies := append(append([]Hello{}, tt.nodes[:i]...), tt.nodes[i+1:]...)
				if self.StandsBack {
					continue
				}
				_, winner := ResolveClusterConflict(self, replies)
				if want := (self.ClusterID == fsm.ClusterID{tt.superseded}); (winner != nil) != want {
					t.Errorf("ResolveClusterConflict() on %s of cluster %s returns the winner %v, want a winner: %v",
						self.Node.Name, self.ClusterID.Short(), winner, want)
				}
			}
		})
	}
}

// Two clusters are superseded by a third, which is briefly unreachable. Neither may resume just
// because the other is superseded.
func TestSupersededByThirdCluster(t *testing.T) {
	w := clusterFixture{}.addNode(1, 1, 1, true, 1, 1).addNode(2, 2, 2, true, 2, 2).allServeExcept(0)
	for i := range w {
		w[i].StandsBack = true
		w[i].Stance.Turns = 1
		w[i].Peers = []netip.AddrPort{formNode(3).Address}
	}
	for i, self := range w {
		if turns, _ := ResolveClusterConflict(self, w[1-i:][:1]); turns != 1 {
			t.Errorf("ResolveClusterConflict() on %s returns %d turns, want 1 (still superseded)",
				self.Node.Name, turns)
		}
	}
}

// A clusterConflict simulates two clusters of three nodes that resolve their conflict while replies
// are lost or delayed, and while the inputs of the decision change.
type clusterConflict struct {
	*rand.Rand
	nodes clusterFixture // the first three are in one cluster, the others in the second
	lead  [2]int
}

// hellos returns the Hello of a node and the replies that it receives. Each reply is lost with the
// given probability.
func (sim *clusterConflict) hellos(at int, lost float64) (self Hello, replies []Hello) {
	for i, h := range sim.nodes {
		stance := *h.Stance
		h.Stance = &stance
		h.StandsBack = stance.Turns%2 == 1
		for _, o := range sim.nodes[3-i/3*3:][:3] {
			h.Peers = append(h.Peers, o.Node.Address)
		}
		h.Leader = sim.nodes[i/3*3+sim.lead[i/3]].Node.Address
		if i == at {
			self = h
		} else if sim.Float64() >= lost {
			replies = append(replies, h)
		}
	}
	return self, replies
}

// resolve decides the conflict on one node, and stores the result as the daemon does.
func (sim *clusterConflict) resolve(at int, self Hello, replies []Hello) {
	if turns, to := ResolveClusterConflict(self, replies); turns%2 == 0 || to != nil {
		sim.nodes[at].Stance.Turns = turns
	}
}

// perturb changes one input of the decision: whether a cluster can serve, which node leads it, or
// the count that a node remembers.
func (sim *clusterConflict) perturb() {
	c := sim.IntN(2)
	switch n := sim.nodes[sim.IntN(6)]; sim.IntN(3) {
	case 0:
		can := sim.IntN(2) == 0
		for _, n := range sim.nodes[3*c : 3*c+3] {
			n.Stance.Serves = can
		}
	case 1:
		sim.lead[c] = sim.IntN(3)
	default:
		n.Stance.Turns %= 2 // the node restarts
	}
}

// state returns one digit per node: 1 if it is superseded, and 0 otherwise.
func (sim *clusterConflict) state() (out string) {
	for _, n := range sim.nodes {
		out += fmt.Sprint(n.Stance.Turns % 2)
	}
	return out
}

// Whatever happens while two clusters evaluate each other, exactly one stays active once they are
// connected and stable. No later change reverses that result.
func TestExactlyOneClusterSurvives(t *testing.T) {
	for seed := range uint64(300) {
		sim := &clusterConflict{Rand: rand.New(rand.NewPCG(seed, 0))}
		for i := range byte(6) {
			of := []byte{1, 1, 2, 2, 3, 3}
			if i > 2 {
				of = []byte{4, 4, 5, 5, 6, 6}
			}
			sim.nodes = sim.nodes.addNode(i/3+1, i+1, i+1, false, of...)
		}
		if sim.IntN(2) == 0 { // the second cluster was recovered from the first
			sim.nodes[3+sim.IntN(3)].Removed = []fsm.Node{conflictNode(1, 1)}
		}
		sim.nodes.allServeExcept(byte(sim.IntN(4)))
		var history []string
		for range 20 {
			at := sim.IntN(6)
			self, replies := sim.hellos(at, 0.3)
			for range sim.IntN(3) {
				if other := sim.IntN(6); other != at { // another node decides in the meantime
					s, h := sim.hellos(other, 0.3)
					sim.resolve(other, s, h)
				}
				sim.perturb()
			}
			sim.resolve(at, self, replies)
			history = append(history, sim.state())
		}
		for i := range 40 {
			if i == 20 && sim.state() != "000111" && sim.state() != "111000" {
				t.Fatalf("seed %d: superseded flags of the six nodes = %s, want 000111 or 111000; history: %q",
					seed, sim.state(), history)
			}
			before := sim.state()
			if i >= 20 {
				sim.perturb()
			}
			for _, at := range sim.Perm(6) {
				self, replies := sim.hellos(at, 0)
				sim.resolve(at, self, replies)
			}
			if i >= 20 && sim.state() != before {
				t.Fatalf("seed %d: superseded flags changed from %s to %s after the conflict was resolved, want no change",
					seed, before, sim.state())
			}
		}
	}
}
