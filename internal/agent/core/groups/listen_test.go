package groups_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

// almostDownInterval is slightly less than the time for which a node with the default priority listens.
const almostDownInterval = 2900 * time.Millisecond

func loseCarrier(s *coretest.SingleNode, link string, d time.Duration) {
	s.Step(core.LinkChanged{Name: link})
	s.Advance(d)
	s.Step(core.LinkChanged{Name: link, OK: true})
}

// wantListens advances time by almost a down interval, in which the node must install nothing.
func wantListens(t *testing.T, s *coretest.SingleNode, when string) {
	t.Helper()
	effects := s.EffectsDuring(func() { s.Advance(almostDownInterval) })
	if n := len(coretest.Installs(effects)); n > 0 {
		t.Fatalf("%s: got %d installs within %v, want none while the node listens", when, n, almostDownInterval)
	}
}

func TestListensAfterStart(t *testing.T) {
	s := newCompanionOwner(t, nil, "web", companionName)
	wantListens(t, s, "after the start")
	s.Advance(time.Second)
	wantWebState(t, s, "after a down interval without adverts", nodestatus.GroupActive)
}

// With a long interval, listening for a whole down interval would let the backup router take over
// whenever the nodes restart.
func TestListeningAfterStartIsLimited(t *testing.T) {
	s := newCompanionOwner(t, func(web, _ *fsm.Group) { web.VRRP.Interval = 5 * time.Second }, "web")
	s.Advance(4500 * time.Millisecond)
	wantWebState(t, s, "4.5 s after the start, with adverts every 5 s", nodestatus.GroupActive)
}

func TestListensAfterCarrierReturns(t *testing.T) {
	s := newActiveCompanion(t)
	loseCarrier(s, "eth0", 10*time.Second)
	wantListens(t, s, "after the carrier has returned")
	loseCarrier(s, "eth0", 10*time.Millisecond)
	wantListens(t, s, "after the carrier has returned again")
	s.Advance(time.Second)
	wantWebState(t, s, "after a down interval without adverts", nodestatus.GroupActive)
	wantCompanionState(t, s, "after a down interval without adverts", nodestatus.GroupActive)
}

// No backup router can take over during a brief loss of carrier, so listening would only prolong the outage.
func TestOwnerResumesAfterBriefCarrierLoss(t *testing.T) {
	s := newActiveCompanion(t)
	s.AdvanceWithPeer(0, time.Second) // the last node that can hold the group would resign
	loseCarrier(s, "eth0", 100*time.Millisecond)
	s.Advance(100 * time.Millisecond)
	wantWebState(t, s, "after 100 ms without carrier", nodestatus.GroupActive)
	wantCompanionState(t, s, "after 100 ms without carrier", nodestatus.GroupActive)
}

func TestListensAfterBriefCarrierLossOnAdvertLink(t *testing.T) {
	s := newOwnerWithAdvertLink(t)
	s.AdvanceWithPeer(0, time.Second)
	loseCarrier(s, "eth1", 100*time.Millisecond)
	wantListens(t, s, "after 100 ms without carrier on vrrp.interface")
}

// A failback to a node whose carrier has just returned must not wait.
func TestTakesOverFromPeerWithoutListening(t *testing.T) {
	s := newActiveCompanion(t)
	s.AssignToOther()
	s.Step(core.LinkChanged{Name: "eth0"})
	s.Advance(10 * time.Second)
	epoch := s.State.Assignments["web"].Epoch
	s.ReceiveRenewal(election.Renewal{
		Groups: []election.GroupState{{Group: "web", Epoch: epoch, Phase: election.PhaseServing, Since: time.Second}},
	})
	s.Step(core.LinkChanged{Name: "eth0", OK: true})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Seen: epoch, Reason: fsm.ReasonMove}})
	s.Advance(2 * coretest.Lease) // the peer's lease expires
	wantWebState(t, s, "after a move from a peer that served the group", nodestatus.GroupActive)
}

