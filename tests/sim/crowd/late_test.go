package crowd

import (
	"testing"
	"time"
)

// stutter has a node's process wait for a processor for a moment, again and again, as in a
// container whose processor time is limited.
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
	defer w.fine(t)
	stutter(w, w.Leader(), 150*time.Millisecond, 50*time.Millisecond)
	w.Run(10 * time.Second)
	w.ResetStats()
	w.apply(Document(groups))
	if took, all := w.RunUntil(3*time.Minute, func() bool { return w.Served() == groups }); !all {
		t.Errorf("after %v %d of %d groups are served", took, w.Served(), groups)
	}
	if gap := w.Gap(Address(0).Addr()); gap > 0 {
		t.Errorf("nobody answered for %v for the group that was there", gap)
	}
}
