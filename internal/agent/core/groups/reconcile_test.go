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

// reportMissing returns a reply to a Reconcile in which the resources of group web were missing,
// and their reinstallation had the result err.
func reportMissing(resources Resources, err error) func(e Reconcile) ReconcileResult {
	return func(e Reconcile) ReconcileResult {
		return ReconcileResult{Groups: []EnsureResult{{Group: "web", Gen: e.Want[0].Gen, Missing: resources, Err: err}}}
	}
}

// A repair must be counted, and the reinstalled address announced again.
func TestMissingAddressIsRepaired(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(20 * time.Second) // past the announcements of the takeover
	effects := s.ReplyToReconcile(reportMissing(Resources{
		Addrs: []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr}},
	}, nil))
	if s.VIP().Repairs != 1 || len(coretest.Effects[Announce](effects)) != 1 {
		t.Fatalf("after a missing address was reinstalled: Repairs = %d, announcements %+v; want 1 repair and 1 announcement",
			s.VIP().Repairs, coretest.Effects[Announce](effects))
	}
}

var missingAddress = Resources{Addrs: []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr}}}

// failRepairs answers each reconciliation with reply until the group is no longer active, and returns the
// time since the first answer.
func failRepairs(t *testing.T, s *coretest.SingleNode, reply func(Reconcile) ReconcileResult) time.Duration {
	t.Helper()
	effects := s.ReplyToReconcile(reply)
	began := s.Now
	for s.VIP().State == "active" && s.Now.Sub(began) < time.Minute {
		effects = s.ReplyToReconcile(reply)
	}
	if closed, _ := coretest.CountFenceUpdates(effects); closed != 1 {
		t.Fatalf("after a missing address could not be reinstalled: %d fence closes, want 1", closed)
	}
	return s.Now.Sub(began)
}

// If a missing address cannot be reinstalled for a lease, the group must move to another node.
func TestFailedRepairReleasesGroup(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	took := failRepairs(t, s, reportMissing(missingAddress, coretest.ErrKernel))
	if limit := coretest.Lease + 200*time.Millisecond; took < coretest.Lease || took > limit {
		t.Errorf("the group was released %v after the first failed repair, want %v to %v", took, coretest.Lease, limit)
	}
}

// NetworkManager disables IPv6 for a moment when it reconfigures an interface.
func TestFailedRepairIsRetried(t *testing.T) {
	s := coretest.NewOwner(t)
	for range 2 {
		s.Advance(time.Second)
		s.ReplyToReconcile(reportMissing(missingAddress, coretest.ErrKernel))
		s.ReplyToReconcile(reportMissing(missingAddress, nil))
		if v := s.VIP(); v.State != "active" {
			t.Fatalf("after one failed repair and a successful one, state = %q, want active", v.State)
		}
		s.KernelErr = nil
	}
}

func TestBackoffEndsWithItsCause(t *testing.T) {
	for _, seesCause := range []bool{true, false} {
		s := coretest.NewOwner(t)
		s.Advance(time.Second)
		failRepairs(t, s, func(e Reconcile) ReconcileResult {
			result := reportMissing(missingAddress, coretest.ErrKernel)(e)
			if seesCause {
				result.Uninstallable = map[string]error{"web": coretest.ErrKernel}
			}
			return result
		})
		s.ReplyToReconcile(func(Reconcile) ReconcileResult { return ReconcileResult{} })
		if got := s.NextGroupState().Unfit; (got == 0) != seesCause {
			t.Errorf("the node saw the cause and its end: %v; it reports %q, want a reason only if it did not", seesCause, got)
		}
	}
}

