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

// takeoverTime is how long takeOverFromYieldedOwner lets the node take until it announces the VIPs.
const takeoverTime = time.Second

// takeOverFromYieldedOwner moves the groups to the other node, which reports PhaseYielded for the given
// time. It then moves them back, and returns the events of that move.
func takeOverFromYieldedOwner(t *testing.T, yieldedFor time.Duration, receivesAdverts bool) map[string]*fsm.Event {
	t.Helper()
	groups := []string{"web", companionName}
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
	for range yieldedFor / coretest.Lease {
		if receivesAdverts {
			s.ReceiveAdvert(keepalivedAddr, 255)
		}
		s.Advance(coretest.Lease)
		s.ReceiveRenewal(election.Renewal{Groups: yielded, Links: echoOfNow(s)})
	}
	if receivesAdverts {
		s.ReceiveAdvert(keepalivedAddr, vrrpcompat.PriorityRelease)
	}

	moveAll(s.Self.ID)
	s.Advance(takeoverTime)
	announceAll()
	s.Step(core.LeaderChanged{ID: s.Other.ID, Term: 1}) // a node reports only to a known leader
	s.Advance(2 * coretest.ReportDelay)
	for _, r := range coretest.Reports(s.Emitted) {
		s.Apply(fsm.Command{Report: &r})
	}
	return s.State.LastOwnerChanges()
}

// An owner reports PhaseYielded both when an external router serves the group, and when it only waits
// with the VIPs down.
func TestOutageAfterYieldedOwner(t *testing.T) {
	t.Run("an external router served", func(t *testing.T) {
		for name, e := range takeOverFromYieldedOwner(t, time.Minute, true) {
			if got, known := e.Outage(); !known || got > 2*takeoverTime {
				t.Errorf("outage of %s = %v (known: %v), want at most %v", name, got, known, 2*takeoverTime)
			}
		}
	})
	t.Run("the owner waited briefly", func(t *testing.T) {
		const waited = 2 * coretest.Lease
		for name, e := range takeOverFromYieldedOwner(t, waited, false) {
			if got, known := e.Outage(); !known || got < waited+takeoverTime {
				t.Errorf("outage of %s = %v (known: %v), want at least %v", name, got, known, waited+takeoverTime)
			}
		}
	})
	t.Run("a router may have served unheard", func(t *testing.T) {
		for name, e := range takeOverFromYieldedOwner(t, time.Minute, false) {
			if got, isLowerBound := e.MinOutage(); !isLowerBound || got > 2*takeoverTime {
				t.Errorf("MinOutage() of %s = %v, %v; want at most %v, true", name, got, isLowerBound, 2*takeoverTime)
			}
		}
	})
}
