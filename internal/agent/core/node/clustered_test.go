package node_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A node that holds no group must send its renewal when the leader's arrives, not on its own timer.
// It must reply only to nodes that request a lease.
func TestRenewalAlignsWithLeader(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Form(coretest.Document())
	s.FinishCleanup()
	s.Step(LeaderChanged{ID: s.Other.ID, Term: 1})
	s.AdvanceWithoutInstall(2 * coretest.Lease) // wait until the startup datagrams are sent
	for i := range 10 {
		s.Emitted = nil
		s.AdvanceWithoutInstall(coretest.RenewInterval - 2*time.Millisecond) // a step takes a millisecond
		early := len(coretest.Effects[Send](s.Emitted))
		s.Emitted = nil
		s.ReceiveRenewal(election.Renewal{})
		if sends := coretest.Effects[Send](s.Emitted); i > 1 && (early != 0 || len(sends) != 1) {
			t.Errorf("round %d: the follower sent %d datagrams before the leader's renewal and %d on its arrival, "+
				"want 0 and 1", i, early, len(sends))
		}
	}
	if s.NextRenewal(2*coretest.RenewInterval).From != s.Self.ID {
		t.Error("without renewals from the leader, the next renewal is not from this node, want it to renew on its own timer")
	}
}
