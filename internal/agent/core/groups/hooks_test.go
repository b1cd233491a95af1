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

// Hooks must receive a group's state as soon as it is known and on every change, with all the
// details that they may need.
func TestTransitions(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	doc := coretest.Document()
	doc.Groups[0].VRRP = fsm.VRRP{}
	s.WantTransitions("before anything is known", func() { s.Form(doc) })
	s.WantTransitions("nobody owns it", func() { s.Advance(100 * time.Millisecond) }, "→backup ")
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	s.WantTransitions("named", func() { s.Advance(time.Second) }, "backup→active first")
	last := coretest.Effects[Transition](s.Emitted)
	if e := last[len(last)-1]; e.Group != "web" || e.Epoch != s.State.Assignments["web"].Epoch ||
		!slices.Equal(e.Addresses, doc.Groups[0].Addresses) {
		t.Fatalf("hooks are told %+v", e)
	}
	s.WantTransitions("nothing new", func() { s.Advance(time.Second) })
	s.WantTransitions("no carrier", func() { s.Step(LinkChanged{Name: "eth0"}) }, "active→fault no-carrier")
	s.WantTransitions("carrier", func() {
		s.Step(LinkChanged{Name: "eth0", OK: true})
		s.Advance(time.Second)
	}, "fault→backup no-carrier", "backup→active first")
	s.WantTransitions("another is named", func() {
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{
				Group:  "web",
				Owner:  s.Other.ID,
				Seen:   s.State.Assignments["web"].Epoch,
				Reason: fsm.ReasonMove,
			},
		})
	}, "active→backup move")
	doc.Checks = []fsm.Check{
		{Name: "c", File: &fsm.FileCheck{Path: "/x"}, Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1},
	}
	doc.Groups[0].Checks = []string{"c"}
	s.WantTransitions("a check without a result", func() { s.ReplaceConfig(doc); s.Advance(time.Second) })
	s.WantTransitions("a check that fails", func() { s.Step(CheckResult{Check: "c"}) }, "backup→fault check-failed")
	s.WantTransitions("and passes", func() { s.Step(CheckResult{Check: "c", Pass: true}) }, "fault→backup move")
	s.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  s.Self.ID,
			Seen:   s.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonMove,
		},
	})
	s.WantTransitions("named again", func() { s.Advance(time.Second) }, "backup→active move")
	s.WantTransitions("nobody is named", func() {
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{Group: "web", Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonAllFail},
		})
	}, "active→backup all-fail")
	s.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  s.Self.ID,
			Seen:   s.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonRestore,
		},
	})
	s.WantTransitions("named once more", func() { s.Advance(time.Second) }, "backup→active restore")
	gone := doc
	gone.Groups = nil
	s.WantTransitions("the group is deleted", func() { s.ReplaceConfig(gone); s.Advance(time.Second) },
		"active→backup group-deleted")
	if len(coretest.Effects[UnwatchAdverts](s.Emitted)) != 1 {
		t.Fatal("the group is still there")
	}
}

// In each step, transitions must be emitted after the fence and address effects, even during an
// abrupt shutdown.
func TestTransitionsComeLast(t *testing.T) {
	s := coretest.NewOwner(t)
	for name, effects := range map[string][]Effect{
		"no carrier": s.EffectsDuring(func() { s.Step(LinkChanged{Name: "eth0"}) }),
		"abandoned":  coretest.NewOwner(t).Core.Abandon(s.Now),
	} {
		if len(coretest.Transitions(effects)) != 1 || len(coretest.Removals(effects)) != 1 {
			t.Fatalf("%s: %v", name, effects)
		}
		first := slices.IndexFunc(effects, func(e Effect) bool { _, is := e.(Transition); return is })
		for _, e := range effects[first:] {
			if _, is := e.(Transition); !is {
				t.Fatalf("%s: %T comes after a hook", name, e)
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

// Hooks must run again when a partition heals. A node that regains a quorum reruns them for all
// groups. A node that only regains contact with a peer, which had not announced a shutdown, reruns
// them for its active groups.
func TestTransitionsAfterPartitionHeals(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossRelease)
	p.Partitioned = true
	p.WantTransitions("cut off", func() { p.Run(2 * coretest.Lease) }, "active→backup lease-expired")
	p.Partitioned = false
	p.WantTransitions("healed", func() { p.Run(2 * coretest.Lease) }, "backup→backup lease-expired",
		"backup→active first")
	p.WantTransitions("and no more", func() { p.Run(time.Second) })

	s := coretest.NewOwner(t)
	back := func(stopping bool) func() {
		s.ReceiveRenewal(election.Renewal{Health: election.Health{Stopping: stopping}})
		s.AdvanceWithoutInstall(2 * coretest.Lease)
		return func() { s.ReceiveRenewal(election.Renewal{}); s.AdvanceWithoutInstall(coretest.Lease) }
	}
	s.WantTransitions("another is back", back(false), "active→active first")
	s.WantTransitions("another is back that had said that it would end", back(true))
}
