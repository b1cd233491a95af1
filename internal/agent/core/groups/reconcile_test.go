package groups_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vipctl"
)

func missing(what Resources, err error) func(e Reconcile) ReconcileResult {
	return func(e Reconcile) ReconcileResult {
		return ReconcileResult{Groups: []EnsureResult{{Group: "web", Gen: e.Want[0].Gen, Missing: what, Err: err}}}
	}
}

// A repair must be counted, and the reinstalled address announced again.
func TestMissingAddressIsRepaired(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(20 * time.Second) // past the announcements of the takeover
	did := s.ReplyToReconcile(missing(Resources{Addrs: []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr}}}, nil))
	if s.VIP().Repairs != 1 || len(coretest.Effects[Announce](did)) != 1 {
		t.Fatalf("mended %d times, announced %+v; want both once", s.VIP().Repairs, coretest.Effects[Announce](did))
	}
}

// If a missing address cannot be reinstalled, the group must move to another node.
func TestFailedRepairReleasesGroup(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	did := s.ReplyToReconcile(missing(Resources{Addrs: []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr}}},
		coretest.ErrKernel))
	if shut, _ := coretest.CountFenceUpdates(did); shut != 1 || s.VIP().State == "active" {
		t.Fatalf("shut %d times, state %s; want it let go", shut, s.VIP().State)
	}
}

// If a route cannot be installed, the node may keep the group only briefly.
func TestRouteInstallFailure(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	route := missing(Resources{
		RoutesAndRules: []RouteOrRule{fsm.Route{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"}},
	}, coretest.ErrKernel)
	looks := 0
	for ; s.VIP().State == "active"; looks++ {
		if s.ReplyToReconcile(route); looks > 10 {
			t.Fatal("held for ever")
		}
	}
	if looks < 3 {
		t.Fatalf("let go after %d looks", looks)
	}
}

// A VIP that quorate installed but no group holds must be fenced off and removed. Its fence entry
// may be deleted only once the removal is confirmed.
func TestOrphanIsRemoved(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Reason: fsm.ReasonFirst}})
	s.Advance(2 * coretest.Lease)
	at := vipctl.Address{Link: "eth0", Prefix: coretest.Addr}
	stray := func(Reconcile) ReconcileResult { return ReconcileResult{Orphans: []vipctl.Address{at}} }
	did := s.ReplyToReconcile(stray)
	off := coretest.Removals(did)
	if shut, _ := coretest.CountFenceUpdates(did); shut != 1 || len(off) != 1 ||
		!slices.Equal(off[0].Remove.Addrs, []vipctl.Address{at}) || len(coretest.Effects[ClearFence](did)) != 0 {
		t.Fatalf("done about it: %+v; want it shut, then taken off", did)
	}
	did = s.EffectsDuring(func() {
		s.Step(EnsureResult{Group: "web", Gen: off[0].Gen, FenceClosedAt: s.Now})
		s.Advance(20 * time.Millisecond)
	})
	if got := coretest.Effects[ClearFence](did); len(got) != 1 ||
		!slices.Equal(got[0].Addrs, []netip.Addr{coretest.Addr.Addr()}) {
		t.Fatalf("forgotten: %+v", got)
	}
	if s.VIP().Held {
		t.Fatal("held")
	}
}

// An orphan that belongs to an open group but has not joined it yet must be fenced off and removed
// without affecting the other addresses. An address that is currently joining or leaving must not
// be touched.
func TestOrphanOfOpenGroup(t *testing.T) {
	stray := vipctl.Address{Link: "eth0", Prefix: coretest.OtherAddr}
	found := func(Reconcile) ReconcileResult { return ReconcileResult{Orphans: []vipctl.Address{stray}} }
	for name, tt := range map[string]struct {
		do   func(s *coretest.SingleNode)
		want int
	}{
		"the LAN is asked about it": {func(s *coretest.SingleNode) {
			s.SetAddresses(coretest.Addr, coretest.OtherAddr)
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
		}, 1},
		"it joins": {func(s *coretest.SingleNode) {
			s.SetAddresses(coretest.Addr, coretest.OtherAddr)
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
			asked := coretest.Effects[Probe](s.Emitted)
			s.Step(Probed{Group: "web", Gen: asked[len(asked)-1].Gen})
		}, 0},
	} {
		s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
		tt.do(s)
		s.EffectCursor = len(s.Emitted) // nothing else is answered
		did := s.ReplyToReconcile(found)
		off := coretest.Removals(did)
		if shut, _ := coretest.CountFenceUpdates(did); shut != tt.want || len(off) != tt.want ||
			s.VIP().State != "active" {
			t.Errorf("%s: shut %d times, taken off %+v, state %s; want %d", name, shut, off, s.VIP().State, tt.want)
		}
		for _, e := range off {
			if !slices.Equal(e.Remove.Addrs, []vipctl.Address{stray}) {
				t.Errorf("%s: takes off %v", name, e.Addrs)
			}
		}
	}
}

