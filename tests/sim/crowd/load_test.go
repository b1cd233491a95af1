package crowd

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// drain marks a node as drained.
func (w *World) drain(n *Node) {
	w.log.propose(fsm.Command{Drain: &fsm.Drain{Node: n.self.ID, Drained: true}}, func(error) {})
}

// restartAll kills all nodes, and starts them again after their leases have expired.
func (w *World) restartAll() {
	for _, n := range w.Nodes {
		n.Kill()
	}
	w.Run(2 * lease)
	for _, n := range w.Nodes {
		n.Start()
	}
	w.log.elect(w.Nodes[0])
}

// After a cold start, all groups have an owner and get their leases at the same instant. The owner
// must still install them in batches, so that it can renew its leases in between.
func TestColdStartIsBatched(t *testing.T) {
	t.Parallel()
	const groups, maxBatch = 400, 256
	w := formed(t, Env{Nodes: 3, Document: Document(groups)})
	defer w.wantNoViolations(t)
	w.restartAll()
	w.LargestInstall = 0
	if took := w.awaitServed(t, "after the cold start"); took > time.Second {
		t.Errorf("serving %d groups after a cold start took %v, want at most 1s", groups, took)
	}
	if w.LargestInstall > maxBatch {
		t.Errorf("addresses installed at once = %d, want at most %d", w.LargestInstall, maxBatch)
	}
}

// On hosts that are too slow to bring up all groups at full speed, the new groups must wait. The
// groups that are served must keep their leases, whether or not their owner is the leader.
func TestSlowHostsKeepServedGroups(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	// From about 150 µs on, the renewals that list all groups overload the hosts by themselves.
	const cost = 120 * time.Microsecond
	for _, placement := range []fsm.Placement{fsm.PlacementLeader, fsm.PlacementPriority} {
		w := formed(t, Env{Nodes: 3, Document: Document(1)})
		follower := w.Nodes[(w.Leader().i+1)%len(w.Nodes)]
		doc := Document(1000)
		for i := 1; i < len(doc.Groups); i++ {
			doc.Groups[i].Placement = placement
			doc.Groups[i].Priority = map[string]uint8{follower.name(): 200}
		}
		w.CostPerEvent = cost
		w.apply(doc)
		w.Run(10 * time.Second)
		if gap := w.MaxGap(); gap > 0 || w.Served() < 500 {
			t.Errorf("placement %v, %v per event: after 10s, %d groups are served and the longest outage was %v; "+
				"want at least 500 and no outage", placement, cost, w.Served(), gap)
		}
		w.wantNoViolations(t)
	}
}
