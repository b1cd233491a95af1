package groups_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

const companionName = "excluded" // sorts before its advertiser, web

var (
	keepalivedAddr = netip.MustParseAddr("10.0.0.99")
	companionVIP   = netip.MustParseAddr("10.0.0.201")
)

// newCompanionOwner returns a node that has just started, and is assigned the given groups out of
// web and its companion.
func newCompanionOwner(t *testing.T, change func(web, companion *fsm.Group), owned ...string) *coretest.SingleNode {
	t.Helper()
	doc := coretest.Document()
	companion := doc.Groups[0]
	companion.Name = companionName
	companion.Addresses = []netip.Prefix{netip.PrefixFrom(companionVIP, 24)}
	companion.VRRP = fsm.VRRP{}
	companion.Together = []string{"web"}
	doc.Groups = []fsm.Group{companion, doc.Groups[0]}
	if change != nil {
		change(&doc.Groups[1], &doc.Groups[0])
	}
	s := coretest.NewSingleNode(t, 0)
	s.Form(doc)
	for _, name := range owned {
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: name, Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	}
	s.Step(core.SourceChanged{Link: "eth0", Family: vrrpcompat.IPv4, Addr: netip.MustParseAddr("10.0.0.1")})
	return s
}

func wantCompanionState(t *testing.T, s *coretest.SingleNode, when string, want nodestatus.GroupState) {
	t.Helper()
	v := s.Group(companionName)
	if v.State != want || (v.ProblemCode == nodestatus.CodeOutranked) != (want == nodestatus.GroupYielded) {
		t.Fatalf("%s: the companion's state = %q with problem %q, want %q", when, v.State, v.Problem, want)
	}
}

// keepalived holds the companion's VIPs, and answers probes for them. The companion must
// wait without reporting a conflict, and open as soon as the cluster outranks keepalived.
func TestCompanionStartsBesideRouter(t *testing.T) {
	s := newCompanionOwner(t, nil, "web", companionName)
	s.InUse = companionVIP
	s.Advance(900 * time.Millisecond)
	advanceOutranked(s, 10)
	if n := len(coretest.Installs(s.Emitted)); n > 0 {
		t.Errorf("got %d installs while an external router holds web, want none", n)
	}
	wantCompanionState(t, s, "while an external router holds web", nodestatus.GroupYielded)
	s.ReceiveAdvert(keepalivedAddr, 100)
	s.Advance(2100 * time.Millisecond)
	wantCompanionState(t, s, "after the router's claim has expired", nodestatus.GroupActive)
}

// advanceOutranked advances time while an external router holds web.
func advanceOutranked(s *coretest.SingleNode, seconds int) {
	for range seconds {
		s.ReceiveAdvert(keepalivedAddr, 255)
		s.Advance(time.Second)
	}
}

func newActiveCompanion(t *testing.T) *coretest.SingleNode {
	t.Helper()
	s := newCompanionOwner(t, nil, "web", companionName)
	s.Advance(coretest.FirstTakeover)
	wantCompanionState(t, s, "without an external router", nodestatus.GroupActive)
	return s
}

func claimCompanionVIP(s *coretest.SingleNode) {
	s.Step(core.AddressClaimed{Link: "eth0", Addr: companionVIP, MAC: coretest.OtherMAC, Count: 1})
}

// A router that does not know the companion's VIP must not keep it down, each time that it takes web.
func TestCompanionServesVacantVIPs(t *testing.T) {
	s := newActiveCompanion(t)
	wantWatched := func(when string, want int) {
		t.Helper()
		all := coretest.Effects[core.WatchClaims](s.Emitted)
		if len(all) == 0 || len(all[len(all)-1].Addrs) != want {
			t.Errorf("%s: requests to watch for claims = %+v, want %d addresses in the last", when, all, want)
		}
	}
	for range 2 {
		advanceOutranked(s, 5)
		wantWatched("while yielded", 1)
		wantCompanionState(t, s, "5 s after the router took web", nodestatus.GroupYielded)
		advanceOutranked(s, 2)
		wantCompanionState(t, s, "7 s after the router took web", nodestatus.GroupActive)
		s.Advance(4 * time.Second)
		wantWatched("after the router has gone", 0)
		probes := coretest.Effects[core.Probe](s.EffectsDuring(func() { s.Advance(3 * time.Second) }))
		if len(probes) > 0 {
			t.Errorf("got %d probes after the router has gone, want none", len(probes))
		}
	}
}

