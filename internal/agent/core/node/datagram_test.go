package node_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A multipart renewal counts only once all of its parts have arrived. Otherwise a group whose part
// is missing would look healthy.
func TestPartialRenewalIsIgnored(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.Advance(time.Second)
	part := func(at election.Instant, part uint8, group string) {
		s.Step(Datagram{Message: election.Renewal{
			Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: s.Other.ID},
			Stamp:  election.Stamp{Boot: election.BootID{2}, At: at},
			Part:   part,
			Parts:  2,
			Groups: []election.GroupState{{Group: group, Phase: election.PhaseIdle, Unfit: election.UnfitKernel}},
		}})
	}
	seen := func() map[string]bool { return s.Core.Controller.View().Nodes[s.Other.ID].Unfit }
	part(1, 0, "api")
	if v := s.Core.Controller.View().Nodes[s.Other.ID]; v.Alive || len(v.Unfit) != 0 {
		t.Fatalf("by half of its first renewal the other is %+v", v)
	}
	part(1, 0, "api") // once more
	if len(seen()) != 0 {
		t.Fatal("one part twice counts as two")
	}
	part(1, 1, "web")
	part(2, 1, "web")
	if !seen()["web"] || !seen()["api"] {
		t.Fatalf("after one whole renewal and half of the next the other is unfit for %v", seen())
	}
	part(2, 0, "other")
	if seen()["api"] || !seen()["other"] {
		t.Fatalf("after two whole renewals the other is unfit for %v", seen())
	}
}

// Release 1c6c6ae numbers the parts of a renewal modulo 256, so a subset of the parts can look
// complete. The subset must not be cached under the list's digest: a later confirmation of that
// list would cover groups that this voter does not know.
func TestWronglyNumberedParts(t *testing.T) {
	r := election.Renewal{
		Stamp: election.Stamp{Boot: election.BootID{2}, At: 5},
		Parts: 1,
		Groups: []election.GroupState{
			{Group: "api", Phase: election.PhaseOpen},
			{Group: "web", Phase: election.PhaseOpen},
		},
	}
	r.List = r.Digest()
	for n := 1; n <= 2; n++ {
		var p Peer
		part := r
		part.Groups = r.Groups[:n]
		p.BeginRenewal(part)
		said, known := p.Expand(part)
		if whole, _ := p.EndPart(said, known); !whole || p.HasList(r) != (n == 2) {
			t.Errorf("after %d of 2 groups, whole: %v, the list is kept: %v", n, whole, p.HasList(r))
		}
	}
}

// The group of a stopping owner must move immediately, not on the next tick, because the owner is
// waiting for the move.
func TestStoppingOwnerIsReplacedAtOnce(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossRelease)
	p.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  p.Other.ID,
			Seen:   p.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonMove,
		},
	})
	p.Run(2 * coretest.RenewInterval)
	p.Step(TimerFired{}) // its own tick is over
	did := p.EffectsDuring(func() {
		p.ReceiveRenewal(election.Renewal{Health: election.Health{VoterReady: true, Stopping: true}})
	})
	moved := coretest.Effects[Propose](did)
	if len(moved) != 1 || moved[0].Command.Assign == nil || moved[0].Command.Assign.Owner != p.Self.ID ||
		moved[0].Command.Assign.Reason != fsm.ReasonShutdown {
		t.Fatalf("proposed %+v, want web to be moved at once", moved)
	}
}
