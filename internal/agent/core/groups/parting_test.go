package groups_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// If a group leaves by plan, its connections must be reset while the fence is still open, and then the fence must be
// Shut.
func TestResetBeforeTheShut(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Busy = true
	did := s.Since(s.NameOther)
	reset := coretest.Effects[ResetConnections](did)
	if shut, _ := coretest.Shuts(did); len(reset) != 1 || shut != 0 || !slices.Equal(reset[0].Addrs, []netip.Addr{coretest.Addr.Addr()}) {
		t.Fatalf("named away: %+v, shut %d times; want a reset and the fence still open", reset, shut)
	}
	did = s.Since(func() { s.Step(ConnectionsReset{Group: "web", Gen: reset[0].Gen}) })
	off := coretest.Removals(did)
	if shut, _ := coretest.Shuts(did); shut != 1 || len(off) != 1 || !off[0].Reset {
		t.Fatalf("reset: shut %d times, taken off: %+v; want it shut, taken off, and what is left reset", shut, off)
	}
}

// The wait for that reset must be short and end with the deadline at the latest. During the wait the node must not ask
// for the group or announce it. If a group leaves without a plan, there must be no wait.
func TestPartingIsShort(t *testing.T) {
	for name, during := range map[string]func(s *coretest.Solo){
		"nothing happens": func(*coretest.Solo) {},
		"no fence":        func(s *coretest.Solo) { s.Step(Covered{Err: coretest.ErrKernel}) },
		"no carrier":      func(s *coretest.Solo) { s.Step(Link{Name: "eth0"}) },
		"it is to be ours": func(s *coretest.Solo) {
			s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonMove}})
		},
	} {
		s := coretest.HoldingWeb(t)
		s.Busy = true
		began := len(s.Did)
		s.NameOther()
		from := s.Now
		during(s)
		for s.Now.Sub(from) < resetTime+time.Millisecond {
			s.Step(Woke{})
		}
		did := s.Did[began:]
		if shut, moved := coretest.Shuts(did); shut != 1 || moved != 0 {
			t.Errorf("%s: shut %d times and moved %d times within %s, want it shut once", name, shut, moved, resetTime)
		}
		if said := coretest.Effects[Announce](did); len(said) > 0 {
			t.Errorf("%s: announces %+v", name, said)
		}
	}
}

// Routers go on leading clients here for a moment. So a group that they lead to must stay open as long as it may, also when all
// connections are reset.
func TestPartingFromRouters(t *testing.T) {
	s := coretest.NewSolo(t, time.Hour)
	s.Form(coretest.Routed())
	s.Step(Routed{V4: true})
	s.Step(Leader{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	s.Attend(time.Second)
	did, from := s.Since(s.NameOther), s.Now
	if shut, _ := coretest.Shuts(did); shut != 0 || len(coretest.Effects[ResetConnections](did)) != 1 {
		t.Fatalf("shut %d times when another is named: %+v", shut, did)
	}
	did = s.Since(func() {
		for s.Now.Sub(from) < routedTime+time.Millisecond {
			s.Step(Woke{})
		}
	})
	if shut, moved := coretest.Shuts(did); shut != 1 || moved != 0 {
		t.Errorf("shut %d times and moved %d times within %s, want it shut once", shut, moved, routedTime)
	}
}

func TestPartingOnlyByPlan(t *testing.T) {
	for name, do := range map[string]func(s *coretest.Solo){
		"no carrier": func(s *coretest.Solo) { s.Step(Link{Name: "eth0"}) },
		"without a fence of its own": func(s *coretest.Solo) {
			s.Core.LifetimeFence = true
			s.NameOther()
		},
		"connections are to be kept": func(s *coretest.Solo) {
			doc := s.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[0].KeepConnections = true
			s.Replace(doc)
			s.NameOther()
		},
		"the group is deleted": func(s *coretest.Solo) {
			doc := s.State.Document
			doc.Groups = nil
			s.Replace(doc)
		},
		"the deadline has passed": func(s *coretest.Solo) {
			s.Now = s.Deadline
			s.NameOther()
		},
	} {
		s := coretest.HoldingWeb(t)
		s.Busy = true
		did := s.Since(func() { do(s) })
		if shut, _ := coretest.Shuts(did); shut != 1 || len(coretest.Effects[ResetConnections](did)) != 0 {
			t.Errorf("%s: shut %d times, and waits for %+v; want it shut at once", name, shut, coretest.Effects[ResetConnections](did))
		}
	}
}

// While a reset is on its way, the entry in the fence must stay and be shut, and nothing may be released.
func TestLateReset(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(2 * coretest.Lease) // the release from the start is no longer repeated
	s.Busy = true
	began := len(s.Did)
	s.NameOther()
	reset := coretest.Effects[ResetConnections](s.Did[began:])
	s.Attend(time.Second)
	if s.Released(s.Did[began:]) || len(coretest.Effects[ClearFence](s.Did[began:])) > 0 {
		t.Fatal("the entry is deleted, or the group released, with a reset on its way")
	}
	s.Step(ConnectionsReset{Group: "web", Gen: reset[0].Gen})
	if !s.Released(s.Did[began:]) || len(coretest.Effects[ClearFence](s.Did[began:])) != 1 {
		t.Fatal("not released when the reset is over")
	}
}

// If an owner has lost its lease and is still the owner, its connections must be left alone, because it may go on in a
// moment. When another owner is named, they must be ended behind the shut fence.
func TestLingeringConnections(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(100 * time.Millisecond)
	began := len(s.Did)
	s.Now = s.Deadline
	s.Step(Woke{})
	off := coretest.Removals(s.Did[began:])
	if len(off) != 1 || off[0].Reset {
		t.Fatalf("taken off: %+v; want it without a reset", off)
	}
	s.Step(Has{Group: "web", Gen: off[0].Gen, Shut: s.Now})
	s.Now = s.Now.Add(10 * time.Millisecond)
	s.Step(Woke{})
	began = len(s.Did)
	s.NameOther()
	off = coretest.Removals(s.Did[began:])
	if shut, _ := coretest.Shuts(s.Did[began:]); shut != 1 || len(off) != 1 || !off[0].Reset {
		t.Fatalf("another is named: shut %d times, taken off %+v; want it shut and reset", shut, off)
	}
}

const (
	resetTime  = 20 * time.Millisecond
	routedTime = 40 * time.Millisecond
)
