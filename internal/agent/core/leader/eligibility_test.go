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
	tell := func(d time.Duration, r election.Renewal) {
		for end := s.Now.Add(d); s.Now.Before(end); {
			s.ReceiveRenewal(r)
			s.Advance(20 * time.Millisecond)
		}
	}
	fitFor := func() time.Duration { return s.Core.Controller.View().Nodes[s.Other.ID].FitFor["web"] }
	tell(time.Second, election.Renewal{})
	if d := fitFor(); d < 500*time.Millisecond || d > 1100*time.Millisecond {
		t.Fatalf("fit for %v by who has listened for a second", d)
	}
	tell(time.Second, election.Renewal{})
	before := fitFor()
	s.ReceiveRenewal(election.Renewal{
		Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Unfit: election.UnfitCheck}},
	})
	s.ReceiveRenewal(election.Renewal{}) // between two ticks
	if d := fitFor(); before < time.Second || d > 10*time.Millisecond {
		t.Fatalf("fit for %v, and after a failure that was short for %v", before, d)
	}
	tell(2*time.Second, election.Renewal{})
	s.Apply(fsm.Command{Drain: &fsm.Drain{Node: s.Other.ID, Drained: true}})
	tell(time.Second, election.Renewal{})
	s.Apply(fsm.Command{Drain: &fsm.Drain{Node: s.Other.ID}})
	tell(time.Second, election.Renewal{})
	if d := fitFor(); d < 900*time.Millisecond || d > 1200*time.Millisecond {
		t.Fatalf("fit for %v, a second after it was drained", d)
	}
	if got := s.Core.Controller.View().Nodes[s.Self.ID].FitFor["web"]; got < 4*time.Second {
		t.Fatalf("this node has been fit for %v", got)
	}
}
