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
	assignToSelfWhileLeased := func(s *coretest.SingleNode) {
		held := election.GroupState{Group: "web", Epoch: s.State.Assignments["web"].Epoch, Phase: election.PhaseWaiting}
		s.ReceiveRenewal(election.Renewal{Groups: []election.GroupState{held}})
		assignToSelf(s)
	}
	for name, steps := range map[string][2]func(*coretest.SingleNode){
		"the relay stops first":   {lastConnectionEnds, assignToSelf},
		"the group returns first": {assignToSelfWhileLeased, lastConnectionEnds},
	} {
		t.Run(name, func(t *testing.T) {
			s := newKeepingOwner(t)
			s.AssignToOther()
			s.Advance(time.Second)
			effects := s.EffectsDuring(func() { steps[0](s) })
			if got := coretest.Effects[InterruptStopRelay](effects); len(got) > 0 {
				t.Fatalf("after only the first step, InterruptStopRelay effects = %+v, want none yet", got)
			}
			effects = slices.Concat(effects, s.EffectsDuring(func() { steps[1](s) }))
			stops := coretest.Effects[StopRelay](effects)
			interrupts := coretest.Effects[InterruptStopRelay](effects)
			if len(stops) != 1 || len(interrupts) != 1 || interrupts[0].Gen != stops[0].Gen {
				t.Fatalf("StopRelay effects %+v, InterruptStopRelay effects %+v; want one of each with the same Gen",
					stops, interrupts)
			}

			effects = s.EffectsDuring(func() { s.Advance(4 * coretest.Lease) })
			if s.Deadline != 0 || len(coretest.Installs(effects)) > 0 {
				t.Fatalf("while StopRelay is pending: fence deadline %v, installs %+v; want a closed fence and no installs",
					s.Deadline, coretest.Installs(effects))
			}
			if got := coretest.Effects[InterruptStopRelay](effects); len(got) > 0 {
				t.Errorf("further InterruptStopRelay effects for the same request = %+v, want none", got)
			}
			s.Step(RelayStopped{Group: "web", Gen: stops[0].Gen})
			if s.Deadline == 0 {
				t.Error("the fence is still closed after the relay was removed, want it open")
			}
		})
	}
}
