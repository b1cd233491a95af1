package groups_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vipctl"
)

// newGateway returns a node that holds the same link-local gateway address on two LANs, in the
// groups red and blue.
func newGateway(t *testing.T) *coretest.SingleNode {
	t.Helper()
	s := coretest.NewSingleNode(t, time.Hour)
	doc := coretest.TwoGroupDocument()
	for i, lan := range []string{"red", "blue"} {
		g := &doc.Groups[i]
		g.Name = lan
		g.Interface = lan
		g.Addresses = []netip.Prefix{netip.MustParsePrefix("fe80::1/64")}
		g.VRRP = fsm.VRRP{}
	}
	s.Form(doc)
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	for _, g := range doc.Groups {
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	}
	s.FinishCleanup()
	lookups := coretest.Effects[ResolveLinks](s.Emitted)
	s.EffectCursor = len(s.Emitted) // Advance would resolve both groups to eth0
	for _, e := range lookups {
		s.Step(LinksResolved{
			Group: e.Group.Name,
			Gen:   e.Gen,
			Addrs: []vipctl.Address{AddressOnLink(e.Group, e.Group.Interface, e.Group.Addresses[0])},
		})
	}
	s.Advance(5 * time.Second)
	for _, g := range doc.Groups {
		if v := s.Group(g.Name); v.State != "active" {
			t.Fatalf("setup: status of group %s = %+v, want state active", g.Name, v)
		}
	}
	return s
}

// Two groups have the same link-local VIP on different interfaces. Moving one must close the fence
// and remove the address only on that group's interface.
func TestSameLinkLocalAddressOnTwoLinks(t *testing.T) {
	s := newGateway(t)
	red := netip.MustParseAddr("fe80::1%red")
	effects := s.EffectsDuring(func() {
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{
				Group:  "red",
				Owner:  s.Other.ID,
				Seen:   s.State.Assignments["red"].Epoch,
				Reason: fsm.ReasonMove,
			},
		})
		s.Advance(50 * time.Millisecond)
	})
	for _, e := range coretest.Effects[SetFence](effects) {
		if e.Until == 0 && !slices.Equal(e.Addrs, []netip.Addr{red}) {
			t.Errorf("moving group red closed the fence for %v, want only %v", e.Addrs, red)
		}
	}
	for _, e := range coretest.Removals(effects) {
		if len(e.Remove.Addrs) != 1 || e.Remove.Addrs[0].Link != "red" {
			t.Errorf("moving group red removed %v, want only the address on interface red", e.Remove.Addrs)
		}
	}
	if closed, _ := coretest.CountFenceUpdates(effects); closed == 0 || len(coretest.Removals(effects)) == 0 {
		t.Errorf("want the move of group red to close the fence and remove the address; effects: %+v", effects)
	}
	if v := s.Group("blue"); v.State != "active" {
		t.Errorf("status of group blue after group red moved = %+v, want state active", v)
	}
}

// A stale link-local address must be removed from its interface. The same address is not an orphan
// on an interface where a group holds it.
func TestLinkLocalOrphan(t *testing.T) {
	s := newGateway(t)
	reportOrphanOn := func(link string) []Ensure {
		orphans := []vipctl.Address{{Link: link, Prefix: netip.MustParsePrefix("fe80::1/64")}}
		return coretest.Effects[Ensure](s.ReplyToReconcile(func(Reconcile) ReconcileResult {
			return ReconcileResult{Orphans: orphans}
		}))
	}
	if got := reportOrphanOn("blue"); len(got) != 0 {
		t.Errorf("an orphan report for the VIP that group blue holds caused the requests %+v, want none", got)
	}
	got := reportOrphanOn("green")
	if len(got) != 1 || len(got[0].Remove.Addrs) != 1 || got[0].Remove.Addrs[0].Link != "green" {
		t.Errorf("an orphan on the unused interface green caused the requests %+v, want one removal from green", got)
	}
}
