package vrouter_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

// A senderStep changes what the node knows about the other member.
type senderStep func(s *coretest.SingleNode)

func changeGroup(change func(g *fsm.Group)) senderStep {
	return func(s *coretest.SingleNode) {
		doc := s.State.Document
		doc.Groups = slices.Clone(doc.Groups)
		change(&doc.Groups[0])
		s.ReplaceConfig(doc)
		s.Advance(10 * time.Millisecond)
	}
}

func setPriority(p uint8) senderStep {
	return changeGroup(func(g *fsm.Group) { g.VRRP.Priority = p })
}

var setHold = changeGroup(func(g *fsm.Group) { g.OnQuorumLoss = fsm.QuorumLossHold })

func peerRenews(s *coretest.SingleNode) { s.ReceiveRenewal(election.Renewal{}) }

func peerStops(s *coretest.SingleNode) {
	s.ReceiveRenewal(election.Renewal{Health: election.Health{Stopping: true}})
}

func peerIsAhead(s *coretest.SingleNode) { s.ReceiveRenewalAt(s.State.Index+1, election.Renewal{}) }

func peerBecomesWitness(s *coretest.SingleNode) {
	witness := s.Other
	witness.Role = fsm.Witness
	s.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: witness}})
}

func peerGetsGroup(s *coretest.SingleNode) {
	s.Step(LeaderChanged{Term: 2}) // as the leader, this node would take the group back
	s.AssignToOther()
}

func selfGetsGroup(s *coretest.SingleNode) {
	seen := s.State.Assignments["web"].Epoch
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Seen: seen, Reason: fsm.ReasonLost}})
}

func wait(d time.Duration) senderStep { return func(s *coretest.SingleNode) { s.Advance(d) } }

func isOutranked(s *coretest.SingleNode) bool { return s.VIP().VRRP.Routers[0].Outranked != nil }

// An advert from a member's address is the cluster's own only if that member's daemon can have sent
// it. The member has the higher address, so it wins a tie.
func TestAdvertFromMemberAddress(t *testing.T) {
	const long = 5 * time.Second
	tests := []struct {
		name         string
		steps        []senderStep
		priority     vrrpcompat.Priority
		wantExternal bool
	}{
		{"other priority, member never seen", nil, 255, true},
		{"other priority, member silent", []senderStep{peerRenews, wait(long)}, 255, true},
		{"other priority, member running", []senderStep{peerRenews}, 255, true},
		{"rollback of a migration", []senderStep{peerStops, wait(long), setPriority(50)}, 150, true},
		{"rollback after a crash", []senderStep{peerRenews, wait(long), setPriority(50)}, 150, true},
		{"other interval", []senderStep{
			changeGroup(func(g *fsm.Group) { g.VRRP.Interval = 2 * time.Second }), peerRenews, wait(long),
		}, 254, true},

		{"same priority, member never seen", nil, 254, false},
		{"same priority, member silent", []senderStep{peerRenews, wait(time.Minute)}, 254, false},
		{"same priority, member is a witness", []senderStep{peerBecomesWitness, peerRenews}, 254, true},
		{"same priority, member still stopping", []senderStep{peerStops, wait(ReassignTimeout)}, 254, false},
		{"same priority, member stopped", []senderStep{peerStops, wait(long)}, 254, true},
		{"same priority, member restarted", []senderStep{peerStops, wait(long), peerRenews, wait(long)}, 254, false},
		{"same priority, member stopped as the owner", []senderStep{peerGetsGroup, peerStops, wait(long)}, 254, false},
		{"same priority, member got the group after its stop", []senderStep{
			peerStops, wait(long), peerGetsGroup, selfGetsGroup,
		}, 254, false},

		{"old priority, member has missed the change", []senderStep{peerRenews, wait(long), setPriority(50)}, 254, false},
		{"old priority, member has missed two changes", []senderStep{
			peerRenews, wait(long), setPriority(100), setPriority(50),
		}, 100, false},
		{"old priority, member has applied the change", []senderStep{setPriority(50), peerRenews, wait(long)}, 254, true},
		{"old priority, member stopped", []senderStep{peerStops, wait(long), setPriority(50)}, 254, true},
		{"old priority, member never seen", []senderStep{setPriority(50)}, 254, true},
		{"old priority, owner never seen", []senderStep{peerGetsGroup, setPriority(50)}, 254, false},
		{"old priority, previous owner never seen", []senderStep{peerGetsGroup, setPriority(50), selfGetsGroup}, 254, false},
		{"old priority, changed before the unseen owner's turn", []senderStep{setPriority(50), peerGetsGroup}, 254, true},
		{"old priority, member never seen but may hold", []senderStep{setHold, setPriority(50)}, 254, false},
		{"unknown priority, member is ahead", []senderStep{peerIsAhead}, 255, false},
		{"unknown priority, member was ahead", []senderStep{peerIsAhead, wait(long)}, 255, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newActiveOwner(t, fsm.OutrankedYield)
			for _, step := range tt.steps {
				step(s)
			}
			s.ReceiveAdvert(s.Other.Address.Addr(), tt.priority)
			if got := isOutranked(s); got != tt.wantExternal {
				t.Errorf("outranked after an advert with priority %d = %t, want %t", tt.priority, got, tt.wantExternal)
			}
			if tt.wantExternal && s.Deadline != 0 {
				t.Error("the fence is still open after the advert of an external router, want it closed")
			}
		})
	}
}

