package election

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// A clusterFixture is nodes of several clusters of one name, and what each says when it is asked.
type clusterFixture []Hello

// lives adds a node: instance id, at an address, in a cluster with these members, which are
// instance and address in turn.
func (w clusterFixture) lives(cluster, id, at byte, leads bool, members ...byte) clusterFixture {
	h := Hello{Cluster: "prod", Node: conflictNode(id, at), HasState: true, ClusterID: fsm.ClusterID{cluster}}
	for i := 0; i < len(members); i += 2 {
		h.Members = append(h.Members, conflictNode(members[i], members[i+1]))
	}
	if leads {
		h.Leader = h.Node.Address
	}
	return append(w, h)
}

func conflictNode(id, at byte) fsm.Node {
	n := formNode(at)
	n.ID, n.Name = fsm.InstanceID{id}, fmt.Sprintf("i%d", id)
	return n
}

func (w clusterFixture) with(change func(*Hello)) clusterFixture { change(&w[len(w)-1]); return w }

// without has all nodes say which clusters can serve: all but one.
func (w clusterFixture) without(cannot byte) clusterFixture {
	for i := range w {
		w[i].Stance = &ConflictState{Serves: w[i].ClusterID != fsm.ClusterID{cannot}}
	}
	return w
}

// Of two clusters that can serve, exactly one is superseded, and it is the expected one, regardless
// of which node decides.
func TestConflictSupersedesExactlyOneCluster(t *testing.T) {
	removed := func(id, at byte) func(*Hello) {
		return func(h *Hello) { h.Removed = append(h.Removed, conflictNode(id, at)) }
	}
	for name, tt := range map[string]struct {
		town clusterFixture
		back byte // the cluster that stands back; zero: none
	}{
		"the first host lost its disk and began anew": {clusterFixture{}.lives(9, 2, 2, true, 1, 1, 2, 2, 3, 3).lives(9,
			3, 3, false, 1, 1, 2, 2, 3, 3).lives(1, 11, 1, true, 11, 1), 1},
		"and others joined it, more than are left of the old one": {clusterFixture{}.lives(9, 2, 2, true, 1, 1, 2, 2, 3,
			3).lives(9, 3, 3, false, 1, 1, 2, 2, 3, 3).
			lives(1, 11, 1, true, 11, 1, 14, 4, 15, 5, 16, 6).lives(1, 14, 4, false, 11, 1, 14, 4, 15, 5, 16, 6), 1},
		"it was removed from the old one, which has one node": {clusterFixture{}.lives(9, 2, 2, true, 2,
			2).with(removed(1, 1)).lives(1, 11, 1, true, 11, 1), 1},
		"the old one has no majority": {clusterFixture{}.lives(9, 2, 2, false, 1, 1, 2, 2, 3,
			3).lives(1, 11, 1, true, 11, 1), 0},
		"the old one remembers a leader": {clusterFixture{}.lives(9, 2, 2, false, 1, 1, 2, 2, 3,
			3).with(func(h *Hello) { h.Leader = formNode(3).Address }).
			lives(1, 11, 1, true, 11, 1), 0},
		"one old disk comes back to a cluster that was formed anew": {clusterFixture{}.lives(1, 3, 3, false, 1, 1, 2, 2,
			3, 3).
			lives(9, 11, 1, true, 11, 1, 12, 2, 13, 3).lives(9, 12, 2, false, 11, 1, 12, 2, 13, 3), 0},
		"one that was a cluster by itself, in its place": {clusterFixture{}.lives(1, 1, 1, true, 1, 1).
			lives(9, 12, 2, true, 11, 1, 12, 2, 13, 3).lives(9, 13, 3, false, 11, 1, 12, 2, 13, 3), 1},
		"and at another address": {clusterFixture{}.lives(1, 1, 7, true, 1, 7).
			lives(9, 11, 1, true, 11, 1, 12, 2, 13, 3).lives(9, 12, 2, false, 11, 1, 12, 2, 13, 3), 1},
		"there, before its cluster has noticed that": {clusterFixture{}.lives(1, 1, 7, true, 1,
			1).with(func(h *Hello) { h.Leader = h.Node.Address }).
			lives(9, 11, 1, true, 11, 1, 12, 2, 13, 3).lives(9, 12, 2, false, 11, 1, 12, 2, 13, 3), 1},
		"two lost nodes come back after a recover": {clusterFixture{}.lives(1, 2, 2, true, 1, 1, 2, 2, 3, 3).lives(1, 3,
			3, false, 1, 1, 2, 2, 3, 3).
			lives(9, 1, 1, true, 1, 1).with(removed(2, 2)).with(removed(3, 3)), 1},
		"it was recovered on a witness": {clusterFixture{}.lives(1, 2, 2, true, 1, 1, 2, 2, 3, 3).lives(1, 3, 3, false,
			1, 1, 2, 2, 3, 3).
			lives(9, 1, 1, true, 1, 1).with(removed(2, 2)).with(removed(3, 3)).without(9), 9},
		"and one node is too old to ask for that": {clusterFixture{}.lives(1, 2, 2, true, 1, 1, 2, 2, 3, 3).lives(1, 3,
			3, false, 1, 1, 2, 2, 3, 3).
			lives(9, 1, 1, true, 1, 1).without(9).with(func(h *Hello) { h.Stance = nil }), 1},
		"who was taken from the other one does not answer": {clusterFixture{}.lives(1, 2, 2, true, 1, 1, 2, 2, 3, 3).
			lives(9, 4, 4, true, 1, 1, 4, 4).with(removed(2, 2)).with(removed(3, 3)), 1},
		"nothing tells which came later": {clusterFixture{}.lives(9, 1, 1, true, 1, 1).lives(10, 2, 2, true, 2, 2), 10},
		"one stands back already": {clusterFixture{}.lives(1, 1, 1, false, 1,
			1).with(func(h *Hello) { h.StandsBack = true }).lives(10, 2, 2, true, 2, 2), 0},
		"one cluster": {clusterFixture{}.lives(9, 1, 1, true, 1, 1, 2, 2).lives(9, 2, 2, false, 1, 1,
			2, 2), 0},
		"another name": {clusterFixture{}.lives(9, 1, 1, true, 1, 1).lives(10, 2, 2, true, 2,
			2).with(func(h *Hello) { h.Cluster = "test" }), 0},
	} {
		t.Run(name, func(t *testing.T) {
			for i, self := range tt.town {
				heard := append(append([]Hello{}, tt.town[:i]...), tt.town[i+1:]...)
				if self.StandsBack {
					continue
				}
				if _, to := ResolveClusterConflict(self,
					heard); (to != nil) != (self.ClusterID == fsm.ClusterID{tt.back}) {
					t.Errorf("%s of cluster %s stands back for %v", self.Node.Name, self.ClusterID.Short(), to)
				}
			}
		})
	}
}

