package groups_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// reportedReason returns the reason for ineligibility that the node reports to its peers.
func reportedReason(s *coretest.SingleNode) election.Unfit {
	return s.Core.Controller.LastReport(s.Self.ID, "web").Unfit
}

func hasFinding(s *coretest.SingleNode, id finding.ID) bool {
	return slices.ContainsFunc(diagnose.Findings(s.Core.Status(s.Now)),
		func(f diagnose.Finding) bool { return f.ID == id })
}

// A failing role check must keep the group away from a node, and must be a fault only on the owner.
func TestRoleCheck(t *testing.T) {
	s := coretest.NewOwnerWithChecks(t, fsm.Check{Name: "primary", SelectsRole: true}, fsm.Check{Name: "alive"})
	s.SetCheckResult("alive", true)
	s.SetCheckResult("primary", false)
	s.Advance(3 * time.Second)
	if v := s.VIP(); !v.Failing || v.OtherRole != nil || !hasFinding(s, "check") {
		t.Fatalf("status of an owner whose role check fails = %+v, want Failing, no OtherRole and a \"check\" finding",
			v)
	}

	s.WantTransitions("after a move away from a demoted owner", func() { s.AssignToOther(); s.Advance(time.Second) },
		"active→backup move")
	if v := s.VIP(); v.Failing || v.Problem != "" || !slices.Equal(v.OtherRole, []string{"primary"}) ||
		hasFinding(s, "check") {
		t.Fatalf("status of a healthy replica = %+v, "+
			"want OtherRole [primary], not Failing, no problem and no \"check\" finding", v)
	}
	if got := reportedReason(s); got != election.UnfitRoleCheckFailed ||
		!s.Core.Controller.Inputs().View().Nodes[s.Self.ID].Failing["web"] {
		t.Fatalf("a replica reports the reason %q, want %q and that placement treats it as failing",
			got, election.UnfitRoleCheckFailed)
	}

	s.WantTransitions("after an ordinary health check fails", func() { s.SetCheckResult("alive", false) },
		"backup→fault check-failed")
	if v := s.VIP(); v.Problem != "check alive: test reason" || !hasFinding(s, "check") ||
		reportedReason(s) != election.UnfitCheckFailed {
		t.Fatalf("a replica with a failing health check has status %+v and reports %q; "+
			"want only the check \"alive\" as its problem, a \"check\" finding and %q",
			v, reportedReason(s), election.UnfitCheckFailed)
	}
}

// Peers must warn about a standby that is backing off, but not about one that is merely in another
// role or has finished its backoff.
func TestPeerIneligibilityWarnings(t *testing.T) {
	for reason, want := range map[election.Unfit]bool{
		election.UnfitCheckFailed:       true,
		election.UnfitBackoff:           true,
		election.UnfitRoleCheckFailed:   false,
		election.UnfitCheckNotPassedYet: false,
	} {
		s := coretest.NewOwner(t)
		s.Advance(6 * time.Second)
		s.ReceiveRenewal(election.Renewal{
			Health: election.Health{VoterReady: true},
			Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Since: time.Minute, Unfit: reason}},
		})
		if got := hasFinding(s, "unfit"); got != want {
			t.Errorf("a peer reports %s: \"unfit\" finding present = %t, want %t", reason, got, want)
		}
		_, err := s.Core.Controller.Move("web", "n2")
		if wantMove := reason == election.UnfitBackoff ||
			reason == election.UnfitCheckNotPassedYet; (err == nil) != wantMove {
			t.Errorf("a peer reports %s: Move to that peer = %v, want success = %t", reason, err, wantMove)
		}
	}
}

// TestOwnerCheckStatus follows a node's reports from the start period to the end of its backoff.
func TestOwnerCheckStatus(t *testing.T) {
	s := coretest.NewOwnerWithChecks(t, fsm.Check{Name: "app", OwnerOnly: true, StartPeriod: 2 * time.Second})
	want := func(reason election.Unfit, problem string) {
		t.Helper()
		got := reportedReason(s)
		v := s.VIP()
		if got != reason || !strings.Contains(v.Problem, problem) || problem == "" && v.Problem != "" {
			t.Fatalf("the node reports the reason %q with the problem %q, want %q with a problem containing %q",
				got, v.Problem, reason, problem)
		}
	}
	s.SetCheckResult("app", false)
	want(0, "the service is starting")
	s.Advance(2 * time.Second)
	want(election.UnfitCheckFailed, "check app: test reason")

	// The service recovers just before the move is applied. The node must back off all the same.
	s.SetCheckResult("app", true)
	want(0, "")
	s.AssignToOther()
	s.Advance(time.Second)
	want(election.UnfitBackoff, "after a failure of check app: test reason")
	s.WantTransitions("after the backoff has ended", func() { s.Advance(70 * time.Second) }, "fault→backup move")
	want(election.UnfitCheckNotPassedYet, "")
}