// One sign of another host keeps the companion down, even if all other probes are lost.
func TestCompanionWithLostProbes(t *testing.T) {
	answerOnce := func(s *coretest.SingleNode) {
		s.InUse = companionVIP
		advanceOutranked(s, 1)
		s.InUse = netip.Addr{}
	}
	for name, tt := range map[string]struct {
		silentSeconds int
		evidence      func(*coretest.SingleNode)
	}{
		"claim before the first advert": {0, claimCompanionVIP},
		"answer to the first probe":     {0, answerOnce},
		"claim while yielded":           {2, claimCompanionVIP},
		"answer to the last probe":      {5, answerOnce},
		"answer while serving":          {10, answerOnce},
		"claim while serving":           {10, claimCompanionVIP},
	} {
		t.Run(name, func(t *testing.T) {
			s := newActiveCompanion(t)
			advanceOutranked(s, tt.silentSeconds)
			tt.evidence(s)
			for range 10 {
				advanceOutranked(s, 1)
				wantCompanionState(t, s, "after the sign of another host", nodestatus.GroupYielded)
			}
			s.Advance(3 * time.Second)
			wantCompanionState(t, s, "after the router has gone", nodestatus.GroupActive)
		})
	}
}

// The router can hold the companion's VIP although this node receives no adverts from it.
func TestCompanionOfAdvertiserWithoutAdverts(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(web, companion *fsm.Group)
		fault  func(*coretest.SingleNode)
	}{
		"its addresses change": {nil, func(s *coretest.SingleNode) {
			advanceOutranked(s, 3)
			doc := s.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[1].Addresses = []netip.Prefix{coretest.Addr, netip.MustParsePrefix("10.0.0.202/24")}
			s.ReplaceConfig(doc)
		}},
		"its vrrp.interface loses carrier": {
			func(web, _ *fsm.Group) { web.VRRP.Interface = "eth1" },
			func(s *coretest.SingleNode) { s.Step(core.LinkChanged{Name: "eth1"}) },
		},
	} {
		s := newCompanionOwner(t, tt.change, "web", companionName)
		s.Advance(coretest.FirstTakeover)
		wantCompanionState(t, s, "without an external router", nodestatus.GroupActive)
		s.InUse = companionVIP
		tt.fault(s)
		for range 150 {
			s.Advance(100 * time.Millisecond)
			if s.Group(companionName).Open {
				t.Fatalf("the companion is served beside the router after this happens to web: %s; want it down", name)
			}
		}
	}
}

// Without the lease, the host that claims a VIP can be another node of the cluster.
func TestCompanionIgnoresClaimsWithoutLease(t *testing.T) {
	s := newCompanionOwner(t, nil, "web")
	s.Advance(coretest.FirstTakeover)
	s.InUse = companionVIP
	advanceOutranked(s, 3)
	claimCompanionVIP(s)
	s.InUse = netip.Addr{}
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: companionName, Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	advanceOutranked(s, 7)
	wantCompanionState(t, s, "7 s after its assignment", nodestatus.GroupActive)
}

func TestCompanionProbesLongAfterAdvert(t *testing.T) {
	s := newCompanionOwner(t, nil, "web")
	s.Advance(coretest.FirstTakeover)
	advanceOutranked(s, 1)
	s.Advance(10 * time.Second)
	s.InUse = companionVIP
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: companionName, Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	s.Advance(time.Second)
	wantCompanionState(t, s, "while an unknown host uses its VIP", nodestatus.GroupFault)
	advanceOutranked(s, 2)
	wantCompanionState(t, s, "after that host has turned out to be the router", nodestatus.GroupYielded)
}

func TestCompanionOfActiveGroup(t *testing.T) {
	tests := []struct {
		name     string
		change   func(web, companion *fsm.Group)
		owned    []string
		priority vrrpcompat.Priority
		want     nodestatus.GroupState
	}{
		{"higher priority", nil, []string{"web", companionName}, 255, nodestatus.GroupYielded},
		{"lower priority", nil, []string{"web", companionName}, 100, nodestatus.GroupActive},
		{"lower priority, and no node serves web", nil, []string{companionName}, 100, nodestatus.GroupYielded},
		{
			"outranked: hold",
			func(web, _ *fsm.Group) { web.VRRP.Outranked = fsm.OutrankedHold },
			[]string{"web", companionName}, 255, nodestatus.GroupActive,
		},
		{
			"together is set on the group with VRRP",
			func(web, other *fsm.Group) { web.Together, other.Together = []string{companionName}, nil },
			[]string{"web", companionName}, 255, nodestatus.GroupActive,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newCompanionOwner(t, tt.change, tt.owned...)
			s.Advance(coretest.FirstTakeover)
			wantCompanionState(t, s, "without an external router", nodestatus.GroupActive)
			s.ReceiveAdvert(keepalivedAddr, tt.priority)
			s.Advance(5 * time.Millisecond)
			wantCompanionState(t, s, "after the router's advert", tt.want)
			s.Advance(4 * time.Second)
			wantCompanionState(t, s, "after the router has gone", nodestatus.GroupActive)
		})
	}
}
