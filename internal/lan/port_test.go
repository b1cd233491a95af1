package lan

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/hello"
)

// A healthy node wakes up once per second, and then sends one hello on each interface.
func TestHealthyNodeIsIdle(t *testing.T) {
	const seconds, links = 100, 3
	l := newLossLab(t, 1, 3, links)
	n := l.nodes[0]
	n.steps = 0
	n.frames = 0
	l.run(seconds * time.Second)
	if n.steps != seconds || n.frames != seconds*links {
		t.Errorf("in %d s with %d interfaces: %d wakeups and %d frames, want %d and %d",
			seconds, links, n.steps, n.frames, seconds, seconds*links)
	}
}

// Without a socket, neither test may run until the next hello has opened a new one.
func TestSocketErrorStopsTests(t *testing.T) {
	l := newLossLab(t, 1, 3, 1)
	n := l.nodes[0]
	n.setHasPeers(true)
	n.step()
	p := n.node.Port("eth0")
	nextHello := n.node.DueAt()
	p.SuspectLoss(2)
	p.Suspect(l.now, PathFailure{}, nil)
	n.step()
	p.CloseSocket()
	if got := n.node.DueAt(); got != nextHello || !p.NeedsSocket(got) {
		t.Errorf("after CloseSocket: DueAt() = %v and NeedsSocket() = %t, want the next hello at %v and true",
			got, p.NeedsSocket(got), nextHello)
	}
}

// isolate drops all frames to and from the node for a while.
func (n *labNode) isolate(d time.Duration) {
	n.lossOut = 1
	n.lossIn = 1
	n.lab.run(d)
	n.lossOut = 0
	n.lossIn = 0
}

func TestReachableAgain(t *testing.T) {
	for _, tt := range []struct {
		name  string
		fault func(n, peer *labNode)
		want  int
	}{
		{"healthy", func(*labNode, *labNode) {}, 0},
		{"one lost hello", func(_, peer *labNode) {
			peer.lossOut = 1
			peer.lab.run(time.Second)
			peer.lossOut = 0
		}, 0},
		{"a peer returns", func(_, peer *labNode) { peer.isolate(10 * time.Second) }, 1},
		{"only a neighbour returns", func(n, _ *labNode) {
			n.setHasPeers(true)
			n.lossIn = 1
			n.lab.run(10 * time.Second)
			n.hasNeighbour = true
		}, 1},
	} {
		for seed := range 20 {
			l := newLossLab(t, seed, 3, 1)
			n := l.nodes[0]
			n.returns = nil
			tt.fault(n, l.nodes[1])
			repairedAt := l.now
			l.run(time.Minute)
			isLate := func(at election.Instant) bool { return at < repairedAt || at.Sub(repairedAt) > 3*time.Second }
			if len(n.returns) != tt.want || slices.ContainsFunc(n.returns, isLate) {
				t.Errorf("%s, seed %d: LANReachableAgain events at %v, want %d within 3s after the repair at %v",
					tt.name, seed, n.returns, tt.want, repairedAt)
			}
		}
	}
}

// The pairings with 63 peers must be merged into a few events, of which one follows the last pairing.
func TestReachableAgainInLargeCluster(t *testing.T) {
	for seed := range 3 {
		l := newLossLab(t, seed, 64, 1)
		n := l.nodes[0]
		n.restart()
		n.returns = nil
		var pairedAt election.Instant
		for range 1000 {
			l.run(10 * time.Millisecond)
			isUnpaired := func(peer hello.ShortID) bool { return !n.node.Port("eth0").IsPaired(peer, l.now) }
			if slices.ContainsFunc(l.config.Nodes[1:], isUnpaired) {
				pairedAt = l.now
			}
		}
		if count := len(n.returns); count == 0 || count > 3 || n.returns[count-1] < pairedAt {
			t.Errorf("seed %d: LANReachableAgain events after a restart at %v, want 1 to 3, the last not before %v",
				seed, n.returns, pairedAt)
		}
	}
}

func TestHoldDownAfterSilence(t *testing.T) {
	const silence = 40 * time.Second
	peerIsDown := func(_, peer *labNode) {
		peer.wakeAt = peer.lab.now.Add(silence)
		peer.lab.run(silence)
	}
	peerRestarts := func(n, peer *labNode) {
		peerIsDown(n, peer)
		peer.restart()
	}
	isolated := func(n, _ *labNode) { n.isolate(silence) }
	for _, tt := range []struct {
		name     string
		hasPeers bool // during the silence
		fault    func(n, peer *labNode)
		want     hello.State
	}{
		{"the peer was paused", false, peerIsDown, hello.Reachable},
		{"the peer restarted", false, peerRestarts, hello.Reachable},
		{"probes got no reply while the peer was paused", true, peerIsDown, hello.Reachable},
		{"probes got no reply until the peer had restarted", true, peerRestarts, hello.Reachable},
		{"cut off from the LAN while the peer restarted", true, func(n, peer *labNode) {
			n.isolate(silence / 2)
			peer.restart()
			n.isolate(silence / 2)
		}, hello.HoldDown},
		{"cut off from the LAN", true, isolated, hello.HoldDown},
		{"cut off from the LAN and the cluster", false, isolated, hello.HoldDown},
	} {
		for seed := range 10 {
			l := newLossLab(t, seed, 2, 1)
			n := l.nodes[0]
			n.setHasPeers(tt.hasPeers)
			tt.fault(n, l.nodes[1])
			n.setHasPeers(true) // the cluster network shows the peer before its hellos do
			n.step()
			l.run(5 * time.Second)
			if got := n.states[len(n.states)-1]; got != tt.want {
				t.Errorf("%s, seed %d: LAN states = %v, want the last to be %v", tt.name, seed, n.states, tt.want)
			}
		}
	}
}
