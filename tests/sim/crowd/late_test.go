package crowd

import (
	"testing"
	"time"
)

// stutter stalls a node's process for late at regular intervals, as a container's CPU limit does.
func stutter(w *World, n *Node, every, late time.Duration) {
	w.after(every, func() {
		at := w.now + late
		n.busyUntil = at
		n.wakeAt = at
		w.after(late, func() {
			if n.wakeAt == at && n.alive {
				n.runLoopOnce(true)
			}
		})
		stutter(w, n, every, late)
	})
}

// TestNewGroupsWithSlowLeader uses a leader that keeps stalling for 50 ms at a time. This does not
// harm groups that are already served, so new groups must not wait for the stalls to end.
func TestNewGroupsWithSlowLeader(t *testing.T) {
	const groups = 60
	w := formed(t, Env{Nodes: 3, Document: Document(1)})
	stutter(w, w.Leader(), 150*time.Millisecond, 50*time.Millisecond)
	w.Run(10 * time.Second)
	w.ResetStats()
	w.apply(Document(groups))
	if took, all := w.RunUntil(3*time.Minute, func() bool { return w.Served() == groups }); !all {
		t.Errorf("groups served after %v with a stalling leader = %d, want all %d", took, w.Served(), groups)
	}
	if gap := w.Gap(Address(0).Addr()); gap > 0 {
		t.Errorf("the existing group was down for %v while groups were added, want no outage", gap)
	}
}