// Two clusters are superseded by a third, which is briefly unreachable. Neither may resume just
// because the other is superseded.
func TestSupersededByThirdCluster(t *testing.T) {
	w := clusterFixture{}.lives(1, 1, 1, true, 1, 1).lives(2, 2, 2, true, 2, 2).without(0)
	for i := range w {
		w[i].StandsBack, w[i].Stance.Turns, w[i].Peers = true, 1, []netip.AddrPort{formNode(3).Address}
	}
	for i, self := range w {
		if turns, _ := ResolveClusterConflict(self, w[1-i:][:1]); turns != 1 {
			t.Errorf("%s goes on", self.Node.Name)
		}
	}
}

// A clusterConflict is two clusters of three nodes that judge each other, while answers are lost
// and late, and what they judge by changes.
type clusterConflict struct {
	*rand.Rand
	nodes clusterFixture // the first three are in one cluster, the others in the second
	lead  [2]int
}

// answers returns what a node hears, without what is lost.
func (f *clusterConflict) answers(at int, lost float64) (self Hello, heard []Hello) {
	for i, h := range f.nodes {
		stance := *h.Stance
		h.Stance = &stance
		h.StandsBack = stance.Turns%2 == 1
		for _, o := range f.nodes[3-i/3*3:][:3] {
			h.Peers = append(h.Peers, o.Node.Address)
		}
		h.Leader = f.nodes[i/3*3+f.lead[i/3]].Node.Address
		if i == at {
			self = h
		} else if f.Float64() >= lost {
			heard = append(heard, h)
		}
	}
	return self, heard
}

// judged does what the member does with the result.
func (f *clusterConflict) judged(at int, self Hello, heard []Hello) {
	if turns, to := ResolveClusterConflict(self, heard); turns%2 == 0 || to != nil {
		f.nodes[at].Stance.Turns = turns
	}
}

// upset changes what the clusters judge by: who can serve, who leads, and what a node remembers.
func (f *clusterConflict) upset() {
	c := f.IntN(2)
	switch n := f.nodes[f.IntN(6)]; f.IntN(3) {
	case 0:
		can := f.IntN(2) == 0
		for _, n := range f.nodes[3*c : 3*c+3] {
			n.Stance.Serves = can
		}
	case 1:
		f.lead[c] = f.IntN(3)
	default:
		n.Stance.Turns %= 2 // it was started again
	}
}

// state says for each node whether it stands back.
func (f *clusterConflict) state() (out string) {
	for _, n := range f.nodes {
		out += fmt.Sprint(n.Stance.Turns % 2)
	}
	return out
}

// Whatever happens while two clusters evaluate each other, exactly one stays active once they are
// connected and stable. No later change reverses that result.
func TestExactlyOneClusterSurvives(t *testing.T) {
	for seed := range uint64(300) {
		f := &clusterConflict{Rand: rand.New(rand.NewPCG(seed, 0))}
		for i := range byte(6) {
			of := []byte{1, 1, 2, 2, 3, 3}
			if i > 2 {
				of = []byte{4, 4, 5, 5, 6, 6}
			}
			f.nodes = f.nodes.lives(i/3+1, i+1, i+1, false, of...)
		}
		if f.IntN(2) == 0 { // the second one was recovered from the first one
			f.nodes[3+f.IntN(3)].Removed = []fsm.Node{conflictNode(1, 1)}
		}
		f.nodes.without(byte(f.IntN(4)))
		var story []string
		for range 20 {
			at := f.IntN(6)
			self, heard := f.answers(at, 0.3)
			for range f.IntN(3) {
				if other := f.IntN(6); other != at { // which judges meanwhile
					s, h := f.answers(other, 0.3)
					f.judged(other, s, h)
				}
				f.upset()
			}
			f.judged(at, self, heard)
			story = append(story, f.state())
		}
		for i := range 40 {
			if i == 20 && f.state() != "000111" && f.state() != "111000" {
				t.Fatalf("seed %d: %q, and at last %s", seed, story, f.state())
			}
			before := f.state()
			if i >= 20 {
				f.upset()
			}
			for _, at := range f.Perm(6) {
				self, heard := f.answers(at, 0)
				f.judged(at, self, heard)
			}
			if i >= 20 && f.state() != before {
				t.Fatalf("seed %d: %s became %s", seed, before, f.state())
			}
		}
	}
}