// A held address that also appears on a second interface must be removed there. The kernel may
// remove it from the correct interface too, so the same request must reinstall it.
func TestAddressOnTwoInterfaces(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	at := vipctl.Address{Link: "eth1", Prefix: coretest.Addr}
	did := s.ReplyToReconcile(func(Reconcile) ReconcileResult { return ReconcileResult{Orphans: []vipctl.Address{at}} })
	got := coretest.Installs(did)
	if len(got) != 1 || !slices.Equal(got[0].Remove.Addrs, []vipctl.Address{at}) || len(got[0].Addrs) != 1 ||
		got[0].Addrs[0].Link != "eth0" {
		t.Fatalf("done about it: %+v", did)
	}
	if shut, _ := coretest.CountFenceUpdates(did); shut != 0 || s.VIP().State != "active" {
		t.Fatalf("shut %d times, state %s", shut, s.VIP().State)
	}
}

// The result of a reconciliation must not apply to a group that opened after the reconciliation was
// requested.
func TestOutdatedOrphanReportIsIgnored(t *testing.T) {
	for name, p := range map[string]vipctl.Address{
		"in its place":        {Link: "eth0", Prefix: coretest.Addr},
		"on the device above": {Link: "qv-1", Prefix: coretest.Addr},
	} {
		s := coretest.NewSingleNode(t, time.Hour)
		s.KernelErr = coretest.ErrKernel
		s.Form(coretest.Document())
		s.Advance(coretest.ReconcileInterval + coretest.Lease)
		asked := coretest.Effects[Reconcile](s.Emitted)
		if len(asked) != 1 || len(asked[0].Want) != 0 {
			t.Fatalf("asked for %+v", asked)
		}
		s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
		s.Advance(100 * time.Millisecond)
		did := s.EffectsDuring(func() { s.Step(ReconcileResult{Orphans: []vipctl.Address{p}}) })
		if s.VIP().State != "active" || len(coretest.Removals(did)) != 0 {
			t.Errorf("%s: state %s, taken off %+v", name, s.VIP().State, coretest.Removals(did))
		}
	}
}

// Flushing an interface removes many addresses at once. The host must be reconciled immediately,
// and once more for the addresses lost in the meantime.
func TestManyAddressesGone(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
	s.Advance(time.Second)
	s.KernelErr = coretest.ErrKernel // the test answers
	looks := func(do func()) int { return len(coretest.Effects[Reconcile](s.EffectsDuring(do))) }
	if once := looks(func() {
		for range 100 {
			s.Step(AddressRemoved{Link: "eth0", Addr: coretest.Addr.Addr()})
			s.Step(AddressRemoved{Link: "eth0", Addr: coretest.OtherAddr.Addr()})
		}
	}); once != 1 {
		t.Fatalf("looked %d times, want once", once)
	}
	if again := looks(func() { s.Step(ReconcileResult{}) }); again != 1 {
		t.Fatalf("looked %d times more, want once", again)
	}
	if again := looks(func() { s.Step(ReconcileResult{}) }); again != 0 {
		t.Fatalf("and %d times more", again)
	}
	if others := looks(func() { s.Step(AddressRemoved{Link: "eth0", Addr: coretest.ThirdAddr.Addr()}) }); others != 0 {
		t.Fatal("looked for an address that is not held")
	}
}

// When the routes and rules of an open group change, each new one must be installed once and each
// obsolete one removed once.
func TestRoutesChangeWhileOpen(t *testing.T) {
	route := func(i int) fsm.Route {
		return fsm.Route{To: netip.MustParsePrefix(fmt.Sprintf("192.0.%d.0/24", i)), Interface: "eth0"}
	}
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Routes = []fsm.Route{route(1), route(2)}
	did := s.EffectsDuring(func() { s.ReplaceConfig(doc) })
	got := coretest.Installs(did)
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) ||
		!got[0].Remove.IsEmpty() {
		t.Fatalf("with two routes: %+v", got)
	}
	if shut, _ := coretest.CountFenceUpdates(did); shut != 0 || s.VIP().State != "active" {
		t.Fatal("the group was let go for its routes")
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Routes = []fsm.Route{route(2), route(3)}
	got = coretest.Installs(s.EffectsDuring(func() { s.ReplaceConfig(doc) }))
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) ||
		!slices.Equal(got[0].Remove.RoutesAndRules, []RouteOrRule{route(1)}) {
		t.Fatalf("with one other: %+v", got)
	}
	s.Step(EnsureResult{Group: "web", Gen: got[0].Gen, Removed: got[0].Remove})
	off := coretest.Removals(s.EffectsDuring(s.AssignToOther))
	if len(off) != 1 || !slices.Equal(off[0].Remove.RoutesAndRules, RoutesAndRules(&doc.Groups[0])) {
		t.Fatalf("taken off with the group: %+v", off)
	}
}