// If a route cannot be installed, the node may keep the group only briefly.
func TestRouteInstallFailure(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	routeFails := reportMissing(Resources{
		RoutesAndRules: []RouteOrRule{fsm.Route{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"}},
	}, coretest.ErrKernel)
	passes := 0
	for ; s.VIP().State == "active"; passes++ {
		s.ReplyToReconcile(routeFails)
		if passes > 10 {
			t.Fatalf("the group is still active after %d failed attempts to install its route, want it released",
				passes)
		}
	}
	if passes < 3 {
		t.Fatalf("the group was released after %d failed attempts to install its route, want at least 3 attempts",
			passes)
	}
}

// A VIP that quorate installed but no group holds must be fenced off and removed. Its fence entry
// may be deleted only once the removal is confirmed.
func TestOrphanIsRemoved(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Reason: fsm.ReasonFirstOwner}})
	s.Advance(2 * coretest.Lease)
	orphan := vipctl.Address{Link: "eth0", Prefix: coretest.Addr}
	reportOrphan := func(Reconcile) ReconcileResult { return ReconcileResult{Orphans: []vipctl.Address{orphan}} }
	effects := s.ReplyToReconcile(reportOrphan)
	removals := coretest.Removals(effects)
	if closed, _ := coretest.CountFenceUpdates(effects); closed != 1 || len(removals) != 1 ||
		!slices.Equal(removals[0].Remove.Addrs, []vipctl.Address{orphan}) ||
		len(coretest.Effects[ClearFence](effects)) != 0 {
		t.Fatalf("effects for an orphaned VIP = %+v, want one fence close, one removal of that VIP and no ClearFence yet",
			effects)
	}
	effects = s.EffectsDuring(func() {
		s.Step(EnsureResult{Group: "web", Gen: removals[0].Gen, FenceClosedAt: s.Now})
		s.Advance(20 * time.Millisecond)
	})
	if got := coretest.Effects[ClearFence](effects); len(got) != 1 ||
		!slices.Equal(got[0].Addrs, []netip.Addr{coretest.Addr.Addr()}) {
		t.Fatalf("after the orphan's removal was confirmed, ClearFence effects = %+v, want one for the orphan", got)
	}
	if s.VIP().Held {
		t.Fatal("after the orphan's removal, the status has Held = true, want false")
	}
}

// An orphan that belongs to an open group but has not joined it yet must be fenced off and removed
// without affecting the other addresses. An address that is currently joining or leaving must not
// be touched.
func TestOrphanOfOpenGroup(t *testing.T) {
	orphan := vipctl.Address{Link: "eth0", Prefix: coretest.OtherAddr}
	reportOrphan := func(Reconcile) ReconcileResult { return ReconcileResult{Orphans: []vipctl.Address{orphan}} }
	for name, tt := range map[string]struct {
		do   func(s *coretest.SingleNode)
		want int
	}{
		"the orphan is being probed": {func(s *coretest.SingleNode) {
			s.SetAddresses(coretest.Addr, coretest.OtherAddr)
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
		}, 1},
		"the orphan is being installed": {func(s *coretest.SingleNode) {
			s.SetAddresses(coretest.Addr, coretest.OtherAddr)
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
			probes := coretest.Effects[Probe](s.Emitted)
			s.Step(Probed{Group: "web", Gen: probes[len(probes)-1].Gen})
		}, 0},
	} {
		s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
		tt.do(s)
		s.EffectCursor = len(s.Emitted) // leave the pending requests without a result
		effects := s.ReplyToReconcile(reportOrphan)
		removals := coretest.Removals(effects)
		if closed, _ := coretest.CountFenceUpdates(effects); closed != tt.want || len(removals) != tt.want ||
			s.VIP().State != "active" {
			t.Errorf("%s: %d fence closes, removals %+v, state %q; want %d of each and state active",
				name, closed, removals, s.VIP().State, tt.want)
		}
		for _, e := range removals {
			if !slices.Equal(e.Remove.Addrs, []vipctl.Address{orphan}) {
				t.Errorf("%s: the removal covers %v, want only the orphan %v", name, e.Remove.Addrs, orphan)
			}
		}
	}
}

// A held address that also appears on a second interface must be removed there. The kernel may
// remove it from the correct interface too, so the same request must reinstall it.
func TestAddressOnTwoInterfaces(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	duplicate := vipctl.Address{Link: "eth1", Prefix: coretest.Addr}
	effects := s.ReplyToReconcile(func(Reconcile) ReconcileResult {
		return ReconcileResult{Orphans: []vipctl.Address{duplicate}}
	})
	got := coretest.Installs(effects)
	if len(got) != 1 || !slices.Equal(got[0].Remove.Addrs, []vipctl.Address{duplicate}) || len(got[0].Addrs) != 1 ||
		got[0].Addrs[0].Link != "eth0" {
		t.Fatalf("effects for a duplicate of the VIP on eth1 = %+v, "+
			"want one request that removes it there and reinstalls it on eth0", effects)
	}
	if closed, _ := coretest.CountFenceUpdates(effects); closed != 0 || s.VIP().State != "active" {
		t.Fatalf("after a duplicate of the VIP was found: %d fence closes, state %q; want 0 and active",
			closed, s.VIP().State)
	}
}

