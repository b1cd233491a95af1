package groups_test

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

// echoOfNow returns the counters of a renewal that echoes the node's current time. A voter needs an echo
// to convert the sender's timestamps to its own clock.
func echoOfNow(s *coretest.SingleNode) []election.LinkCounters {
	return []election.LinkCounters{{
		Voter: binary.BigEndian.Uint32(s.Self.ID[:]),
		Echo:  uint32(time.Duration(s.Now).Microseconds()),
	}}
}

// An owner reports PhaseYielded both when an external router serves the group, and when it only waits
// with the VIPs down. The next owner must count the second case as an outage, but not the first.
func TestOutageAfterYieldedOwner(t *testing.T) {
	const yieldedFor = 10 * time.Second
	groups := []string{"web", companionName}
	for _, hasExternalRouter := range []bool{false, true} {
		s := newActiveCompanion(t)
		s.Apply(fsm.Command{Raise: &fsm.Raise{Level: fsm.Level}})
		moveAll := func(to fsm.InstanceID) {
			for _, name := range groups {
				seen := s.State.Assignments[name].Epoch
				s.Apply(fsm.Command{Assign: &fsm.Assign{Group: name, Owner: to, Seen: seen, Reason: fsm.ReasonMove}})
			}
		}
		announceAll := func() {
			for _, name := range groups {
				s.Step(core.Announced{Group: name})
			}
		}

		announceAll()
		moveAll(s.Other.ID)
		var yielded []election.GroupState
		for _, name := range groups {
			epoch := s.State.Assignments[name].Epoch
			yielded = append(yielded, election.GroupState{Group: name, Epoch: epoch, Phase: election.PhaseYielded})
		}
		for range yieldedFor / time.Second {
			if hasExternalRouter {
				s.ReceiveAdvert(keepalivedAddr, 255)
			}
			s.Advance(time.Second)
			s.ReceiveRenewal(election.Renewal{Groups: yielded, Links: echoOfNow(s)})
		}
		if hasExternalRouter {
			s.ReceiveAdvert(keepalivedAddr, vrrpcompat.PriorityRelease)
		}
		moveAll(s.Self.ID)
		s.Advance(time.Second)
		announceAll()
		s.Step(core.LeaderChanged{ID: s.Other.ID, Term: 1}) // a node reports only to a known leader
		s.Advance(2 * coretest.ReportDelay)
		for _, r := range coretest.Reports(s.Emitted) {
			s.Apply(fsm.Command{Report: &r})
		}

		for _, name := range groups {
			got, known := s.State.LastOwnerChanges()[name].Outage()
			switch {
			case !known:
				t.Errorf("external router %v: the outage of %s is unknown, want a known one", hasExternalRouter, name)
			case hasExternalRouter && got > 2*time.Second:
				t.Errorf("outage of %s = %v after an external router has served it, want at most 2s", name, got)
			case !hasExternalRouter && got < yieldedFor:
				t.Errorf("outage of %s = %v after nobody has served it for %v, want at least that", name, got, yieldedFor)
			}
		}
	}
}
