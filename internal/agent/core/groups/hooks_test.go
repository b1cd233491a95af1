package groups_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// Hooks must receive a group's state as soon as it is known and on every change, with all the
// details that they may need.
func TestTransitions(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	doc := coretest.Document()
	doc.Groups[0].VRRP = fsm.VRRP{}
	s.WantTransitions("before the startup cleanup has finished", func() { s.Form(doc) })
	s.WantTransitions("while the group has no owner", func() { s.Advance(100 * time.Millisecond) }, "→backup ")
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	s.WantTransitions("after the first assignment", func() { s.Advance(time.Second) }, "backup→active first")
	last := coretest.Effects[Transition](s.Emitted)
	if e := last[len(last)-1]; e.Group != "web" || e.Epoch != s.State.Assignments["web"].Epoch ||
		!slices.Equal(e.Addresses, doc.Groups[0].Addresses) {
		t.Fatalf("last transition = %+v, want group web with its current epoch and configured addresses", e)
	}
	s.WantTransitions("in the steady state", func() { s.Advance(time.Second) })
	s.WantTransitions("after the loss of carrier", func() { s.Step(LinkChanged{Name: "eth0"}) },
		"active→fault no-carrier")
	s.WantTransitions("after carrier has returned", func() {
		s.Step(LinkChanged{Name: "eth0", OK: true})
		s.Advance(time.Second)
	}, "fault→backup no-carrier", "backup→active first")
	s.WantTransitions("after a move to the other node", func() {
		s.AssignToOther()
	}, "active→backup move")
	doc.Checks = []fsm.Check{
		{Name: "c", File: &fsm.FileCheck{Path: "/x"}, Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1},
	}
	doc.Groups[0].Checks = []string{"c"}
	s.WantTransitions("after a health check was added", func() { s.ReplaceConfig(doc); s.Advance(time.Second) })
	s.WantTransitions("after the health check failed", func() { s.Step(CheckResult{Check: "c"}) },
		"backup→fault check-failed")
	s.WantTransitions("after the health check passed", func() { s.Step(CheckResult{Check: "c", Pass: true}) },
		"fault→backup move")
	assignToSelf(s)
	s.WantTransitions("after the move back", func() { s.Advance(time.Second) }, "backup→active move")
	s.WantTransitions("after the group was unassigned", func() {
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{Group: "web", Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonNoHealthyNode},
		})
	}, "active→backup all-fail")
	s.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  s.Self.ID,
			Seen:   s.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonCheckRecovered,
		},
	})
	s.WantTransitions("after the group was restored", func() { s.Advance(time.Second) }, "backup→active restore")
	gone := doc
	gone.Groups = nil
	s.WantTransitions("after the group was deleted", func() { s.ReplaceConfig(gone); s.Advance(time.Second) },
		"active→backup group-deleted")
	if len(coretest.Effects[UnwatchAdverts](s.Emitted)) != 1 {
		t.Fatalf("after the group was deleted, got %d UnwatchAdverts effects, want 1",
			len(coretest.Effects[UnwatchAdverts](s.Emitted)))
	}
}

// In each step, transitions must be emitted after the fence and address effects, even during an
// abrupt shutdown.
func TestTransitionsComeLast(t *testing.T) {
	s := coretest.NewOwner(t)
	for name, effects := range map[string][]Effect{
		"carrier is lost": s.EffectsDuring(func() { s.Step(LinkChanged{Name: "eth0"}) }),
		"Abandon":         coretest.NewOwner(t).Core.Abandon(s.Now),
	} {
		if len(coretest.Transitions(effects)) != 1 || len(coretest.Removals(effects)) != 1 {
			t.Fatalf("%s: effects = %v, want exactly one transition and one removal among them", name, effects)
		}
		first := slices.IndexFunc(effects, func(e Effect) bool { _, is := e.(Transition); return is })
		for _, e := range effects[first:] {
			switch e.(type) {
			case Transition, RunHook, SetOwnerChecks:
			default:
				t.Fatalf("%s: the effect %T follows a Transition, want only effects on the service", name, e)
			}
		}
	}
}

// A witness holds no groups, so it must emit no transitions.
func TestWitnessHasNoTransitions(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Core.Shared.Self.Role = fsm.Witness
	s.Form(coretest.Document())
	s.WantTransitions("on a witness", func() { s.Advance(time.Second); s.Step(LinkChanged{Name: "eth0"}) })
}
