package lan

import (
	"testing"
	"time"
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
