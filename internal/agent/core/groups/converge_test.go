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

func missing(what Holding, err error) func(e Look) Seen {
	return func(e Look) Seen {
		return Seen{Groups: []Has{{Group: "web", Gen: e.Held[0].Gen, Missing: what, Err: err}}}
	}
}

// Something that was missing must be counted and announced again.
func TestMissingIsMended(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(20 * time.Second) // past the announcements of the takeover
	did := s.Looked(missing(Holding{At: []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr}}}, nil))
	if s.VIP().Mended != 1 || len(coretest.Effects[Announce](did)) != 1 {
		t.Fatalf("mended %d times, announced %+v; want both once", s.VIP().Mended, coretest.Effects[Announce](did))
	}
}

// If an address cannot be put back, another node must get the group.
func TestMissingThatStaysAway(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(time.Second)
	did := s.Looked(missing(Holding{At: []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr}}}, coretest.ErrKernel))
	if shut, _ := coretest.Shuts(did); shut != 1 || s.VIP().State == "active" {
		t.Fatalf("shut %d times, state %s; want it let go", shut, s.VIP().State)
	}
}

// If a route cannot be put in, the node may keep the group for a moment, but not for long.
func TestRouteThatCannotBePutIn(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(time.Second)
	route := missing(Holding{With: []Companion{fsm.Route{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"}}}, coretest.ErrKernel)
	looks := 0
	for ; s.VIP().State == "active"; looks++ {
		if s.Looked(route); looks > 10 {
			t.Fatal("held for ever")
		}
	}
	if looks < 3 {
		t.Fatalf("let go after %d looks", looks)
	}
}

// If an address of the document is on the host with our mark although no group holds it, it must be shut and removed.
// The fence may forget it only when it was seen to be gone.
func TestStray(t *testing.T) {
	s := coretest.NewSolo(t, time.Hour)
	s.Form(coretest.Document())
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Reason: fsm.ReasonFirst}})
	s.Attend(2 * coretest.Lease)
	at := vipctl.Address{Link: "eth0", Prefix: coretest.Addr}
	stray := func(Look) Seen { return Seen{Stray: []vipctl.Address{at}} }
	did := s.Looked(stray)
	off := coretest.Removals(did)
	if shut, _ := coretest.Shuts(did); shut != 1 || len(off) != 1 || !slices.Equal(off[0].Gone.At, []vipctl.Address{at}) || len(coretest.Effects[ClearFence](did)) != 0 {
		t.Fatalf("done about it: %+v; want it shut, then taken off", did)
	}
	did = s.Since(func() {
		s.Step(Has{Group: "web", Gen: off[0].Gen, Shut: s.Now})
		s.Attend(20 * time.Millisecond)
	})
	if got := coretest.Effects[ClearFence](did); len(got) != 1 || !slices.Equal(got[0].Addrs, []netip.Addr{coretest.Addr.Addr()}) {
		t.Fatalf("forgotten: %+v", got)
	}
	if s.VIP().Held {
		t.Fatal("held")
	}
}

// If such an address belongs to an open group that does not have it yet, it must be shut and removed without touching
// the others. One that is just joining or leaving the group must be left alone.
func TestStrayOfAnOpenGroup(t *testing.T) {
	stray := vipctl.Address{Link: "eth0", Prefix: coretest.OtherAddr}
	found := func(Look) Seen { return Seen{Stray: []vipctl.Address{stray}} }
	for name, tt := range map[string]struct {
		do   func(s *coretest.Solo)
		want int
	}{
		"the LAN is asked about it": {func(s *coretest.Solo) {
			s.Readdress(coretest.Addr, coretest.OtherAddr)
			all := coretest.Effects[Resolve](s.Did)
			s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
		}, 1},
		"it joins": {func(s *coretest.Solo) {
			s.Readdress(coretest.Addr, coretest.OtherAddr)
			all := coretest.Effects[Resolve](s.Did)
			s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
			asked := coretest.Effects[Probe](s.Did)
			s.Step(Probed{Group: "web", Gen: asked[len(asked)-1].Gen})
		}, 0},
	} {
		s := coretest.HoldingAll(t, coretest.Addr)
		tt.do(s)
		s.Served = len(s.Did) // nothing else is answered
		did := s.Looked(found)
		off := coretest.Removals(did)
		if shut, _ := coretest.Shuts(did); shut != tt.want || len(off) != tt.want || s.VIP().State != "active" {
			t.Errorf("%s: shut %d times, taken off %+v, state %s; want %d", name, shut, off, s.VIP().State, tt.want)
		}
		for _, e := range off {
			if !slices.Equal(e.Gone.At, []vipctl.Address{stray}) {
				t.Errorf("%s: takes off %v", name, e.At)
			}
		}
	}
}

// If an address that is held is on a second device too, it must be removed there. The kernel may remove it from the right
// device with it, so the same order must put it back.
func TestAddressOnTwoDevices(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(time.Second)
	at := vipctl.Address{Link: "eth1", Prefix: coretest.Addr}
	did := s.Looked(func(Look) Seen { return Seen{Stray: []vipctl.Address{at}} })
	got := coretest.Puts(did)
	if len(got) != 1 || !slices.Equal(got[0].Gone.At, []vipctl.Address{at}) || len(got[0].At) != 1 || got[0].At[0].Link != "eth0" {
		t.Fatalf("done about it: %+v", did)
	}
	if shut, _ := coretest.Shuts(did); shut != 0 || s.VIP().State != "active" {
		t.Fatalf("shut %d times, state %s", shut, s.VIP().State)
	}
}

// The result of a look must not count for a group that has opened since the look was asked for.
func TestStrayOfAnOlderLook(t *testing.T) {
	for name, p := range map[string]vipctl.Address{"in its place": {Link: "eth0", Prefix: coretest.Addr}, "on the device above": {Link: "qv-1", Prefix: coretest.Addr}} {
		s := coretest.NewSolo(t, time.Hour)
		s.Kernel = coretest.ErrKernel
		s.Form(coretest.Document())
		s.Attend(coretest.ConvergeEvery + coretest.Lease)
		asked := coretest.Effects[Look](s.Did)
		if len(asked) != 1 || len(asked[0].Held) != 0 {
			t.Fatalf("asked for %+v", asked)
		}
		s.Step(Leader{ID: s.Self.ID, Self: true, Term: 1})
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
		s.Attend(100 * time.Millisecond)
		did := s.Since(func() { s.Step(Seen{Stray: []vipctl.Address{p}}) })
		if s.VIP().State != "active" || len(coretest.Removals(did)) != 0 {
			t.Errorf("%s: state %s, taken off %+v", name, s.VIP().State, coretest.Removals(did))
		}
	}
}

// If a device is flushed, it loses many addresses at once. The host must be looked at at once, and then once more for
// those that were lost in the meantime.
func TestManyAddressesGone(t *testing.T) {
	s := coretest.HoldingAll(t, coretest.Addr, coretest.OtherAddr)
	s.Attend(time.Second)
	s.Kernel = coretest.ErrKernel // the test answers
	looks := func(do func()) int { return len(coretest.Effects[Look](s.Since(do))) }
	if once := looks(func() {
		for range 100 {
			s.Step(AddressGone{Link: "eth0", Addr: coretest.Addr.Addr()})
			s.Step(AddressGone{Link: "eth0", Addr: coretest.OtherAddr.Addr()})
		}
	}); once != 1 {
		t.Fatalf("looked %d times, want once", once)
	}
	if again := looks(func() { s.Step(Seen{}) }); again != 1 {
		t.Fatalf("looked %d times more, want once", again)
	}
	if again := looks(func() { s.Step(Seen{}) }); again != 0 {
		t.Fatalf("and %d times more", again)
	}
	if others := looks(func() { s.Step(AddressGone{Link: "eth0", Addr: coretest.ThirdAddr.Addr()}) }); others != 0 {
		t.Fatal("looked for an address that is not held")
	}
}

// The routes and rules of an open group may change. New ones must be put in, and those that the group no longer has
// must be removed, once each.
func TestRoutesChangeWhileOpen(t *testing.T) {
	route := func(i int) fsm.Route {
		return fsm.Route{To: netip.MustParsePrefix(fmt.Sprintf("192.0.%d.0/24", i)), Interface: "eth0"}
	}
	s := coretest.HoldingWeb(t)
	s.Attend(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Routes = []fsm.Route{route(1), route(2)}
	did := s.Since(func() { s.Replace(doc) })
	got := coretest.Puts(did)
	if len(got) != 1 || !slices.Equal(got[0].With, Companions(&doc.Groups[0])) || !got[0].Gone.Empty() {
		t.Fatalf("with two routes: %+v", got)
	}
	if shut, _ := coretest.Shuts(did); shut != 0 || s.VIP().State != "active" {
		t.Fatal("the group was let go for its routes")
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Routes = []fsm.Route{route(2), route(3)}
	got = coretest.Puts(s.Since(func() { s.Replace(doc) }))
	if len(got) != 1 || !slices.Equal(got[0].With, Companions(&doc.Groups[0])) || !slices.Equal(got[0].Gone.With, []Companion{route(1)}) {
		t.Fatalf("with one other: %+v", got)
	}
	s.Step(Has{Group: "web", Gen: got[0].Gen, Gone: got[0].Gone})
	off := coretest.Removals(s.Since(s.NameOther))
	if len(off) != 1 || !slices.Equal(off[0].Gone.With, Companions(&doc.Groups[0])) {
		t.Fatalf("taken off with the group: %+v", off)
	}
}

// A route whose source is an address of the group must wait for that address.
func TestRouteFromAnAddressToCome(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = []netip.Prefix{coretest.Addr, coretest.OtherAddr}
	doc.Groups[0].Routes = []fsm.Route{{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0", Source: coretest.OtherAddr.Addr()}}
	before := len(s.Did)
	s.Replace(doc)
	if got := coretest.Puts(s.Did[before:]); len(got) != 0 {
		t.Fatalf("put in before its source is there: %+v", got)
	}
	s.Attend(time.Second)
	got := coretest.Puts(s.Did[before:])
	if len(got) != 1 || !slices.Equal(got[0].With, Companions(&doc.Groups[0])) {
		t.Fatalf("put in with its source: %+v", got)
	}
}

// If only the settings of an address change on its device, it must be replaced there and not be let go.
func TestAddressStandsOtherwise(t *testing.T) {
	s := coretest.HoldingWeb(t)
	s.Attend(time.Second)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	spec := fsm.AddressSpec{Scope: fsm.ScopeLink}
	doc.Groups[0].Specs = map[netip.Addr]fsm.AddressSpec{coretest.Addr.Addr(): spec}
	before := len(s.Did)
	s.Replace(doc)
	all := coretest.Effects[Resolve](s.Did)
	s.Step(Resolved{Group: "web", Gen: all[len(all)-1].Gen, At: []vipctl.Address{AddressOn(doc.Groups[0], "eth0", coretest.Addr)}})
	got := coretest.Puts(s.Did[before:])
	if len(got) != 1 || !slices.Equal(got[0].At, []vipctl.Address{{Link: "eth0", Prefix: coretest.Addr, Spec: spec}}) {
		t.Fatalf("put: %+v", got)
	}
	s.Serve(coretest.Lease * 2)
	if shut, _ := coretest.Shuts(s.Did[before:]); shut != 0 || s.VIP().State != "active" {
		t.Fatalf("shut %d times, state %s", shut, s.VIP().State)
	}
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Specs = map[netip.Addr]fsm.AddressSpec{coretest.Addr.Addr(): {Interface: "eth1"}}
	before = len(s.Did)
	s.Replace(doc)
	if shut, _ := coretest.Shuts(s.Did[before:]); shut != 1 {
		t.Fatalf("with another device it is shut %d times, want once", shut)
	}
}

const refreshEvery = 3 * time.Second

// If the kernel does not keep the address on the host, the node cannot serve, however good its lease is. It must let
// the group go when two renewals of the lifetime fail in a row. A single failure must not matter.
func TestKernelThatDoesNotKeepTheAddress(t *testing.T) {
	answer := func(s *coretest.Solo, err error) {
		asked := coretest.Effects[Look](s.Did)
		s.Did, s.Served = nil, 0
		for _, e := range asked {
			s.Step(coretest.AllThere(e, err))
		}
	}
	pass := func(s *coretest.Solo) { s.Serve(refreshEvery + 100*time.Millisecond) }
	for name, tt := range map[string]struct {
		do   func(s *coretest.Solo)
		held bool
	}{
		"it fails once": {func(s *coretest.Solo) {
			pass(s)
			answer(s, coretest.ErrKernel)
			pass(s)
			answer(s, nil)
			pass(s)
			answer(s, coretest.ErrKernel)
		}, true},
		"it fails twice": {func(s *coretest.Solo) {
			pass(s)
			answer(s, nil)
			pass(s)
			answer(s, coretest.ErrKernel)
			pass(s)
			answer(s, coretest.ErrKernel)
		}, false},
		"an answer to an earlier tenure": {func(s *coretest.Solo) {
			pass(s)
			s.Step(Has{Group: "web", Gen: 1, Err: coretest.ErrKernel})
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := coretest.HoldingWeb(t)
			s.Did, s.Served, s.Kernel = nil, 0, coretest.ErrKernel
			tt.do(s)
			v := s.VIP()
			if held := v.State == "active"; held != tt.held || !tt.held && !strings.HasPrefix(v.Problem, election.UnfitKernel.String()) {
				t.Fatalf("held: %v, %s; want held: %v", held, v.Problem, tt.held)
			}
		})
	}
}