// A route whose source is one of the group's VIPs must not be installed before that VIP.
func TestRouteWaitsForSourceAddress(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = []netip.Prefix{coretest.Addr, coretest.OtherAddr}
	doc.Groups[0].Routes = []fsm.Route{
		{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0", Source: coretest.OtherAddr.Addr()},
	}
	before := len(s.Emitted)
	s.ReplaceConfig(doc)
	if got := coretest.Installs(s.Emitted[before:]); len(got) != 0 {
		t.Fatalf("put in before its source is there: %+v", got)
	}
	s.Advance(time.Second)
	got := coretest.Installs(s.Emitted[before:])
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) {
		t.Fatalf("put in with its source: %+v", got)
	}
}

// If only the settings of an address change, it must be replaced on its interface without being
// released.
func TestAddressSettingsChangeInPlace(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	spec := fsm.AddressSpec{Scope: fsm.ScopeLink}
	doc.Groups[0].Specs = map[netip.Addr]fsm.AddressSpec{coretest.Addr.Addr(): spec}
	before := len(s.Emitted)
	s.ReplaceConfig(doc)
	all := coretest.Effects[ResolveLinks](s.Emitted)
	s.Step(LinksResolved{
		Group: "web",
		Gen:   all[len(all)-1].Gen,
		Addrs: []vipctl.Address{AddressOnLink(doc.Groups[0], "eth0", coretest.Addr)},
	})
	got := coretest.Installs(s.Emitted[before:])
	if len(got) != 1 || !slices.Equal(got[0].Addrs,
		[]vipctl.Address{{Link: "eth0", Prefix: coretest.Addr, Spec: spec}}) {
		t.Fatalf("put: %+v", got)
	}
	s.AdvanceWithoutInstall(coretest.Lease * 2)
	if shut, _ := coretest.CountFenceUpdates(s.Emitted[before:]); shut != 0 || s.VIP().State != "active" {
		t.Fatalf("shut %d times, state %s", shut, s.VIP().State)
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Specs = map[netip.Addr]fsm.AddressSpec{coretest.Addr.Addr(): {Interface: "eth1"}}
	before = len(s.Emitted)
	s.ReplaceConfig(doc)
	if shut, _ := coretest.CountFenceUpdates(s.Emitted[before:]); shut != 1 {
		t.Fatalf("with another device it is shut %d times, want once", shut)
	}
}

const refreshInterval = 3 * time.Second

// A node whose kernel fails to keep the address installed cannot serve, even with a valid lease. It
// must release the group after two consecutive failed lifetime refreshes, but tolerate a single
// failure.
func TestRepeatedRefreshFailureReleasesGroup(t *testing.T) {
	answer := func(s *coretest.SingleNode, err error) {
		asked := coretest.Effects[Reconcile](s.Emitted)
		s.Emitted = nil
		s.EffectCursor = 0
		for _, e := range asked {
			s.Step(coretest.AllPresent(e, err))
		}
	}
	pass := func(s *coretest.SingleNode) { s.AdvanceWithoutInstall(refreshInterval + 100*time.Millisecond) }
	for name, tt := range map[string]struct {
		do   func(s *coretest.SingleNode)
		held bool
	}{
		"it fails once": {func(s *coretest.SingleNode) {
			pass(s)
			answer(s, coretest.ErrKernel)
			pass(s)
			answer(s, nil)
			pass(s)
			answer(s, coretest.ErrKernel)
		}, true},
		"it fails twice": {func(s *coretest.SingleNode) {
			pass(s)
			answer(s, nil)
			pass(s)
			answer(s, coretest.ErrKernel)
			pass(s)
			answer(s, coretest.ErrKernel)
		}, false},
		"an answer to an earlier tenure": {func(s *coretest.SingleNode) {
			pass(s)
			s.Step(EnsureResult{Group: "web", Gen: 1, Err: coretest.ErrKernel})
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := coretest.NewOwner(t)
			s.Emitted = nil
			s.EffectCursor = 0
			s.KernelErr = coretest.ErrKernel
			tt.do(s)
			v := s.VIP()
			if held := v.State == "active"; held != tt.held ||
				!tt.held && !strings.HasPrefix(v.Problem, election.UnfitKernel.String()) {
				t.Fatalf("held: %v, %s; want held: %v", held, v.Problem, tt.held)
			}
		})
	}
}
