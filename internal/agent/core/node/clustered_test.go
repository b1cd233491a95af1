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
	s.AdvanceWithoutInstall(2 * coretest.Lease) // by now it has sent what it sends at its start
	for i := range 10 {
		s.Emitted = nil
		s.AdvanceWithoutInstall(coretest.RenewInterval - 2*time.Millisecond) // a step takes a millisecond
		early := len(coretest.Effects[Send](s.Emitted))
		s.Emitted = nil
		s.ReceiveRenewal(election.Renewal{})
		if said := coretest.Effects[Send](s.Emitted); i > 1 && (early != 0 || len(said) != 1) {
			t.Errorf("renewal %d: sent %d datagrams before the leader's and %d at it, want its own renewal at it",
				i, early, len(said))
		}
	}
	if s.NextRenewal(2*coretest.RenewInterval).From != s.Self.ID {
		t.Error("without the leader's renewals it does not renew")
	}
}