// The result of a reconciliation must not apply to a group that opened after the reconciliation was
// requested.
func TestOutdatedOrphanReportIsIgnored(t *testing.T) {
	for name, p := range map[string]vipctl.Address{
		"orphan on the group's interface":   {Link: "eth0", Prefix: coretest.Addr},
		"orphan on a virtual MAC interface": {Link: "qv-1", Prefix: coretest.Addr},
	} {
		s := coretest.NewSingleNode(t, time.Hour)
		s.KernelErr = coretest.ErrKernel
		s.Form(coretest.Document())
		s.Advance(coretest.ReconcileInterval + coretest.Lease)
		requests := coretest.Effects[Reconcile](s.Emitted)
		if len(requests) != 1 || len(requests[0].Want) != 0 {
			t.Fatalf("setup: Reconcile requests before the assignment = %+v, want one without groups", requests)
		}
		s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
		s.Advance(100 * time.Millisecond)
		effects := s.EffectsDuring(func() { s.Step(ReconcileResult{Orphans: []vipctl.Address{p}}) })
		if s.VIP().State != "active" || len(coretest.Removals(effects)) != 0 {
			t.Errorf("%s, reported by an outdated reconciliation: state %q, removals %+v; want active and none",
				name, s.VIP().State, coretest.Removals(effects))
		}
	}
}

// Flushing an interface removes many addresses at once. The host must be reconciled immediately,
// and once more for the addresses lost in the meantime.
func TestManyAddressesGone(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
	s.Advance(time.Second)
	s.KernelErr = coretest.ErrKernel // the test replies to Reconcile itself
	countReconciles := func(do func()) int { return len(coretest.Effects[Reconcile](s.EffectsDuring(do))) }
	if got := countReconciles(func() {
		for range 100 {
			s.Step(AddressRemoved{Link: "eth0", Addr: coretest.Addr.Addr()})
			s.Step(AddressRemoved{Link: "eth0", Addr: coretest.OtherAddr.Addr()})
		}
	}); got != 1 {
		t.Fatalf("200 AddressRemoved events caused %d Reconcile requests, want 1", got)
	}
	if got := countReconciles(func() { s.Step(ReconcileResult{}) }); got != 1 {
		t.Fatalf("the first result after further AddressRemoved events caused %d Reconcile requests, want 1", got)
	}
	if got := countReconciles(func() { s.Step(ReconcileResult{}) }); got != 0 {
		t.Fatalf("the second result, with no AddressRemoved event in between, caused %d Reconcile requests, want 0",
			got)
	}
	notHeld := AddressRemoved{Link: "eth0", Addr: coretest.ThirdAddr.Addr()}
	if got := countReconciles(func() { s.Step(notHeld) }); got != 0 {
		t.Fatalf("the removal of an address that is not held caused %d Reconcile requests, want 0", got)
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
	effects := s.EffectsDuring(func() { s.ReplaceConfig(doc) })
	got := coretest.Installs(effects)
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) ||
		!got[0].Remove.IsEmpty() {
		t.Fatalf("installs after two routes were added = %+v, want one with both routes that removes nothing", got)
	}
	if closed, _ := coretest.CountFenceUpdates(effects); closed != 0 || s.VIP().State != "active" {
		t.Fatalf("after two routes were added: %d fence closes, state %q; want 0 and active", closed, s.VIP().State)
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Routes = []fsm.Route{route(2), route(3)}
	got = coretest.Installs(s.EffectsDuring(func() { s.ReplaceConfig(doc) }))
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) ||
		!slices.Equal(got[0].Remove.RoutesAndRules, []RouteOrRule{route(1)}) {
		t.Fatalf("installs after one route was replaced = %+v, want one with the current routes that removes %v",
			got, route(1))
	}
	s.Step(EnsureResult{Group: "web", Gen: got[0].Gen, Removed: got[0].Remove})
	removals := coretest.Removals(s.EffectsDuring(s.AssignToOther))
	if len(removals) != 1 || !slices.Equal(removals[0].Remove.RoutesAndRules, RoutesAndRules(&doc.Groups[0])) {
		t.Fatalf("removals after the group moved away = %+v, want one with exactly the current routes", removals)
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
		t.Fatalf("installs before the route's source VIP has joined = %+v, want none", got)
	}
	s.Advance(time.Second)
	got := coretest.Installs(s.Emitted[before:])
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) {
		t.Fatalf("installs once the route's source VIP joins = %+v, want one that includes the route", got)
	}
}

