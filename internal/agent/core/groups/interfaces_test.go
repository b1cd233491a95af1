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
	effects := s.EffectsDuring(func() {
		for i := range 300 {
			name := fmt.Sprintf("veth%d", i)
			s.Step(LinkChanged{Name: name, MAC: "02:00:00:00:00:01"})
			s.Step(LinkChanged{Name: name, OK: true, MAC: "02:00:00:00:00:01"})
			s.Step(LinkChanged{Name: name, OK: true, MAC: "02:00:00:00:00:02"})
			s.Step(LinkChanged{Name: name, Deleted: true, MAC: "02:00:00:00:00:02"})
		}
	})
	if got := coretest.Effects[Log](effects); len(got) > 0 {
		t.Errorf("changes of unrelated interfaces caused %d log messages, want none; the first: %+v", len(got), got[0])
	}
	if got := coretest.Effects[ResolveLinks](effects); len(got) > 0 {
		t.Errorf("changes of unrelated interfaces caused %d ResolveLinks requests, want none", len(got))
	}
}

// A new interface may be the one that an unresolved group needs. The node must retry the lookup
// soon, but only once for many new interfaces.
func TestNewInterfaceTriggersResolve(t *testing.T) {
	s := coretest.NewOwner(t)
	lookups := coretest.Effects[ResolveLinks](s.EffectsDuring(func() {
		s.Step(LinkChanged{Name: "eth0", Deleted: true})
	}))
	s.Step(LinksResolved{Group: "web", Gen: lookups[0].Gen, Err: errors.New("no such device")})
	s.EffectCursor = len(s.Emitted)
	effects := s.EffectsDuring(func() {
		for i := range 300 {
			s.Step(LinkChanged{Name: fmt.Sprintf("veth%d", i)})
			s.Step(LinkChanged{Name: fmt.Sprintf("veth%d", i), OK: true})
		}
		s.Advance(coretest.Lease)
	})
	if got := len(coretest.Effects[ResolveLinks](effects)); got == 0 || got > 50 {
		t.Errorf("300 new interfaces caused %d ResolveLinks requests, want 1 to 50", got)
	}
}

// When the host's network moves to another interface while it holds the group, the VIP must be
// fenced off and removed from the old interface before it is installed on the new one.
func TestNetworkMovesToAnotherInterface(t *testing.T) {
	s := coretest.NewOwner(t)
	lookups := coretest.Effects[ResolveLinks](s.ReplyToReconcile(func(Reconcile) ReconcileResult {
		return ReconcileResult{NetworksChanged: true}
	}))
	if len(lookups) != 1 || len(lookups[0].Current) != 1 || lookups[0].Current[0].Link != "eth0" {
		t.Fatalf("ResolveLinks requests after the host's networks changed = %+v, want one with eth0 as the current interface",
			lookups)
	}
	s.EffectCursor = len(s.Emitted)
	effects := s.EffectsDuring(func() {
		s.Step(coretest.ResolvedOn("br0", lookups[0]))
		s.Advance(time.Second)
	})
	var order []string
	for _, e := range effects {
		switch e := e.(type) {
		case SetFence:
			order = append(order, fmt.Sprintf("fence open %t", e.Until != 0))
		case Ensure:
			for _, p := range e.Remove.Addrs {
				order = append(order, "remove "+p.Link)
			}
			for _, p := range e.Addrs {
				order = append(order, "install "+p.Link)
			}
		}
	}
	want := []string{"fence open false", "remove eth0", "fence open true", "install br0"}
	if !slices.Equal(slices.Compact(order)[:min(4, len(order))], want) {
		t.Errorf("host operations after the network moved to br0 = %q, want them to start with %q", order, want)
	}
	if v := s.VIP(); v.State != "active" {
		t.Errorf("status after the network moved to br0 = %+v, want state active", v)
	}
}

// A host that loses its own address but not its link keeps serving clients, and reports the
// problem.
func TestKeepsServingWithoutHostAddress(t *testing.T) {
	s := coretest.NewOwner(t)
	lookups := coretest.Effects[ResolveLinks](s.ReplyToReconcile(func(Reconcile) ReconcileResult {
		return ReconcileResult{NetworksChanged: true}
	}))
	result := coretest.ResolvedOn("eth0", lookups[0])
	result.KeptErr = errors.New("no matching subnet")
	s.EffectCursor = len(s.Emitted)
	s.Step(result)
	s.Advance(time.Second)
	if v := s.VIP(); v.State != "active" || !strings.Contains(v.Problem, "no matching subnet") {
		t.Errorf("status after the host lost its own address = %+v, want state active with the lookup error as the problem",
			v)
	}
}

// A lookup result from before an address change must be ignored. Otherwise the old address would be
// installed while the fence is open for the new one.
func TestOutdatedResolveResultIsIgnored(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Form(coretest.Document())
	s.FinishCleanup()
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	doc := coretest.Document()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.ReplaceConfig(doc)
	resolves := coretest.Effects[ResolveLinks](s.Emitted)
	if len(resolves) != 2 {
		t.Fatalf("got %d ResolveLinks requests for two configuration revisions, want 2", len(resolves))
	}
	s.Step(coretest.ResolvedOn("eth0", resolves[0]))
	s.AdvanceWithoutInstall(time.Second)
	if got := coretest.Installs(s.Emitted); len(got) > 0 {
		t.Fatalf("a lookup result for the previous configuration caused the installs %v, want none", got)
	}
	s.Step(coretest.ResolvedOn("eth0", resolves[1]))
	s.AdvanceWithoutInstall(time.Second)
	got := coretest.Installs(s.Emitted)
	if len(got) != 1 || !slices.Equal(got[0].Addrs, []vipctl.Address{{Link: "eth0", Prefix: coretest.OtherAddr}}) {
		t.Fatalf("installs after the lookup for the current configuration = %v, want one for %s on eth0",
			got, coretest.OtherAddr)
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
		effects := s.EffectsDuring(func() { s.Step(LinkChanged{Name: tt.link, OK: true, MAC: tt.mac}) })
		if got := coretest.Effects[Announce](effects); len(got) != tt.want {
			t.Errorf("after %s reported the MAC address %s, got %d announcements, want %d",
				tt.link, tt.mac, len(got), tt.want)
		}
	}
}

// If the configuration names no interface, the status must still report which one is down.
func TestStatusNamesDownInterface(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Step(LinkChanged{Name: "eth0"})
	if v := s.VIP(); !strings.Contains(v.Problem, "eth0 is down") {
		t.Errorf("after eth0 went down, the group's problem = %q, want it to contain \"eth0 is down\"", v.Problem)
	}
}