func TestResignationEndsListening(t *testing.T) {
	s := newCompanionOwner(t, nil, "web")
	s.Advance(100 * time.Millisecond)
	s.ReceiveAdvert(keepalivedAddr, 100)
	s.ReceiveAdvert(keepalivedAddr, vrrpcompat.PriorityRelease)
	s.Advance(50 * time.Millisecond)
	wantWebState(t, s, "after the external router has resigned", nodestatus.GroupActive)
}

// The adverts that a paused virtual machine loses do not show that the external router has gone.
func TestListensAfterPause(t *testing.T) {
	for _, pause := range []time.Duration{2500 * time.Millisecond, time.Minute} {
		s := newActiveCompanion(t)
		advanceOutranked(s, 2)
		s.Now = s.Now.Add(pause)
		wantListens(t, s, "after a pause of "+pause.String())
		s.Advance(time.Second)
		wantWebState(t, s, "after a down interval without adverts", nodestatus.GroupActive)
	}
}

func TestListensAfterYieldAndBriefCarrierLoss(t *testing.T) {
	s := newActiveCompanion(t)
	s.AdvanceWithPeer(0, time.Second)
	advanceOutranked(s, 1)
	loseCarrier(s, "eth0", 100*time.Millisecond)
	wantListens(t, s, "after a yield and 100 ms without carrier")
}

func TestListeningAfterCarrierLossIsLimited(t *testing.T) {
	for _, tc := range []struct {
		name       string
		seenRouter bool
		want       nodestatus.GroupState
	}{
		{"without an external router", false, nodestatus.GroupActive},
		{"after an external router was seen", true, nodestatus.GroupWaiting},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newCompanionOwner(t, func(web, _ *fsm.Group) { web.VRRP.Interval = 10 * time.Second }, "web")
			s.Advance(100 * time.Millisecond)
			if tc.seenRouter {
				s.ReceiveAdvert(keepalivedAddr, 100)
			}
			s.Advance(5 * time.Second)
			loseCarrier(s, "eth0", time.Minute)
			s.Advance(time.Second)
			if got := s.Group("web").ListeningMS; got < 2900 {
				t.Errorf("ListeningMS = %v one second after the carrier has returned, want at least 2900", got)
			}
			s.Advance(3500 * time.Millisecond)
			wantWebState(t, s, "4.5 s after the carrier has returned, with adverts every 10 s", tc.want)
		})
	}
}

// newLateOwner returns a node that becomes the owner of a group two seconds after its start, as after an
// election. Its interface has been up for the given time, and it has received no advert since its start.
func newLateOwner(t *testing.T, linkUpFor time.Duration) *coretest.SingleNode {
	s := coretest.NewSingleNode(t, 0)
	startedAt := s.Now
	s.Step(core.LinkChanged{Name: "eth0"})
	s.Now = s.Now.Add(2*time.Second - linkUpFor)
	s.Step(core.LinkChanged{Name: "eth0", OK: true})
	s.Now = s.Now.Add(linkUpFor)
	s.Form(coretest.Document())
	s.Advance(10 * time.Millisecond) // the node finds the interface
	s.Step(core.AdvertsAbsent{Group: "web", Link: "eth0", Family: vrrpcompat.IPv4, Since: startedAt})
	s.Step(core.SourceChanged{Link: "eth0", Family: vrrpcompat.IPv4, Addr: netip.MustParseAddr("10.0.0.1")})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	return s
}

func TestListeningOverlapsElection(t *testing.T) {
	s := newLateOwner(t, 2*time.Second)
	s.Advance(700 * time.Millisecond)
	wantWebState(t, s, "2.7 s after the start", nodestatus.GroupWaiting)
	s.Advance(400 * time.Millisecond)
	wantWebState(t, s, "3.1 s after the start", nodestatus.GroupActive)
}

func TestSilenceWithoutCarrierDoesNotCount(t *testing.T) {
	wantListens(t, newLateOwner(t, 0), "after the interface has come up")
}
