package groups_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// newSuccessor returns a node that has just been assigned a group with a before_active hook. The
// previous owner, n2, reports that its service is stopping.
func newSuccessor(t *testing.T) *hookedNode {
	hooks := serviceHooks()
	hooks.BeforeActive = hooks.Active
	n := newHookedOwner(t, withHooks(hooks))
	n.moveTo(1)
	n.finish("active→backup", nil)
	n.setPreviousOwnerPhase(election.ServiceStopping)
	n.Run(settleTime)
	n.moveTo(0)
	return n
}

func (n *hookedNode) setPreviousOwnerPhase(phase election.ServicePhase) {
	n.EditRenewal = func(from fsm.Node, r *election.Renewal) {
		if from.ID == n.Nodes[1].ID {
			r.Groups = []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Service: phase}}
		}
	}
}

// newPreparingOwner returns an owner whose before_active hook is running.
func newPreparingOwner(t *testing.T) *hookedNode {
	n := newSuccessor(t)
	n.EditRenewal = nil
	n.Run(settleTime)
	n.wantRunning("setup", "backup→before_active")
	return n
}

// wantNoInstall fails the test if f makes the node install or announce a VIP.
func (n *hookedNode) wantNoInstall(when string, f func()) {
	n.t.Helper()
	effects := n.EffectsDuring(f)
	installs := slices.ContainsFunc(coretest.Effects[Ensure](effects), func(e Ensure) bool { return len(e.Addrs) > 0 })
	if announces := len(coretest.Effects[Announce](effects)) > 0; installs || announces || n.VIP().Open {
		n.t.Fatalf("%s: the node installs the VIP = %t, announces it = %t, and reports it up = %t; want all false",
			when, installs, announces, n.VIP().Open)
	}
}

// takeoverTiming returns what the node reports about the takeover that it has just completed.
func (n *hookedNode) takeoverTiming() fsm.TakeoverTiming {
	n.Step(Announced{Group: "web"})
	n.Run(2 * coretest.ReportDelay)
	for _, r := range coretest.Reports(n.Emitted) {
		for _, timing := range r.Opened {
			if timing.Epoch == n.State.Assignments["web"].Epoch {
				return timing
			}
		}
	}
	n.t.Fatal("the node proposed no timing for its takeover, want one")
	return fsm.TakeoverTiming{}
}

func TestBeforeActiveOrder(t *testing.T) {
	n := newSuccessor(t)
	n.wantNoInstall("while the service stops on n2", func() { n.Run(3 * time.Second) })
	n.wantRunning("while the service stops on n2", "")
	if got, want := n.VIP().WaitingFor, "the service to stop on n2"; got != want {
		t.Errorf("status waits for %q, want %q", got, want)
	}
	n.EditRenewal = nil
	n.wantNoInstall("during before_active", func() {
		n.configure(func(d *fsm.Document) { // a change of routes must not install the group either
			d.Groups[0].Routes = []fsm.Route{{To: coretest.Addr.Masked(), Interface: "eth0", Table: 7}}
		})
		if assigned := n.RunAndCommit(5 * time.Second); len(assigned) > 0 {
			t.Errorf("during before_active the leader assigned the group to %q, want no assignment", assigned)
		}
	})
	if got, want := n.VIP().WaitingFor, "the before_active hook on n1"; got != want {
		t.Errorf("status waits for %q, want %q", got, want)
	}
	n.finish("backup→before_active", nil)
	n.MustHold(true, false)
	n.wantRunning("after the VIP has come up", "before_active→active")
	got := n.takeoverTiming()
	if got.Stopped < 3*time.Second || got.Started < 5*time.Second || got.Bound > time.Second {
		t.Errorf("timing of the takeover = %+v, want Stopped >= 3s, Started >= 5s and Bound <= 1s", got)
	}
}

func TestWaitForPreviousOwnerEnds(t *testing.T) {
	for want, end := range map[fsm.StopOutcome]func(*hookedNode){
		fsm.StopSucceeded:    func(n *hookedNode) { n.setPreviousOwnerPhase(election.ServiceStopped) },
		fsm.StopHookFailed:   func(n *hookedNode) { n.setPreviousOwnerPhase(election.ServiceStopFailed) },
		fsm.StopHookTimedOut: func(n *hookedNode) { n.setPreviousOwnerPhase(election.ServiceStopTimedOut) },
		fsm.StopUnconfirmed:  func(n *hookedNode) { n.setPreviousOwnerPhase(election.ServiceUnknown) },
		fsm.StopNodeLost:     func(n *hookedNode) { n.Dead[n.Nodes[1].ID] = true },
	} {
		n := newSuccessor(t)
		end(n)
		n.Run(2 * coretest.Lease)
		n.finish("backup→before_active", nil)
		if got := n.takeoverTiming().StopOutcome; got != want {
			t.Errorf("reported outcome of the wait = %s, want %s", got, want)
		}
	}
}

// A report from before the move does not show that the service has stopped: the node may have
// started the service since.
func TestOutdatedReportDoesNotEndTheWait(t *testing.T) {
	n := newPreparingOwner(t)
	n.moveTo(1)
	n.finish("backup→before_active", nil)
	n.finish("before_active→backup", nil)
	n.AppliedIndex[n.Nodes[1].ID] = n.State.Index
	n.moveTo(0)
	n.wantRunning("while n2 has not applied the move", "")
	n.Run(2 * coretest.Lease)
	n.wantRunning("once n2 has reported during this node's lease", "backup→before_active")
}

