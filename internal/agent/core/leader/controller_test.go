package leader_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// The condition that a peer reports must appear in the view in the same way as this node's own.
func TestPeerConditionIsReported(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.DocumentWithChecks())
	s.Advance(time.Second)
	for _, tt := range []struct {
		report         election.GroupState
		unfit, failing bool
	}{
		{election.GroupState{}, false, false},
		{election.GroupState{Unfit: election.UnfitCheckFailed, Adjust: -7}, false, true},
		{election.GroupState{Unfit: election.UnfitKernelRefused, Adjust: 9}, true, false},
	} {
		tt.report.Group = "web"
		tt.report.Phase = election.PhaseIdle
		s.ReceiveRenewal(election.Renewal{Groups: []election.GroupState{tt.report}})
		v := s.Core.Controller.Inputs().View().Nodes[s.Other.ID]
		if v.Unfit["web"] != tt.unfit || v.Failing["web"] != tt.failing || v.Adjust["web"] != int(tt.report.Adjust) {
			t.Errorf("after a peer reported %+v, its placement view = %+v, want Unfit = %t, Failing = %t and the same Adjust",
				tt.report, v, tt.unfit, tt.failing)
		}
	}
}

// When a group is unassigned, its owner must release it immediately, and no node may request or
// open it. It can be assigned again later.
func TestUnassignedGroupIsReleased(t *testing.T) {
	s := coretest.NewOwner(t)
	got := coretest.Effects[SetFence](s.EffectsDuring(func() {
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{Group: "web", Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonNoHealthyNode},
		})
	}))
	if len(got) != 1 || got[0].Until != 0 {
		t.Fatalf("after the group was unassigned, fence writes = %v, want one that closes the fence", got)
	}
	s.Advance(time.Second)
	if v := s.VIP(); v.State != "unowned" || v.Owner != "" || v.Reason != "all-fail" || v.Held {
		t.Fatalf("status of the unassigned group = %+v, want state unowned, no owner, reason all-fail and not Held", v)
	}
	if got := coretest.Effects[Advertise](s.Emitted); len(got) == 0 || got[len(got)-1].VRRP.Priority != 0 {
		t.Fatalf("adverts after the group was unassigned = %+v, want the last to have priority 0", got)
	}
	if got := s.NextGroupState(); got.Group != "" {
		t.Fatalf("the renewal reports %+v for the unassigned group, want no entry", got)
	}
	s.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  s.Self.ID,
			Seen:   s.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonCheckRecovered,
		},
	})
	s.Advance(time.Second)
	if v := s.VIP(); v.State != "active" {
		t.Fatalf("status after the group was assigned again = %+v, want state active", v)
	}
}

// A move to a node that must not own the group is rejected with the reason.
func TestRefusedMoves(t *testing.T) {
	for want, do := range map[string]func(c *coretest.Cluster){
		"n2 is drained":               func(c *coretest.Cluster) { c.Drain(1) },
		"unreachable from a majority": func(c *coretest.Cluster) { c.Dead[c.Nodes[1].ID] = true },
		"node \"n2\" was removed":     func(c *coretest.Cluster) { c.RemoveNode(c.Nodes[1]) },
		"is a witness": func(c *coretest.Cluster) {
			c.Nodes[1].Role = fsm.Witness
			c.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: c.Nodes[1]}})
		},
		"is on n2 already":             func(c *coretest.Cluster) { c.Assign(1) },
		"has priority 0 for the group": func(c *coretest.Cluster) { c.SetPriorities(map[string]uint8{"n2": 0}) },
		"web: check-failed":            func(c *coretest.Cluster) { c.ReportIneligible(1, election.UnfitCheckFailed) },
		"web: kernel-refused": func(c *coretest.Cluster) {
			c.ReportIneligible(1, election.UnfitKernelRefused)
		},
	} {
		c := coretest.NewCluster(t, 3, 0)
		c.Run(time.Second)
		do(c)
		if want != "web: check-failed" && want != "web: kernel-refused" {
			c.Run(2 * coretest.Lease)
		}
		if _, err := c.Core.Controller.Move("web", "n2"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Move(web, n2) = %v, want an error containing %q", err, want)
		}
	}
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	if _, err := c.Core.Controller.Move("api", "n2"); err == nil {
		t.Error("Move of the unknown group api succeeded, want an error")
	}
	cmd, err := c.Core.Controller.Move("web", "n2")
	if err != nil || cmd.Assign == nil || cmd.Assign.Owner != c.Nodes[1].ID {
		t.Errorf("Move(web, n2) to an eligible node = %+v, %v; want an Assign to n2", cmd, err)
	}
}

