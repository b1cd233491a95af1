package groups_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vipctl/hello"
)

const keepFor = time.Minute

// keepConnections sets keep_connections for web.
func keepConnections(s *coretest.Solo, long time.Duration) {
	if s.State.Level < fsm.Level {
		s.Apply(fsm.Command{Raise: &fsm.Raise{Level: fsm.Level}})
	}
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].KeepFor = long
	s.Replace(doc)
}

// keeping returns a node that holds web, whose open connections are to go on after a planned move. The other node is on the same LAN.
func keeping(t *testing.T) *coretest.Solo {
	s := coretest.HoldingWeb(t)
	keepConnections(s, keepFor)
	s.Attend(time.Second)
	for _, g := range coretest.Effects[Greet](s.Did) {
		for _, on := range g.On {
			s.Step(Greeted{Link: on.Link, Gen: on.Gen, News: hello.News{State: hello.Reached, Paired: true}})
		}
	}
	r := s.Renewal(coretest.Renew)
	s.Tell(election.Renewal{Health: election.Health{VoterReady: true, Relays: true}, Reaches: r.Reaches})
	return s
}

// TestKeptBehind: the connections of a group that is moved are not reset. They are counted, and ended when their time is over, when there
// are none left, or when the owner would not pass anything on any more. Until nothing of them is left the node is not idle.
func TestKeptBehind(t *testing.T) {
	for name, ends := range map[string]func(s *coretest.Solo){
		"the time is over": func(s *coretest.Solo) { s.Attend(keepFor) },
		"none is left":     func(s *coretest.Solo) { s.Step(Tended{Group: "web"}) },
		"the setting goes": func(s *coretest.Solo) { keepConnections(s, 0) },
		"the address goes": func(s *coretest.Solo) { s.Readdress(coretest.OtherAddr) },
		"the group goes":   func(s *coretest.Solo) { doc := s.State.Document; doc.Groups = nil; s.Replace(doc) },
		"released by hand": func(s *coretest.Solo) { s.Step(ReleaseAsked{}) },
		"the node stops, and the new owner is silent": func(s *coretest.Solo) { s.Step(Stop{}); s.Attend(5 * time.Second) },
		"the kernel refuses the group that comes back": func(s *coretest.Solo) {
			from := len(s.Did)
			comeBack(s)
			s.Serve(coretest.Lease) // which puts nothing on the host
			s.Step(Has{Group: "web", Gen: coretest.Puts(s.Did[from:])[0].Gen, Err: coretest.ErrKernel})
			s.NameOther()
			s.Attend(keepFor)
		},
		"a device goes bare": func(s *coretest.Solo) { s.Step(Covered{Err: coretest.ErrKernel}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := keeping(t)
			did := s.Since(s.NameOther)
			off := coretest.Removals(did)
			if len(coretest.Effects[ResetConnections](did)) > 0 || len(off) != 1 || off[0].Reset || off[0].Keep != keepFor {
				t.Fatalf("named away: %+v; want it taken off at once, with its connections kept", did)
			}
			s.Step(Has{Group: "web", Gen: off[0].Gen, Shut: s.Now})
			did = s.Since(func() { s.Attend(3 * time.Second) })
			if n := len(coretest.Effects[Tend](did)); n < 5 || len(coretest.Effects[Forsake](did)) > 0 {
				t.Fatalf("greeted the owner %d times in 3 s, and ended %+v", n, coretest.Effects[Forsake](did))
			}
			did = s.Since(func() { ends(s) })
			end := coretest.Effects[Forsake](did)
			if len(end) != 1 {
				t.Fatalf("ended %d times", len(end))
			}
			s.Step(Forsaken{Group: "web", Gen: end[0].Gen, Err: coretest.ErrKernel})
			did = s.Since(func() { s.Attend(time.Second) })
			again := coretest.Effects[Forsake](did)
			if len(again) != 1 {
				t.Fatalf("after an error it was tried %d times", len(again))
			}
			did = s.Since(func() { s.Step(Stop{}); s.Attend(time.Minute) })
			if len(coretest.Effects[Done](did)) > 0 {
				t.Fatal("the node ends with connections, and then the fence goes")
			}
			did = s.Since(func() { s.Step(Forsaken{Group: "web", Gen: again[0].Gen}); s.Attend(time.Second) })
			if len(coretest.Effects[Done](did)) != 1 {
				t.Fatal("the node does not end when all are gone")
			}
		})
	}
}

func comeBack(s *coretest.Solo) {
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonMove}})
}

// TestComesBack: when the group comes back, its connections are not ended.
func TestComesBack(t *testing.T) {
	s := keeping(t)
	did := s.Since(func() {
		s.NameOther()
		s.Attend(time.Second)
		comeBack(s)
		s.Attend(2 * keepFor)
	})
	if len(coretest.Effects[Forsake](did)) > 0 || s.VIP().State != "active" {
		t.Errorf("%s: %+v", s.VIP().State, coretest.Effects[Forsake](did))
	}
}

// TestStaleWaitsForTheOwner: a voter may know of a planned move first. The group stays open until this node knows it too, and then its
// connections go on.
func TestStaleWaitsForTheOwner(t *testing.T) {
	s := keeping(t)
	did := s.Since(func() { callStale(s) })
	if shut := coretest.Effects[SetFence](did); len(shut) > 0 && shut[len(shut)-1].Until == 0 {
		t.Errorf("it lets go before it knows who comes next: %+v", did)
	}
	if did := s.Since(s.NameOther); len(coretest.Effects[ResetConnections](did)) != 0 {
		t.Errorf("its connections are reset: %+v", did)
	}
}

// TestStaleHoldsNothingOn: who waits to hear of the next owner does so within its lease, also with on_quorum_loss: hold.
func TestStaleHoldsNothingOn(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossHold)
	keepConnections(p.Solo, keepFor)
	p.Cut = true
	callStale(p.Solo)
	p.Run(coretest.Lease + 5*time.Millisecond)
	p.MustHold(false, false)
}

// TestNotKeptBehind: connections are reset as ever if the next owner cannot pass anything on, or if the fence would let the LAN hear this host.
func TestNotKeptBehind(t *testing.T) {
	for name, do := range map[string]func(s *coretest.Solo){
		"it cannot": func(s *coretest.Solo) {
			s.Tell(election.Renewal{Health: election.Health{VoterReady: true}, Reaches: s.Renewal(coretest.Renew).Reaches})
		},
		"it is not on a LAN": func(s *coretest.Solo) {
			s.Tell(election.Renewal{Health: election.Health{VoterReady: true, Relays: true}, Reaches: []uint32{7}})
		},
		"an address is just leaving it": func(s *coretest.Solo) {
			s.Readdress(coretest.Addr, coretest.OtherAddr)
			s.Attend(time.Second)
			s.Readdress(coretest.Addr)
			s.Tell(election.Renewal{Health: election.Health{VoterReady: true, Relays: true}, Reaches: s.Renewal(coretest.Renew).Reaches})
		},
		"this host speaks for the group": func(s *coretest.Solo) { s.Core.SpeaksFor = []string{"web"} },
		"this host is a real server": func(s *coretest.Solo) {
			s.Loopback = Loopback{Addrs: []netip.Addr{coretest.Addr.Addr()}}
			s.Attend(2 * time.Second)
		},
	} {
		s := keeping(t)
		do(s)
		if did := s.Since(s.NameOther); len(coretest.Effects[ResetConnections](did)) != 1 {
			t.Errorf("%s: %+v", name, did)
		}
	}
}
