package groups_test

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vipctl"
)

// Container interfaces appear and disappear by the hundred. They must cause no effects, log
// messages or retained state in the core.
func TestUnrelatedInterfacesAreIgnored(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(20 * time.Second)
	did := s.EffectsDuring(func() {
		for i := range 300 {
			name := fmt.Sprintf("veth%d", i)
			s.Step(LinkChanged{Name: name, MAC: "02:00:00:00:00:01"})
			s.Step(LinkChanged{Name: name, OK: true, MAC: "02:00:00:00:00:01"})
			s.Step(LinkChanged{Name: name, OK: true, MAC: "02:00:00:00:00:02"})
			s.Step(LinkChanged{Name: name, Deleted: true, MAC: "02:00:00:00:00:02"})
		}
	})
	if got := coretest.Effects[Log](did); len(got) > 0 {
		t.Errorf("%d lines of log, the first: %+v", len(got), got[0])
	}
	if got := coretest.Effects[ResolveLinks](did); len(got) > 0 {
		t.Errorf("the group's devices are looked for %d times", len(got))
	}
}

// A new interface may be the one that an unresolved group needs. The node must retry the lookup
// soon, but only once for many new interfaces.
func TestNewInterfaceTriggersResolve(t *testing.T) {
	s := coretest.NewOwner(t)
	asked := coretest.Effects[ResolveLinks](s.EffectsDuring(func() {
		s.Step(LinkChanged{Name: "eth0", Deleted: true})
	}))
	s.Step(LinksResolved{Group: "web", Gen: asked[0].Gen, Err: errors.New("no such device")})
	s.EffectCursor = len(s.Emitted)
	did := s.EffectsDuring(func() {
		for i := range 300 {
			s.Step(LinkChanged{Name: fmt.Sprintf("veth%d", i)})
			s.Step(LinkChanged{Name: fmt.Sprintf("veth%d", i), OK: true})
		}
		s.Advance(coretest.Lease)
	})
	if got := len(coretest.Effects[ResolveLinks](did)); got == 0 || got > 50 {
		t.Errorf("looked for a device %d times, want a few", got)
	}
}

// When the host's network moves to another interface while it holds the group, the VIP must be
// fenced off and removed from the old interface before it is installed on the new one.
func TestNetworkMovesToAnotherInterface(t *testing.T) {
	s := coretest.NewOwner(t)
	asked := coretest.Effects[ResolveLinks](s.ReplyToReconcile(func(Reconcile) ReconcileResult {
		return ReconcileResult{NetworksChanged: true}
	}))
	if len(asked) != 1 || len(asked[0].Current) != 1 || asked[0].Current[0].Link != "eth0" {
		t.Fatalf("asked %+v, want once, with the present device", asked)
	}
	s.EffectCursor = len(s.Emitted)
	did := s.EffectsDuring(func() {
		s.Step(coretest.ResolvedOn("br0", asked[0]))
		s.Advance(time.Second)
	})
	var order []string
	for _, e := range did {
		switch e := e.(type) {
		case SetFence:
			order = append(order, fmt.Sprintf("fence open %t", e.Until != 0))
		case Ensure:
			for _, p := range e.Remove.Addrs {
				order = append(order, "remove "+p.Link)
			}
			for _, p := range e.Addrs {
				order = append(order, "put "+p.Link)
			}
		}
	}
	if want := []string{"fence open false", "remove eth0", "fence open true",
		"put br0"}; !slices.Equal(slices.Compact(order)[:min(4, len(order))], want) {
		t.Errorf("did %q, want %q", order, want)
	}
	if v := s.VIP(); v.State != "active" {
		t.Errorf("the group is %+v", v)
	}
}

// A host that loses its own address but not its link keeps serving clients, and reports the
// problem.
func TestKeepsServingWithoutHostAddress(t *testing.T) {
	s := coretest.NewOwner(t)
	asked := coretest.Effects[ResolveLinks](s.ReplyToReconcile(func(Reconcile) ReconcileResult {
		return ReconcileResult{NetworksChanged: true}
	}))
	answer := coretest.ResolvedOn("eth0", asked[0])
	answer.KeptErr = errors.New("it stays")
	s.EffectCursor = len(s.Emitted)
	s.Step(answer)
	s.Advance(time.Second)
	if v := s.VIP(); v.State != "active" || !strings.Contains(v.Problem, "it stays") {
		t.Errorf("the group is %+v", v)
	}
}

// A lookup result from before an address change must be ignored. Otherwise the old address would be
// installed while the fence is open for the new one.
func TestOutdatedResolveResultIsIgnored(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Form(coretest.Document())
	s.FinishCleanup()
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	doc := coretest.Document()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.ReplaceConfig(doc)
	resolves := coretest.Effects[ResolveLinks](s.Emitted)
	if len(resolves) != 2 {
		t.Fatalf("asked %d times for the devices, want 2", len(resolves))
	}
	s.Step(coretest.ResolvedOn("eth0", resolves[0]))
	s.AdvanceWithoutInstall(time.Second)
	if got := coretest.Installs(s.Emitted); len(got) > 0 {
		t.Fatalf("binds %v by a reply for an older document", got)
	}
	s.Step(coretest.ResolvedOn("eth0", resolves[1]))
	s.AdvanceWithoutInstall(time.Second)
	got := coretest.Installs(s.Emitted)
	if len(got) != 1 || !slices.Equal(got[0].Addrs, []vipctl.Address{{Link: "eth0", Prefix: coretest.OtherAddr}}) {
		t.Fatalf("binds %v, want %s", got, coretest.OtherAddr)
	}
}

// When an interface's MAC address changes, its VIPs must be announced again. That is unnecessary
// when the MAC address is first learned.
func TestMACChangeTriggersAnnouncement(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(20 * time.Second)
	for _, tt := range []struct {
		link, mac string
		want      int
	}{
		{"eth0", "02:00:00:00:00:01", 0},
		{"eth0", "02:00:00:00:00:01", 0},
		{"eth0", coretest.OtherMAC, 1},
		{"eth1", coretest.OtherMAC, 0},
	} {
		if got := coretest.Effects[Announce](s.EffectsDuring(func() {
			s.Step(LinkChanged{Name: tt.link, OK: true,
				MAC: tt.mac})
		})); len(got) != tt.want {
			t.Errorf("%s has %s: announced %d times, want %d", tt.link, tt.mac, len(got), tt.want)
		}
	}
}

// If the configuration names no interface, the status must still say which one is down.
func TestStatusNamesDownInterface(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Step(LinkChanged{Name: "eth0"})
	if v := s.VIP(); !strings.Contains(v.Problem, "eth0 is down") {
		t.Errorf("the problem is %q", v.Problem)
	}
}