// Placement must avoid a node that failed to open its group, for longer after each failure. The
// failures are not reset when another node opens the group, but only after the node itself has held
// it for ten leases.
func TestFailuresAreRemembered(t *testing.T) {
	for name, reason := range map[string]fsm.Reason{
		"takeover times out":        fsm.ReasonTakeoverTimeout,
		"ineligible before opening": fsm.ReasonUnfit,
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.NewCluster(t, 3, 0)
			doc := c.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[0].Placement = fsm.PlacementPriority
			doc.Groups[0].Preempt = fsm.Preempt{Yes: true}
			doc.Groups[0].Priority = map[string]uint8{"n1": 150, "n2": 200, "n3": 100}
			c.ReplaceConfig(doc)
			c.Run(time.Second)
			// assignAndFail waits until the group is assigned to n2 again, makes n2 fail, and
			// returns how long the wait took.
			assignAndFail := func() (after time.Duration) {
				t.Helper()
				from := c.Now
				for len(c.RunAndCommit(20*time.Millisecond)) == 0 {
					if c.Now.Sub(from) > time.Minute {
						t.Fatal("the leader made no assignment within a minute, " +
							"want the group to return to the preferred node n2")
					}
				}
				if c.State.Assignments["web"].Owner != c.Nodes[1].ID {
					t.Fatalf("the next assignment = %+v, want the preferred node n2 as the owner",
						c.State.Assignments["web"])
				}
				after = c.Now.Sub(from)
				if reason == fsm.ReasonUnfit {
					c.ReportIneligible(1, election.UnfitKernelRefused)
				}
				for len(c.RunAndCommit(20*time.Millisecond)) == 0 && c.Now.Sub(from) < time.Minute {
				}
				if a := c.State.Assignments["web"]; a.Owner != c.Self.ID || a.Reason != reason {
					t.Fatalf("the assignment after n2 failed = %+v, want owner n1 with reason %v", a, reason)
				}
				return after
			}
			assignAndFail()
			first := assignAndFail()
			second := assignAndFail()
			if first < time.Second || second < first+time.Second {
				t.Fatalf("n2 got the group back %v after its first failure and %v after its second, "+
					"want at least 1s and then at least 1s more", first, second)
			}
			c.Run(coretest.Lease)
			failures := func() int { return c.Core.Controller.Inputs().View().Nodes[c.Nodes[1].ID].Failed["web"] }
			if failures() != 3 {
				t.Fatalf("while another node serves the group, the failure count of n2 = %d, want 3", failures())
			}
			// holdAndFail waits until the group is assigned to n2 again, lets n2 serve it for d,
			// and then makes n2 fail.
			holdAndFail := func(d time.Duration) {
				for c.State.Assignments["web"].Owner != c.Nodes[1].ID {
					c.RunAndCommit(20 * time.Millisecond)
				}
				c.OpenOn = c.Nodes[1].ID
				c.Run(d)
				c.OpenOn = fsm.InstanceID{}
				for c.State.Assignments["web"].Owner == c.Nodes[1].ID {
					c.RunAndCommit(20 * time.Millisecond)
				}
			}
			holdAndFail(9 * coretest.Lease)
			if failures() != 4 {
				t.Fatalf("after n2 served for nine leases and failed again, its failure count = %d, want 4", failures())
			}
			holdAndFail(11 * coretest.Lease)
			if failures() != 1 {
				t.Fatalf("after n2 served for eleven leases and failed again, its failure count = %d, want it reset to 1",
					failures())
			}
		})
	}
}
