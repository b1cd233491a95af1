package lan

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/vipctl/hello"
)

// freeze runs the lab for d without the node. Frames for it are queued, or dropped if dropsFrames
// is set, as by a hypervisor.
func (n *labNode) freeze(d time.Duration, dropsFrames bool) {
	lossIn := n.lossIn
	if dropsFrames {
		n.lossIn = 1
	}
	n.wakeAt = max(n.wakeAt, n.lab.now.Add(d))
	n.lab.run(d)
	n.lossIn = lossIn
}

// newProbingLab returns a lab whose nodes all know that they have peers.
func newProbingLab(t *testing.T, seed, nodes int) *lossLab {
	l := newLossLab(t, seed, nodes, 1)
	for _, n := range l.nodes {
		n.setHasPeers(true)
		n.step()
	}
	l.run(hello.LostAfter + time.Duration(l.rng.Int64N(int64(hello.Interval))))
	return l
}

func (n *labNode) state() hello.State { return n.states[len(n.states)-1] }

func TestPauseIsNoLoss(t *testing.T) {
	for _, seconds := range []time.Duration{1, 2, 3, 4, 6, 40} {
		for seed := range 6 {
			pause, dropsFrames := seconds*time.Second, seed%2 == 1
			l := newProbingLab(t, seed, 2+seed%3)
			n, peer := l.nodes[0], l.nodes[1]
			for range 10 {
				n.freeze(pause, dropsFrames)
				l.run(5 * time.Second)
			}
			if slices.Contains(n.states, hello.Lost) || n.state() != hello.Reachable {
				t.Errorf("pauses of %v, seed %d: LAN states = %v, want no loss, and the last to be %v",
					pause, seed, n.states, hello.Reachable)
			}
			if slices.Contains(peer.states, hello.HoldDown) {
				t.Errorf("pauses of %v, seed %d: the peer's LAN states = %v, want no hold-down",
					pause, seed, peer.states)
			}
			if pause > time.Second && l.changes != nil { // a shorter pause hardly delays a hello
				t.Errorf("pauses of %v, seed %d: reports of packet loss = %v, want none", pause, seed, l.changes)
			}
		}
	}
}

// The peer resumes first. The hellos that the node then misses are no sign of a flapping port.
func TestOverlappingPauses(t *testing.T) {
	for seed := range 10 {
		l := newLossLab(t, seed, 2, 1)
		n, peer := l.nodes[0], l.nodes[1]
		peer.wakeAt = l.now.Add(8 * time.Second)
		l.run(6 * time.Second)
		n.freeze(10*time.Second, true)
		l.run(5 * time.Second)
		if n.state() != hello.Reachable {
			t.Errorf("seed %d: LAN states = %v, want the last to be %v", seed, n.states, hello.Reachable)
		}
	}
}

func TestFaultIsFoundDespitePauses(t *testing.T) {
	for _, tt := range []struct {
		pause, run time.Duration
		times      int
	}{
		{20 * time.Second, hello.LostAfter + hello.Interval, 1},
		{300 * time.Millisecond, 300 * time.Millisecond, 16},
		{2 * time.Second, 500 * time.Millisecond, 10},
		{6 * time.Second, time.Second, 5},
	} {
		for seed := range 10 {
			l := newProbingLab(t, seed, 3)
			n := l.nodes[0]
			n.lossIn, n.lossOut = 1, 1
			for range tt.times {
				n.freeze(tt.pause, false)
				l.run(tt.run)
			}
			if n.state() != hello.Lost {
				t.Errorf("isolated, %+v, seed %d: LAN states = %v, want the last to be %v",
					tt, seed, n.states, hello.Lost)
			}
			n.lossIn, n.lossOut = 0, 0
			l.run(5 * time.Second)
			if n.state() != hello.HoldDown {
				t.Errorf("repaired, %+v, seed %d: LAN states = %v, want the last to be %v",
					tt, seed, n.states, hello.HoldDown)
			}
		}
	}
}
