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
			Stamp:  election.Timestamp{Boot: election.BootID{2}, At: at},
			Part:   part,
			Parts:  2,
			Groups: []election.GroupState{
				{Group: group, Phase: election.PhaseIdle, Unfit: election.UnfitKernelRefused},
			},
		}})
	}
	ineligible := func() map[string]bool { return s.Core.Controller.Inputs().View().Nodes[s.Other.ID].Unfit }
	part(1, 0, "api")
	if v := s.Core.Controller.Inputs().View().Nodes[s.Other.ID]; v.Alive || len(v.Unfit) != 0 {
		t.Fatalf("after half of its first renewal, the peer's placement view = %+v, want not Alive and no Unfit entries",
			v)
	}
	part(1, 0, "api") // a duplicate
	if len(ineligible()) != 0 {
		t.Fatalf("after the same part of a renewal arrived twice, the peer is ineligible for %v, "+
			"want the renewal still ignored", ineligible())
	}
	part(1, 1, "web")
	part(2, 1, "web")
	if !ineligible()["web"] || !ineligible()["api"] {
		t.Fatalf("after one complete renewal and half of the next, the peer is ineligible for %v, want api and web",
			ineligible())
	}
	part(2, 0, "other")
	if ineligible()["api"] || !ineligible()["other"] {
		t.Fatalf("after the second complete renewal, the peer is ineligible for %v, want \"other\" and no longer api",
			ineligible())
	}
}

// Release 1c6c6ae numbers the parts of a renewal modulo 256, so a subset of the parts can look
// complete. The subset must not be cached under the list's digest: a later confirmation of that
// list would cover groups that this voter does not know.
func TestWronglyNumberedParts(t *testing.T) {
	r := election.Renewal{
		Stamp: election.Timestamp{Boot: election.BootID{2}, At: 5},
		Parts: 1,
		Groups: []election.GroupState{
			{Group: "api", Phase: election.PhaseServing},
			{Group: "web", Phase: election.PhaseServing},
		},
	}
	r.List = r.Digest()
	for n := 1; n <= 2; n++ {
		var p Peer
		part := r
		part.Groups = r.Groups[:n]
		p.BeginRenewal(part)
		expanded, known := p.Expand(part)
		if complete, _ := p.EndPart(expanded, known); !complete || p.HasList(r) != (n == 2) {
			t.Errorf("after a part with %d of 2 groups: complete = %t, HasList = %t; want true and %t",
				n, complete, p.HasList(r), n == 2)
		}
	}
}

// The group of a stopping owner must move immediately, not on the next tick, because the owner is
// waiting for the move.
func TestStoppingOwnerIsReplacedAtOnce(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossRelease)
	p.AssignToOther()
	p.Run(2 * coretest.RenewInterval)
	p.Step(TimerFired{}) // run any due tick now, so that it cannot cause the move
	effects := p.EffectsDuring(func() {
		p.ReceiveRenewal(election.Renewal{Health: election.Health{VoterReady: true, Stopping: true}})
	})
	proposals := coretest.Effects[Propose](effects)
	if len(proposals) != 1 || proposals[0].Command.Assign == nil || proposals[0].Command.Assign.Owner != p.Self.ID ||
		proposals[0].Command.Assign.Reason != fsm.ReasonShutdown {
		t.Fatalf("proposals on a renewal from a stopping owner = %+v, want one assignment to this node with ReasonShutdown",
			proposals)
	}
}
