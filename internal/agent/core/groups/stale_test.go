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
	"github.com/quorate/quorate/tests/testutil/must"
)

// staleState summarizes an EndStaleConnections effect.
type staleState struct{ clients, sockets, nat bool }

// staleStateAfter runs f, lets the node serve the group, and returns what it then ends.
func staleStateAfter(t *testing.T, s *coretest.SingleNode, f func()) (staleState, EndStaleConnections) {
	t.Helper()
	requests := coretest.Effects[EndStaleConnections](s.EffectsDuring(func() {
		f()
		s.Advance(time.Second)
	}))
	if len(requests) != 1 || s.VIP().State != "active" {
		t.Fatalf("EndStaleConnections effects = %+v, state %q; want one effect and active", requests, s.VIP().State)
	}
	e := requests[0]
	return staleState{clients: e.TakenOver, sockets: e.StaleBefore != 0, nat: e.StaleNAT}, e
}

// expireLease lets the lease expire while the node is paused.
func expireLease(s *coretest.SingleNode, pause time.Duration) {
	s.Now = s.Now.Add(pause)
	s.Step(TimerFired{})
}

// applyFailoverAndFailback commits both moves, but delivers only the final state, as happens when a
// node catches up with the log.
func applyFailoverAndFailback(t *testing.T, s *coretest.SingleNode) {
	lost := fsm.Assign{Group: "web", Owner: s.Other.ID, Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonLost}
	s.State = must.Get(s.State.Apply(s.State.Index+1, 1, fsm.Command{Assign: &lost}))(t)
	swapOwner(s, fsm.ReasonPreempt)
}

func moveAway(s *coretest.SingleNode) {
	s.AssignToOther()
	s.AdvanceWithPeer(0, time.Second)
}

func editGroup(s *coretest.SingleNode, edit func(*fsm.Group)) {
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	edit(&doc.Groups[0])
	s.ReplaceConfig(doc)
}

func TestWhatIsStaleAtTakeover(t *testing.T) {
	for name, tt := range map[string]struct {
		newOwner func(*testing.T) *coretest.SingleNode
		do       func(*testing.T, *coretest.SingleNode)
		want     staleState
	}{
		"the lease expired, but the group did not move": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			expireLease(s, time.Second)
		}, staleState{}},
		"the group's interface changed": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			editGroup(s, func(g *fsm.Group) { g.Interface = "eth1" })
		}, staleState{}},
		"a VIP was added": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			s.SetAddresses(coretest.Addr, coretest.OtherAddr)
		}, staleState{}},
		"the group moved away and back": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			moveAway(s)
			assignToSelf(s)
		}, staleState{clients: true, sockets: true}},
		"the history has lost the move": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			moveAway(s)
			assignToSelf(s)
			s.State.Events = nil
		}, staleState{clients: true, sockets: true}},
		"the node learns of both moves at once": {coretest.NewOwner, func(t *testing.T, s *coretest.SingleNode) {
			s.Now = s.Now.Add(time.Second)
			applyFailoverAndFailback(t, s)
		}, staleState{clients: true, sockets: true, nat: true}},
		"an external router held the VIPs": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			for range 2 {
				s.ReceiveAdvert(netip.MustParseAddr("10.0.0.9"), 255)
				s.Advance(time.Second)
			}
			s.Advance(3 * time.Second)
		}, staleState{clients: true, sockets: true, nat: true}},
		"this host is a real server": {coretest.NewOwner, func(_ *testing.T, s *coretest.SingleNode) {
			s.Loopback = Loopback{Addrs: []netip.Addr{coretest.Addr.Addr()}}
			moveAway(s)
			s.AdvanceWithPeer(0, time.Second)
			assignToSelf(s)
		}, staleState{}},
		"connections were relayed throughout": {newKeepingOwner, func(_ *testing.T, s *coretest.SingleNode) {
			moveAway(s)
			s.AdvanceWithPeer(0, 10*time.Second)
			assignToSelf(s)
		}, staleState{clients: true}},
		"the node was paused while connections were relayed": {newKeepingOwner, func(_ *testing.T, s *coretest.SingleNode) {
			moveAway(s)
			s.Now = s.Now.Add(5 * time.Second)
			s.ReceiveRenewal(election.Renewal{})
			assignToSelf(s)
		}, staleState{clients: true, sockets: true}},
		"the node was cut off while connections were relayed": {newKeepingOwner, func(_ *testing.T, s *coretest.SingleNode) {
			moveAway(s)
			s.Advance(5 * time.Second)
			s.AdvanceWithPeer(0, time.Second)
			assignToSelf(s)
		}, staleState{clients: true, sockets: true}},
		"a lost owner gets the group back in time": {newFailoverKeepingOwner, func(t *testing.T, s *coretest.SingleNode) {
			s.Now = s.Now.Add(time.Second)
			applyFailoverAndFailback(t, s)
		}, staleState{clients: true}},
		"a lost owner gets the group back late": {newFailoverKeepingOwner, func(t *testing.T, s *coretest.SingleNode) {
			s.Now = s.Now.Add(2 * keepOnFailover)
			applyFailoverAndFailback(t, s)
		}, staleState{clients: true, sockets: true, nat: true}},
		"a lost owner resumed in time": {newFailoverKeepingOwner, func(_ *testing.T, s *coretest.SingleNode) {
			expireLease(s, 3*time.Second)
			swapOwner(s, fsm.ReasonLost)
			s.Advance(100 * time.Millisecond) // no renewal has arrived yet
			s.AdvanceWithPeer(0, time.Second)
			swapOwner(s, fsm.ReasonPreempt)
		}, staleState{clients: true}},
		"a lost owner resumed late": {newFailoverKeepingOwner, func(_ *testing.T, s *coretest.SingleNode) {
			expireLease(s, 2*keepOnFailover)
			swapOwner(s, fsm.ReasonLost)
			s.AdvanceWithPeer(0, time.Second)
			swapOwner(s, fsm.ReasonPreempt)
		}, staleState{clients: true, sockets: true}},
	} {
		t.Run(name, func(t *testing.T) {
			s := tt.newOwner(t)
			s.Advance(time.Second)
			if got, _ := staleStateAfter(t, s, func() { tt.do(t, s) }); got != tt.want {
				t.Errorf("stale at the takeover: %+v, want %+v", got, tt.want)
			}
		})
	}
}

