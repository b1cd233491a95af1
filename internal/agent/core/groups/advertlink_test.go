package groups_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

// newOwnerWithAdvertLink returns the owner of a group with its VIP on eth0 and its adverts on eth1.
func newOwnerWithAdvertLink(t *testing.T) *coretest.SingleNode {
	t.Helper()
	s := newCompanionOwner(t, func(web, _ *fsm.Group) { web.VRRP.Interface = "eth1" }, "web")
	s.Step(core.SourceChanged{Link: "eth1", Family: vrrpcompat.IPv4, Addr: netip.MustParseAddr("10.1.0.1")})
	s.Advance(coretest.FirstTakeover)
	wantWebState(t, s, "without an external router", nodestatus.GroupActive)
	return s
}

func wantWebState(t *testing.T, s *coretest.SingleNode, when string, want nodestatus.GroupState) {
	t.Helper()
	if v := s.Group("web"); v.State != want {
		t.Fatalf("%s: state = %q with problem %q, want %q", when, v.State, v.Problem, want)
	}
}

func TestYieldsOnlyToAdvertsOnAdvertLink(t *testing.T) {
	s := newOwnerWithAdvertLink(t)
	s.ReceiveAdvertOn("eth0", keepalivedAddr, 255)
	s.Advance(5 * time.Millisecond)
	wantWebState(t, s, "after an advert on the VIP's interface", nodestatus.GroupActive)
	s.ReceiveAdvertOn("eth1", keepalivedAddr, 255)
	s.Advance(5 * time.Millisecond)
	wantWebState(t, s, "after an advert on vrrp.interface", nodestatus.GroupYielded)
}

// An external backup takes over when the adverts stop, so the owner must not keep the VIP.
func TestAdvertLinkWithoutCarrier(t *testing.T) {
	s := newOwnerWithAdvertLink(t)
	s.Step(core.LinkChanged{Name: "eth1"})
	s.Advance(5 * time.Millisecond)
	wantWebState(t, s, "without carrier on vrrp.interface", nodestatus.GroupFault)
	if got, want := s.Group("web").Problem, "interface eth1 is down"; !strings.Contains(got, want) {
		t.Errorf("problem = %q, want it to contain %q", got, want)
	}
	s.Step(core.LinkChanged{Name: "eth1", OK: true})
	s.Advance(coretest.FirstTakeover)
	wantWebState(t, s, "after the carrier has returned", nodestatus.GroupActive)
}

func TestAdvertLinkChangesWithoutInterruption(t *testing.T) {
	s := newOwnerWithAdvertLink(t)
	for _, iface := range []string{"eth2", ""} {
		doc := s.State.Document
		doc.Groups = slices.Clone(doc.Groups)
		doc.Groups[1].VRRP.Interface = iface
		effects := s.EffectsDuring(func() {
			s.ReplaceConfig(doc)
			s.Step(core.LinkChanged{Name: "eth1"})
			s.Advance(2 * time.Second)
		})
		if got := coretest.Transitions(effects); len(got) > 0 {
			t.Errorf("changing vrrp.interface to %q caused the transitions %q, want none", iface, got)
		}
		adverts := coretest.Effects[core.Advertise](effects)
		if len(adverts) == 0 || adverts[0].VRRP.Interface != iface {
			t.Errorf("adverts after changing vrrp.interface to %q = %+v, want them on that interface", iface, adverts)
		}
	}
}