// A node that is behind the owner sees a priority that it does not know yet. Once it has caught up,
// those adverts must not delay a failover, nor excuse it from probing for an address conflict.
func TestOwnAdvertIsRetracted(t *testing.T) {
	s := newStartingOwner(t, fsm.OutrankedYield)
	peerGetsGroup(s)
	s.Advance(coretest.FirstTakeover)
	s.ReceiveAdvert(s.Other.Address.Addr(), 255)
	if !isOutranked(s) {
		t.Fatal("setup: an advert with an unknown priority does not outrank the node, want it to")
	}
	setPriority(255)(s)
	effects := s.EffectsDuring(func() {
		selfGetsGroup(s)
		s.Advance(500 * time.Millisecond)
	})
	if state, probes := s.VIP().State, len(coretest.Effects[Probe](effects)); state != "active" || probes == 0 {
		t.Errorf("500ms after the failover: state %q, %d probes; want active and at least 1", state, probes)
	}
}

// The claim of an external router must outlast the events that make a node reconsider adverts.
func TestExternalClaimIsNotRetracted(t *testing.T) {
	s := newActiveOwner(t, fsm.OutrankedYield)
	s.ReceiveAdvert(peerSource, 255)
	s.ReceiveRenewalAt(s.State.Index+1, election.Renewal{Sources: []netip.Addr{peerSource}})
	s.Apply(fsm.Command{Drain: &fsm.Drain{Node: s.Other.ID, Drained: true}})
	s.Advance(100 * time.Millisecond)
	if got := s.VIP().State; got != "yielded" {
		t.Errorf("after a member reported the external router's address as its own, state = %q, want yielded", got)
	}
}

// Priority 0 from a member's address ends the claim of the external router there, so the owner does
// not wait for that router's timeout. The same advert from the member's daemon gets no reply.
func TestPriorityZeroFromMemberAddress(t *testing.T) {
	s := newActiveOwner(t, fsm.OutrankedYield)
	member := s.Other.Address.Addr()
	effects := s.EffectsDuring(func() { s.ReceiveAdvert(member, vrrpcompat.PriorityRelease) })
	if got := coretest.Effects[Advertise](effects); len(got) > 0 {
		t.Errorf("adverts in reply to priority 0 from a member's daemon = %v, want none", got)
	}
	s.ReceiveAdvert(member, 255)
	s.Advance(time.Second)
	s.ReceiveAdvert(member, vrrpcompat.PriorityRelease)
	s.Advance(500 * time.Millisecond)
	if got := s.VIP().State; got != "active" {
		t.Errorf("500ms after the external router resigned, state = %q, want active", got)
	}
	s.ReceiveAdvert(member, 254)
	effects = s.EffectsDuring(func() { s.ReceiveAdvert(member, vrrpcompat.PriorityRelease) })
	if got := coretest.Effects[Advertise](effects); len(got) > 0 {
		t.Errorf("adverts in reply to priority 0 from the daemon that replaced the router = %v, want none", got)
	}
}

// The speaker must learn its checksum variant from an external router at a member's address, and
// show that router as external, until the member's daemon is back.
func TestSpeakerSeesRouterAtMemberAddress(t *testing.T) {
	s := newActiveOwner(t, fsm.OutrankedYield)
	member := s.Other.Address.Addr()
	wantListed := func(when string, want bool) {
		t.Helper()
		lists := coretest.Effects[SetClusterSources](s.Emitted)
		if got := slices.Contains(lists[len(lists)-1].Sources, member); got != want {
			t.Errorf("%s: the member's address is listed as a cluster source = %t, want %t", when, got, want)
		}
	}
	peerStops(s)
	s.Advance(5 * time.Second)
	wantListed("after the daemon stopped", true)
	s.ReceiveAdvert(member, 150)
	wantListed("after an advert of another router", false)
	setPriority(50)(s)
	wantListed("after a change of the configuration", false)
	peerRenews(s)
	wantListed("after the daemon returned", true)
}