// No connection that the fence has let in may count as stale, and the request names the routes.
func TestStaleStatePredatesFence(t *testing.T) {
	s := coretest.NewOwner(t)
	route := fsm.Route{To: netip.MustParsePrefix("0.0.0.0/0"), Via: netip.MustParseAddr("10.0.0.254")}
	editGroup(s, func(g *fsm.Group) { g.Routes = []fsm.Route{route} })
	moveAway(s)
	assignedAt := s.Now
	var openBy election.Instant
	_, e := staleStateAfter(t, s, func() {
		for assignToSelf(s); s.Deadline == 0; {
			s.Step(TimerFired{})
		}
		openBy = s.Now
		s.Now = s.Now.Add(50 * time.Millisecond) // the installation is slow
	})
	if e.StaleBefore < assignedAt || e.StaleBefore > openBy {
		t.Errorf("StaleBefore = %v, want the opening of the fence, between %v and %v", e.StaleBefore, assignedAt, openBy)
	}
	if !slices.Equal(e.Routes, []netip.Prefix{route.To}) {
		t.Errorf("Routes = %v, want %v", e.Routes, route.To)
	}
}

func TestNothingIsStale(t *testing.T) {
	s := coretest.NewOwner(t)
	editGroup(s, func(g *fsm.Group) { g.KeepConnections = true })
	moveAway(s)
	effects := s.EffectsDuring(func() {
		assignToSelf(s)
		s.Advance(time.Second)
	})
	if got := coretest.Effects[EndStaleConnections](effects); len(got) > 0 || s.VIP().State != "active" {
		t.Errorf("with reset_connections: false, a takeover has the effects %+v and the state %q, want none and active",
			got, s.VIP().State)
	}
	r := coretest.NewRestartedNode(t, coretest.Document(), coretest.Addr)
	r.FinishStartup("eth0")
	if got := coretest.Effects[EndStaleConnections](r.Emitted); len(got) > 0 || r.VIP().State != "active" {
		t.Errorf("the adoption of a group has the effects %+v and the state %q, want none and active", got, r.VIP().State)
	}
}

// A crash of the daemon that is not followed by a failover must leave the connections alone, however
// the node got the group, and even if its lease expires before the voters reply.
func TestRestartIsNoTakeover(t *testing.T) {
	for name, inherited := range map[string][]netip.Prefix{"expired": nil, "adopted": {coretest.Addr}} {
		r := coretest.NewRestartedNode(t, coretest.Document(), inherited...)
		for _, owner := range []fsm.InstanceID{r.Other.ID, r.Self.ID} {
			move := fsm.Assign{Group: "web", Owner: owner, Seen: r.State.Assignments["web"].Epoch, Reason: fsm.ReasonMove}
			r.State = must.Get(r.State.Apply(r.State.Index+1, 1, fsm.Command{Assign: &move}))(t)
		}
		got, _ := staleStateAfter(t, r.SingleNode, func() {
			r.FinishStartup("eth0")
			r.Advance(time.Second)
			set := election.VoterSet{Term: 1, Index: 2, Voters: []fsm.InstanceID{r.Self.ID}}
			r.Step(VotersChanged{Log: election.VoterLog{Last: set, LastCommitted: true}})
			r.Advance(10 * time.Second)
		})
		if got != (staleState{}) {
			t.Errorf("%s lease: stale after a restart of the owner: %+v, want nothing", name, got)
		}
	}
}
