package node_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// Status reports the state of the nodes and of the cluster configuration.
func TestStatusOfNodes(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Drain(1)
	s := c.Core.Status(c.Now)
	if s.Revision != c.State.Document.Revision || s.Members[0].Drained || !s.Members[1].Drained {
		t.Fatalf("status after n2 was drained = %+v, want revision %d, n1 not drained and n2 drained",
			s, c.State.Document.Revision)
	}
}

// After `quorate release`, the other nodes warn at once, like the released node itself.
func TestReleasedPeerIsIneligible(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(6 * time.Second)
	c.EditRenewal = func(n fsm.Node, r *election.Renewal) {
		if n.ID == c.Nodes[2].ID {
			r.Groups = []election.GroupState{
				{Group: "web", Phase: election.PhaseIdle, Unfit: election.UnfitReleasedByOperator},
			}
		}
	}
	c.Run(2 * coretest.RenewInterval)
	if got := c.Core.Status(c.Now).Members[2].Ineligible; len(got["released-by-hand"]) != 1 {
		t.Errorf("Ineligible of a peer right after its manual release = %v, want web under released-by-hand", got)
	}
}

// A group without an owner is shown as new for a few seconds, and then as not served.
func TestNewGroup(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.Advance(3*time.Second + coretest.Lease/2)
	if v := s.VIP(); !v.New {
		t.Errorf("status of a group that has had no owner for 3s and half a lease = %+v, want New", v)
	}
	s.Advance(coretest.Lease)
	if found := diagnose.Findings(s.Core.Status(s.Now)); s.VIP().New || diagnose.Verdict(found) != finding.Outage {
		t.Errorf("a group that has had no owner for over 3s and a lease has New = %t and the findings %v, "+
			"want false and an outage", s.VIP().New, found)
	}
}

// The status has the sync time of each node that it hears from, and the slowest one of the voters.
func TestStatusOfDisks(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.SetVoters(c.Nodes[:2]...)
	syncTimes := map[fsm.InstanceID]time.Duration{
		c.Nodes[1].ID: 50 * time.Millisecond,
		c.Nodes[2].ID: 120 * time.Millisecond,
	}
	c.EditRenewal = func(n fsm.Node, r *election.Renewal) { r.Raft.SyncTime = syncTimes[n.ID] }
	c.Step(core.SyncTimeChanged{SyncTime: 3 * time.Millisecond})
	c.Run(2 * coretest.RenewInterval)
	s := c.Core.Status(c.Now)
	for i, want := range []float64{3, 50, 120} {
		if m := s.Members[i]; m.SyncMS != want {
			t.Errorf("SyncMS of %s = %v, want %v", m.Name, m.SyncMS, want)
		}
	}
	if s.SlowestSyncMS != 50 {
		t.Errorf("SlowestSyncMS = %v, want the 50 of n2, because n3 has no vote", s.SlowestSyncMS)
	}

	c.Dead[c.Nodes[2].ID] = true
	c.Run(4 * coretest.Lease)
	if got := c.Core.Status(c.Now).Members[2].SyncMS; got != 0 {
		t.Errorf("SyncMS of an unreachable node = %v, want 0", got)
	}
}
