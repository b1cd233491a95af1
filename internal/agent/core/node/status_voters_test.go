package node_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// TestStatusDuringVoterChange checks that the status of n1 relies on a change of the voters only once
// the change is committed and n2 has it.
func TestStatusDuringVoterChange(t *testing.T) {
	const (
		promoting = "the vote of n3 does not count yet"
		revoking  = "n4 has not given up its vote yet"
	)
	// Each voter set is given as its size, and consists of the first nodes. n4 is dead and removed.
	for _, tc := range []struct {
		name                 string
		previous, last, onN2 int
		committed            bool
		tolerance            int
		wait                 string
	}{
		{"promotion is not committed", 2, 3, 3, false, 0, promoting},
		{"promotion has not reached n2", 2, 3, 2, true, 0, promoting},
		{"promotion is complete", 2, 3, 3, true, 1, ""},
		{"removed node votes", 3, 4, 4, true, 0, revoking},
		{"revocation is not committed", 4, 3, 3, false, 0, revoking},
		{"revocation has not reached n2", 4, 3, 4, true, 0, revoking},
		{"revocation is complete", 4, 3, 3, true, 1, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := coretest.NewCluster(t, 4, 0)
			c.Step(core.LeaderChanged{ID: c.Nodes[1].ID, Term: 2}) // so that n1 changes no voters
			c.Dead[c.Nodes[3].ID] = true
			c.RemoveNode(c.Nodes[3])
			set := func(size int, index uint64) election.VoterSet {
				s := election.VoterSet{Term: 2, Index: index}
				for _, n := range c.Nodes[:size] {
					s.Voters = append(s.Voters, n.ID)
				}
				return s
			}
			log := election.VoterLog{Previous: set(tc.previous, 20), Last: set(tc.last, 21), LastCommitted: tc.committed}
			c.Step(core.VotersChanged{Log: log})
			c.EditRenewal = func(sender fsm.Node, r *election.Renewal) {
				voters := c.Nodes[:tc.last]
				if sender.Name == "n2" {
					voters = c.Nodes[:tc.onN2]
				}
				r.Hears = nil
				for _, n := range voters {
					r.Hears = append(r.Hears, election.PeerContact{Node: n.ID})
				}
				if len(voters) == 4 {
					r.Hears[3].Ago = time.Minute
				}
				r.Others = election.NonvoterReport{Say: election.ReachableExceptListed}
			}
			c.Run(2 * time.Second)
			s := c.Core.Status(c.Now)
			if got := diagnose.FaultTolerance(s.AllVoters()); got != tc.tolerance {
				t.Errorf("FaultTolerance(%+v) = %d, want %d", s.AllVoters(), got, tc.tolerance)
			}
			if got := diagnose.WaitReason(s); got != tc.wait {
				t.Errorf("WaitReason() = %q, want %q", got, tc.wait)
			}
		})
	}
}
