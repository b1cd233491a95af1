package groups_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// The node must hold no group while the fence is missing on any interface.
func TestHoldsNothingWhileFenceIsMissing(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Emitted = nil
	s.Step(FenceAttachResult{Err: coretest.ErrKernel})
	if got := coretest.Effects[SetFence](s.Emitted); len(got) != 1 || got[0].Until != 0 {
		t.Fatalf("after the fence failed to attach to an interface, fence writes = %v, want one that closes it", got)
	}
}

// A node whose cluster is superseded must release its groups, and must not confirm any lease for
// the other nodes of its cluster.
func TestSupersededClusterReleasesGroups(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Emitted = nil
	s.EffectCursor = 0
	s.Step(Superseded{Err: coretest.ErrKernel})
	if got := coretest.Effects[SetFence](s.Emitted); len(got) != 1 || got[0].Until != 0 {
		t.Fatalf("after the cluster was superseded, fence writes = %v, want one that closes the fence", got)
	}
	if st := s.Core.Status(s.Now); st.State != "superseded" {
		t.Errorf("after the cluster was superseded, the node's state = %q, want superseded", st.State)
	}
	s.Step(Superseded{})
	s.Advance(time.Second)
	if v := s.VIP(); v.State != "active" {
		t.Errorf("after the other cluster stepped down too, the group's state = %q, want active", v.State)
	}
	s.Step(Superseded{Err: coretest.ErrKernel})
	s.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  s.Other.ID,
			Seen:   s.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonUnfit,
		},
	})
	s.Emitted = nil
	s.ReceiveRenewal(election.Renewal{
		Parts:  1,
		Groups: []election.GroupState{{Group: "web", Epoch: s.State.Index, Phase: election.PhaseWaiting}},
	})
	for _, e := range coretest.Effects[Send](s.Emitted) {
		if a, ok := coretest.DecodeFirst(t, e).(election.Answer); ok {
			if a.Groups[0].Verdict == election.VerdictConfirmed {
				t.Fatal("the voter of a superseded cluster confirmed another node's lease, want a refusal")
			}
			return
		}
	}
	t.Fatal("the voter of a superseded cluster did not reply to a renewal, want a refusal")
}

// A node must release a group as soon as it is reassigned, without waiting for the lease to expire.
func TestReassignmentReleasesGroup(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Emitted = nil
	s.AssignToOther()
	if got := coretest.Effects[SetFence](s.Emitted); len(got) == 0 || got[len(got)-1].Until != 0 {
		t.Fatalf("after the group was reassigned, fence writes = %v, want the last one to close the fence", got)
	}
}

// A standby that could not install the group must report that before it is chosen. The same
// prediction must not make an owner give up a group that it is serving.
func TestUninstallableGroup(t *testing.T) {
	predict := func(s *coretest.SingleNode, errs map[string]error) {
		s.ReplyToReconcile(func(e Reconcile) ReconcileResult {
			result := coretest.AllPresent(e, nil)
			result.Uninstallable = errs
			return result
		})
	}
	noIPv6 := map[string]error{"web": errors.New("IPv6 is disabled on eth0")}

	s := coretest.NewOwner(t)
	predict(s, noIPv6)
	if v := s.VIP(); v.State != "active" || v.Problem != "" {
		t.Fatalf("with a predicted install error the owner has state %q and problem %q, want active without a problem",
			v.State, v.Problem)
	}

	s = coretest.NewOwner(t)
	s.AssignToOther()
	s.Advance(time.Second)
	predict(s, noIPv6)
	if got := s.NextGroupState().Unfit; got != election.UnfitKernelRefused ||
		!strings.Contains(s.VIP().Problem, "IPv6 is disabled") {
		t.Fatalf("with a predicted install error the standby reports %q with problem %q, want %q with that error",
			got, s.VIP().Problem, election.UnfitKernelRefused)
	}
	predict(s, nil)
	if got := s.NextGroupState().Unfit; got != 0 {
		t.Fatalf("after the predicted install error is gone, the standby reports %q, want it eligible", got)
	}
}

// A node that can never hold a group does not need the group's interface.
func TestUnneededInterfaceIsNoProblem(t *testing.T) {
	for _, tt := range []struct {
		role        fsm.Role
		priority    uint8
		wantProblem bool
	}{{fsm.Member, 100, true}, {fsm.Member, 0, false}, {fsm.Witness, 100, false}} {
		s := coretest.NewSingleNode(t, time.Hour)
		s.Core.Shared.Self.Role = tt.role
		doc := coretest.Document()
		doc.Groups[0].Priority = map[string]uint8{s.Self.Name: tt.priority}
		s.Form(doc)
		s.FinishCleanup()
		s.Advance(time.Second)
		s.Step(LinkChanged{Name: "eth0"})
		if got := s.VIP().Problem; (got != "") != tt.wantProblem {
			t.Errorf("%s with priority %d and the interface down: problem = %q, want a problem = %t",
				tt.role, tt.priority, got, tt.wantProblem)
		}
	}
}