// A new route must wait for the VIP whose subnet contains its next hop, because the kernel may
// reject it until then. A route that is already installed must stay.
func TestRouteWaitsForSubnetOfNextHop(t *testing.T) {
	route := func(to string) fsm.Route {
		return fsm.Route{To: netip.MustParsePrefix(to), Via: netip.MustParseAddr("10.7.0.1")}
	}
	s := coretest.NewOwner(t)
	s.Advance(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Routes = []fsm.Route{route("192.0.2.0/24")}
	s.ReplaceConfig(doc)
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = []netip.Prefix{coretest.Addr, netip.MustParsePrefix("10.7.0.200/24")}
	doc.Groups[0].Routes = []fsm.Route{route("192.0.2.0/24"), route("192.0.3.0/24")}
	if got := coretest.Installs(s.EffectsDuring(func() { s.ReplaceConfig(doc) })); len(got) != 0 {
		t.Fatalf("installs before the VIP in the next hop's subnet has joined = %+v, want none", got)
	}
	got := coretest.Installs(s.EffectsDuring(func() { s.Advance(time.Second) }))
	if len(got) != 1 || !slices.Equal(got[0].RoutesAndRules, RoutesAndRules(&doc.Groups[0])) {
		t.Fatalf("installs once the VIP joins = %+v, want one with both routes", got)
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
		t.Fatalf("installs after the address's scope changed = %+v, want one with the address on eth0 and the new scope",
			got)
	}
	s.AdvanceWithoutInstall(coretest.Lease * 2)
	if closed, _ := coretest.CountFenceUpdates(s.Emitted[before:]); closed != 0 || s.VIP().State != "active" {
		t.Fatalf("after the address's scope changed: %d fence closes, state %q; want 0 and active",
			closed, s.VIP().State)
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Specs = map[netip.Addr]fsm.AddressSpec{coretest.Addr.Addr(): {Interface: "eth1"}}
	before = len(s.Emitted)
	s.ReplaceConfig(doc)
	if closed, _ := coretest.CountFenceUpdates(s.Emitted[before:]); closed != 1 {
		t.Fatalf("after the address's interface changed, the fence was closed %d times, want 1", closed)
	}
}

const refreshInterval = 3 * time.Second

// A node whose kernel fails to keep the address installed cannot serve, even with a valid lease. It
// must release the group after two consecutive failed lifetime refreshes, but tolerate a single
// failure.
func TestRepeatedRefreshFailureReleasesGroup(t *testing.T) {
	reply := func(s *coretest.SingleNode, err error) {
		requests := coretest.Effects[Reconcile](s.Emitted)
		s.Emitted = nil
		s.EffectCursor = 0
		for _, e := range requests {
			s.Step(coretest.AllPresent(e, err))
		}
	}
	awaitRefresh := func(s *coretest.SingleNode) { s.AdvanceWithoutInstall(refreshInterval + 100*time.Millisecond) }
	for name, tt := range map[string]struct {
		do   func(s *coretest.SingleNode)
		held bool
	}{
		"isolated failures": {func(s *coretest.SingleNode) {
			awaitRefresh(s)
			reply(s, coretest.ErrKernel)
			awaitRefresh(s)
			reply(s, nil)
			awaitRefresh(s)
			reply(s, coretest.ErrKernel)
		}, true},
		"two consecutive failures": {func(s *coretest.SingleNode) {
			awaitRefresh(s)
			reply(s, nil)
			awaitRefresh(s)
			reply(s, coretest.ErrKernel)
			awaitRefresh(s)
			reply(s, coretest.ErrKernel)
		}, false},
		"failure of an outdated request": {func(s *coretest.SingleNode) {
			awaitRefresh(s)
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
				!tt.held && !strings.HasPrefix(v.Problem, election.UnfitKernelRefused.String()) {
				t.Fatalf("after the lifetime refreshes, group active = %t with problem %q; "+
					"want active = %t, and the problem %q if released", held, v.Problem, tt.held,
					election.UnfitKernelRefused)
			}
		})
	}
}
