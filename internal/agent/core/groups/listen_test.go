package groups_test

import (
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