// The new owner must not have to wait for the next regular renewal of a former one.
func TestMoveIsAcknowledgedAtOnce(t *testing.T) {
	n := newSuccessor(t)
	n.moveTo(1)
	n.NextRenewal(coretest.RenewInterval)
	n.Run(coretest.RenewInterval / 4)
	effects := n.EffectsDuring(func() {
		n.Assign(2)
		n.Advance(coretest.RenewInterval / 4)
	})
	acknowledged := slices.ContainsFunc(coretest.Effects[Send](effects), func(e Send) bool {
		r, isRenewal := coretest.DecodeFirst(t, e).(election.Renewal)
		return isRenewal && r.Applied == n.State.Index
	})
	if !acknowledged {
		t.Error("a standby sent no renewal right after it applied a move, want one")
	}
}

// A renewal that names an unknown list of groups shows that its sender is alive, but says nothing
// about its service.
func TestIncompleteReportDoesNotEndTheWait(t *testing.T) {
	n := newPreparingOwner(t)
	n.moveTo(1)
	n.finish("backup→before_active", nil)
	n.finish("before_active→backup", nil)
	n.EditRenewal = func(from fsm.Node, r *election.Renewal) {
		if from.ID == n.Nodes[1].ID {
			r.Groups = nil
			r.List = election.Digest{1}
		}
	}
	n.moveTo(0)
	n.Run(4 * coretest.Lease)
	n.wantRunning("while the renewals of n2 lack its groups", "")
	n.EditRenewal = nil
	n.Run(settleTime)
	n.wantRunning("once n2 has reported its groups", "backup→before_active")
}

func TestInterruptedBeforeActiveIsFollowedByStop(t *testing.T) {
	for name, interrupt := range map[string]func(*hookedNode){
		"a second move": func(n *hookedNode) { n.moveTo(2) },
		"a drain": func(n *hookedNode) {
			n.Drain(0)
			n.RunAndCommit(settleTime)
		},
		"a brief loss of the lease": func(n *hookedNode) {
			n.NoReplies = true
			n.Run(coretest.Lease + settleTime)
			n.NoReplies = false
			n.Run(settleTime)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newPreparingOwner(t)
			n.wantNoInstall("after the interruption", func() {
				interrupt(n)
				if got := n.Core.Controller.LastReport(n.Self.ID, "web").Service; !got.HasYetToStop() {
					t.Errorf("while the hook still runs, renewals report the phase %s; want one that has yet to stop",
						got)
				}
				n.finish("backup→before_active", nil)
				n.finish("before_active→backup", nil)
			})
			if n.State.Assignments["web"].Owner == n.Self.ID {
				n.finish("backup→before_active", nil)
				n.MustHold(true, false)
			}
		})
	}
}

func TestFailedBeforeActiveMovesTheGroup(t *testing.T) {
	n := newPreparingOwner(t)
	n.wantNoInstall("after before_active failed", func() {
		n.finish("backup→before_active", errHook)
		if got, want := n.RunAndCommit(settleTime), []string{"n2 start-failed"}; !slices.Equal(got, want) {
			t.Errorf("assignments after the failure = %q, want %q", got, want)
		}
	})
	if e, _ := n.State.OwnerChange("web", n.State.Assignments["web"].Epoch); e.StartUnknown {
		t.Errorf("event for the move = %+v, want a known start of the outage", e)
	}
	n.finish("before_active→fault", nil)
	n.OpenOn = n.Nodes[1].ID
	n.commitHookReports(2 * time.Second)
	if e := n.State.Events[len(n.State.Events)-1]; e.Kind != fsm.EventHookFailed || e.Hook != "before_active" {
		t.Errorf("last event = %+v, want the failure of the before_active hook", e)
	}
	if got := reportedReason(n.SingleNode); got != election.UnfitBackoff {
		t.Errorf("during the backoff the node reports %q, want %q", got, election.UnfitBackoff)
	}
	n.Run(3 * time.Second)
	if got := reportedReason(n.SingleNode); got != election.UnfitCheckNotPassedYet {
		t.Errorf("after the backoff the node reports %q, want %q", got, election.UnfitCheckNotPassedYet)
	}
}

// An owner without a successor retries by itself after a growing backoff, or on request.
func TestFailedBeforeActiveIsRetried(t *testing.T) {
	n := newPreparingOwner(t)
	n.Drain(1)
	n.Drain(2)
	for _, backoff := range []time.Duration{5 * time.Second, 10 * time.Second} {
		n.finish("backup→before_active", errHook)
		n.finish("before_active→fault", nil)
		n.Run(backoff - time.Second)
		n.wantRunning("a second before the end of the backoff", "")
		n.Run(time.Second + settleTime)
		n.finish("fault→backup", nil)
	}
	n.finish("backup→before_active", errHook)
	n.finish("before_active→fault", nil)
	if _, err := n.Core.RerunHooks("web"); err != nil {
		t.Fatalf("RerunHooks(web) during the backoff = %v, want nil", err)
	}
	n.Run(settleTime)
	n.finish("fault→backup", nil)
	n.finish("backup→before_active", nil)
	n.MustHold(true, false)
}
