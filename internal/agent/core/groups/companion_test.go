package groups_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

const companionName = "excluded" // sorts before its advertiser, web

var keepalivedAddr = netip.MustParseAddr("10.0.0.99")

// newCompanionOwner returns a node that has just started, and is assigned the given groups out of
// web and its companion.
func newCompanionOwner(t *testing.T, change func(web, companion *fsm.Group), owned ...string) *coretest.SingleNode {
	t.Helper()
	doc := coretest.Document()
	companion := doc.Groups[0]
	companion.Name = companionName
	companion.Addresses = []netip.Prefix{netip.MustParsePrefix("10.0.0.201/24")}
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

// keepalived holds the companion's VIPs, so a probe would report a conflict. The companion must
// wait without one, and open as soon as the cluster outranks keepalived.
func TestCompanionStartsBesideRouter(t *testing.T) {
	s := newCompanionOwner(t, nil, "web", companionName)
	s.Advance(900 * time.Millisecond)
	for range 5 {
		s.ReceiveAdvert(keepalivedAddr, 255)
		s.Advance(time.Second)
	}
	if n := len(coretest.Installs(s.Emitted)); n > 0 {
		t.Errorf("got %d installs while an external router holds web, want none", n)
	}
	wantCompanionState(t, s, "while an external router holds web", nodestatus.GroupYielded)
	s.ReceiveAdvert(keepalivedAddr, 100)
	s.Advance(2100 * time.Millisecond)
	wantCompanionState(t, s, "after the router's claim has expired", nodestatus.GroupActive)
	if got := coretest.Effects[core.Probe](s.Emitted); len(got) > 0 {
		t.Errorf("probes = %v, want none for the VIPs of a known router", got)
	}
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
			s.Advance(2 * time.Second)
			wantCompanionState(t, s, "without an external router", nodestatus.GroupActive)
			s.ReceiveAdvert(keepalivedAddr, tt.priority)
			s.Advance(5 * time.Millisecond)
			wantCompanionState(t, s, "after the router's advert", tt.want)
			s.Advance(4 * time.Second)
			wantCompanionState(t, s, "after the router has gone", nodestatus.GroupActive)
		})
	}
}
