package groups_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// TestTakeoverInterruptsStopRelay checks that a node that gets a group back does not wait for the
// clients of its kept connections, and that it opens the fence only once the relay is removed.
func TestTakeoverInterruptsStopRelay(t *testing.T) {
	lastConnectionEnds := func(s *coretest.SingleNode) { s.Step(RelayPolled{Group: "web"}) }
	comeBackWhileLeased := func(s *coretest.SingleNode) {
		held := election.GroupState{Group: "web", Epoch: s.State.Assignments["web"].Epoch, Phase: election.PhaseWaiting}
		s.ReceiveRenewal(election.Renewal{Groups: []election.GroupState{held}})
		comeBack(s)
	}
	for name, steps := range map[string][2]func(*coretest.SingleNode){
		"the relay stops first":   {lastConnectionEnds, comeBack},
		"the group returns first": {comeBackWhileLeased, lastConnectionEnds},
	} {
		t.Run(name, func(t *testing.T) {
			s := keeping(t)
			s.AssignToOther()
			s.Advance(time.Second)
			did := s.EffectsDuring(func() { steps[0](s) })
			if got := coretest.Effects[InterruptStopRelay](did); len(got) > 0 {
				t.Fatalf("interrupted too early: %+v", got)
			}
			did = slices.Concat(did, s.EffectsDuring(func() { steps[1](s) }))
			stops := coretest.Effects[StopRelay](did)
			interrupts := coretest.Effects[InterruptStopRelay](did)
			if len(stops) != 1 || len(interrupts) != 1 || interrupts[0].Gen != stops[0].Gen {
				t.Fatalf("stops %+v, interrupts %+v; want one of each for the same request", stops, interrupts)
			}

			did = s.EffectsDuring(func() { s.Advance(4 * coretest.Lease) })
			if s.Deadline != 0 || len(coretest.Installs(did)) > 0 {
				t.Fatal("the node serves the group while its relay is being removed")
			}
			if got := coretest.Effects[InterruptStopRelay](did); len(got) > 0 {
				t.Errorf("interrupted again: %+v", got)
			}
			s.Step(RelayStopped{Group: "web", Gen: stops[0].Gen})
			if s.Deadline == 0 {
				t.Error("the fence is still closed after the relay was removed")
			}
		})
	}
}
