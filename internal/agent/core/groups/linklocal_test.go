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

// newGateway returns a node that is the gateway of two LANs by one link-local address.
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
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	}
	s.FinishCleanup()
	asked := coretest.Effects[ResolveLinks](s.Emitted)
	s.EffectCursor = len(s.Emitted) // Attend knows one device
	for _, e := range asked {
		s.Step(LinksResolved{
			Group: e.Group.Name,
			Gen:   e.Gen,
			Addrs: []vipctl.Address{AddressOnLink(e.Group, e.Group.Interface, e.Group.Addresses[0])},
		})
	}
	s.Advance(5 * time.Second)
	for _, g := range doc.Groups {
		if v := s.Group(g.Name); v.State != "active" {
			t.Fatalf("%s is %+v", g.Name, v)
		}
	}
	return s
}

// TestSameLinkLocalAddressOnTwoLinks: each group opens and shuts its own address, and removes it
// from its own device.
func TestSameLinkLocalAddressOnTwoLinks(t *testing.T) {
	s := newGateway(t)
	red := netip.MustParseAddr("fe80::1%red")
	did := s.EffectsDuring(func() {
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
	for _, e := range coretest.Effects[SetFence](did) {
		if e.Until == 0 && !slices.Equal(e.Addrs, []netip.Addr{red}) {
			t.Errorf("it shuts %v", e.Addrs)
		}
	}
	for _, e := range coretest.Removals(did) {
		if len(e.Remove.Addrs) != 1 || e.Remove.Addrs[0].Link != "red" {
			t.Errorf("it removes %v", e.Remove.Addrs)
		}
	}
	if shut, _ := coretest.CountFenceUpdates(did); shut == 0 || len(coretest.Removals(did)) == 0 {
		t.Errorf("it keeps what another node has: %+v", did)
	}
	if v := s.Group("blue"); v.State != "active" {
		t.Errorf("the other group is %+v", v)
	}
}

// TestLinkLocalOrphan: an address that was left on one link is taken off there, and one that a
// group has on its link is none.
func TestLinkLocalOrphan(t *testing.T) {
	s := newGateway(t)
	on := func(link string) []vipctl.Address {
		return []vipctl.Address{{Link: link, Prefix: netip.MustParsePrefix("fe80::1/64")}}
	}
	if did := s.ReplyToReconcile(func(Reconcile) ReconcileResult { return ReconcileResult{Orphans: on("blue")} }); len(coretest.Effects[Ensure](did)) != 0 {
		t.Errorf("an address that is held is taken off: %+v", did)
	}
	did := coretest.Effects[Ensure](s.ReplyToReconcile(func(Reconcile) ReconcileResult {
		return ReconcileResult{Orphans: on("green")}
	}))
	if len(did) != 1 || len(did[0].Remove.Addrs) != 1 || did[0].Remove.Addrs[0].Link != "green" {
		t.Errorf("an address that is not held: %+v", did)
	}
}
