package leader_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// Every node must know how long each node has been continuously eligible for the groups with a
// preempt delay.
func TestEligibleDuration(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	doc := coretest.Document()
	doc.Groups[0].Placement = fsm.PlacementPriority
	doc.Groups[0].Preempt = fsm.Preempt{Yes: true, Delay: time.Minute}
	s.Form(doc)
	renewFor := func(d time.Duration, r election.Renewal) {
		r.Health.VoterReady = true
		for end := s.Now.Add(d); s.Now.Before(end); {
			s.ReceiveRenewal(r)
			s.Advance(20 * time.Millisecond)
		}
	}
	eligibleFor := func() time.Duration { return s.Core.Controller.Inputs().View().Nodes[s.Other.ID].FitFor["web"] }
	renewFor(time.Second, election.Renewal{})
	if d := eligibleFor(); d < 500*time.Millisecond || d > 1100*time.Millisecond {
		t.Fatalf("after 1s of healthy renewals the peer counts as eligible for %v, want 0.5s to 1.1s", d)
	}
	renewFor(time.Second, election.Renewal{})
	before := eligibleFor()
	s.ReceiveRenewal(election.Renewal{
		Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Unfit: election.UnfitCheckFailed}},
	})
	s.ReceiveRenewal(election.Renewal{}) // between two ticks
	if d := eligibleFor(); before < time.Second || d > 10*time.Millisecond {
		t.Fatalf("the peer counts as eligible for %v before a brief failure and %v after it, "+
			"want at least 1s and at most 10ms", before, d)
	}
	renewFor(2*time.Second, election.Renewal{})
	s.Apply(fsm.Command{Drain: &fsm.Drain{Node: s.Other.ID, Drained: true}})
	renewFor(time.Second, election.Renewal{})
	s.Apply(fsm.Command{Drain: &fsm.Drain{Node: s.Other.ID}})
	renewFor(time.Second, election.Renewal{})
	if d := eligibleFor(); d < 900*time.Millisecond || d > 1200*time.Millisecond {
		t.Fatalf("1s after it was undrained the peer counts as eligible for %v, want 0.9s to 1.2s", d)
	}
	if got := s.Core.Controller.Inputs().View().Nodes[s.Self.ID].FitFor["web"]; got < 4*time.Second {
		t.Fatalf("this node, which never failed, counts as eligible for %v, want at least 4s", got)
	}
}
