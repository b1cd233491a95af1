package groups_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// ownerWithChecks returns the owner of a group that uses the given health checks.
func ownerWithChecks(t *testing.T, checks ...fsm.Check) *coretest.SingleNode {
	s := coretest.NewOwner(t)
	s.Apply(fsm.Command{Raise: &fsm.Raise{Level: fsm.Level}})
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	for _, c := range checks {
		c.Process = "app"
		c.Interval = time.Second
		c.Timeout = time.Second
		c.Rise = 1
		c.Fall = 1
		doc.Checks = append(doc.Checks, c)
		doc.Groups[0].Checks = append(doc.Groups[0].Checks, c.Name)
	}
	s.ReplaceConfig(doc)
	return s
}

// reportedReason returns why the node tells its peers that it should not be chosen.
func reportedReason(s *coretest.SingleNode) election.Unfit {
	return s.Core.Controller.LastReport(s.Self.ID, "web").Unfit
}

func hasFinding(s *coretest.SingleNode, id string) bool {
	return slices.ContainsFunc(diagnose.Findings(s.Core.Status(s.Now)),
		func(f diagnose.Finding) bool { return f.ID == id })
}

// A failing role check must keep the group away from a node, and must be a fault only on the owner.
func TestRoleCheck(t *testing.T) {
	s := ownerWithChecks(t, fsm.Check{Name: "primary", SelectsRole: true}, fsm.Check{Name: "alive"})
	s.SetCheckResult("alive", true)
	s.SetCheckResult("primary", false)
	s.Advance(3 * time.Second)
	if v := s.VIP(); !v.Failing || v.OtherRole != nil || !hasFinding(s, "check") {
		t.Fatalf("the owner does not report its failing role check: %+v", v)
	}

	s.WantTransitions("demotion", func() { s.AssignToOther(); s.Advance(time.Second) }, "active→backup move")
	if v := s.VIP(); v.Failing || v.Problem != "" || !slices.Equal(v.OtherRole, []string{"primary"}) ||
		hasFinding(s, "check") {
		t.Fatalf("a healthy replica reports a problem: %+v", v)
	}
	if got := reportedReason(s); got != election.UnfitRole ||
		!s.Core.Controller.View().Nodes[s.Self.ID].Failing["web"] {
		t.Fatalf("a replica reports %q, want it to be excluded from placement because of its role", got)
	}

	s.WantTransitions("another check fails", func() { s.SetCheckResult("alive", false) }, "backup→fault check-failed")
	if v := s.VIP(); v.Problem != "check alive: it is so" || !hasFinding(s, "check") ||
		reportedReason(s) != election.UnfitCheck {
		t.Fatalf("a dead replica does not report only its ordinary health check: %+v", v)
	}
}

// Peers must warn about a standby that is backing off, but not about one that is merely in another
// role or has finished its backoff.
func TestPeerIneligibilityWarnings(t *testing.T) {
	for reason, want := range map[election.Unfit]bool{
		election.UnfitCheck:    true,
		election.UnfitBackoff:  true,
		election.UnfitRole:     false,
		election.UnfitUnproven: false,
	} {
		s := coretest.NewOwner(t)
		s.Advance(6 * time.Second)
		s.ReceiveRenewal(election.Renewal{
			Health: election.Health{VoterReady: true},
			Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Since: time.Minute, Unfit: reason}},
		})
		if got := hasFinding(s, "unfit"); got != want || s.VIP().NoStandby {
			t.Errorf("a peer reports %s: warning %v, want %v; no standby: %v", reason, got, want, s.VIP().NoStandby)
		}
		_, err := s.Core.Controller.Move("web", "n2")
		if wantMove := reason == election.UnfitBackoff || reason == election.UnfitUnproven; (err == nil) != wantMove {
			t.Errorf("a peer reports %s: move returned %v, want it to be allowed: %v", reason, err, wantMove)
		}
	}
}

// TestOwnerCheckStatus follows what a node reports from the start period to the end of its backoff.
func TestOwnerCheckStatus(t *testing.T) {
	s := ownerWithChecks(t, fsm.Check{Name: "app", OwnerOnly: true, StartPeriod: 2 * time.Second})
	want := func(unfit election.Unfit, problem string) {
		t.Helper()
		got := reportedReason(s)
		v := s.VIP()
		if got != unfit || !strings.Contains(v.Problem, problem) || problem == "" && v.Problem != "" {
			t.Fatalf("reports %q with problem %q, want %q with %q", got, v.Problem, unfit, problem)
		}
	}
	s.SetCheckResult("app", false)
	want(0, "the service is starting")
	s.Advance(2 * time.Second)
	want(election.UnfitCheck, "check app: it is so")

	// The service recovers just before the move is applied. The node must back off all the same.
	s.SetCheckResult("app", true)
	want(0, "")
	s.AssignToOther()
	s.Advance(time.Second)
	want(election.UnfitBackoff, "after a failure of check app: it is so")
	s.WantTransitions("the backoff ends", func() { s.Advance(70 * time.Second) }, "fault→backup move")
	want(election.UnfitUnproven, "")
}
