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
)

const keepOnFailover = 5 * time.Second

// newFailoverKeepingOwner returns the owner of a group with keep_connections_on_failover.
func newFailoverKeepingOwner(t *testing.T) *coretest.SingleNode {
	s := newRelayingOwner(t)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].KeepOnFailover = keepOnFailover
	s.ReplaceConfig(doc)
	return s
}

// newRelayingOwner returns the owner of a group with keep_connections, on a host that can relay.
func newRelayingOwner(t *testing.T) *coretest.SingleNode {
	s := newKeepingOwner(t)
	s.Core.Shared.CanRelay = true
	return s
}

// loseQuorum makes the other node, which never replies, a second voter.
func loseQuorum(s *coretest.SingleNode) {
	set := election.VoterSet{Term: 1, Index: 2, Voters: []fsm.InstanceID{s.Self.ID, s.Other.ID}}
	s.Step(VotersChanged{Log: election.VoterLog{Last: set, LastCommitted: true}})
}

// swapOwner assigns the group to the node that does not own it now.
func swapOwner(s *coretest.SingleNode, reason fsm.Reason) {
	a := s.State.Assignments["web"]
	for id := range s.State.Nodes {
		if id != a.Owner {
			s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: id, Seen: a.Epoch, Reason: reason}})
			return
		}
	}
}

// lastRemoval returns the last removal among the effects of f and the 10 ms that follow.
func lastRemoval(t *testing.T, s *coretest.SingleNode, f func()) Ensure {
	t.Helper()
	removals := coretest.Removals(s.EffectsDuring(func() {
		f()
		s.Advance(10 * time.Millisecond)
	}))
	if len(removals) == 0 {
		t.Fatal("the change of owner caused no removal within 10ms, want at least one")
	}
	return removals[len(removals)-1]
}

// TestLostOwnerResumes checks that a paused owner keeps its connections behind a closed fence,
// wherever in its reaction to the expired lease it learns of its successor.
func TestLostOwnerResumes(t *testing.T) {
	for name, pause := range map[string]func(s *coretest.SingleNode){
		"its lease is still valid": func(*coretest.SingleNode) {},
		"it has not run yet":       func(s *coretest.SingleNode) { s.Now = s.Now.Add(time.Second) },
		"it is removing the VIP": func(s *coretest.SingleNode) {
			s.Now = s.Now.Add(time.Second)
			s.Step(TimerFired{})
		},
		"it has removed the VIP": func(s *coretest.SingleNode) {
			loseQuorum(s)
			s.Advance(time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFailoverKeepingOwner(t)
			from := len(s.Emitted)
			pause(s)
			swapOwner(s, fsm.ReasonLost)
			s.Advance(3 * time.Second)
			effects := s.Emitted[from:]
			removals := coretest.Removals(effects)
			if slices.ContainsFunc(removals, func(e Ensure) bool { return e.ResetConns }) ||
				len(coretest.Effects[ResetConnections](effects)) > 0 {
				t.Errorf("the lost owner reset its connections, want them kept; removals: %+v", removals)
			}
			if len(removals) == 0 || removals[len(removals)-1].RelayFor == 0 ||
				len(coretest.Effects[PollRelay](effects)) == 0 {
				t.Errorf("the lost owner's removals = %+v, want the last to have RelayFor set, and PollRelay effects",
					removals)
			}
			if s.Deadline != 0 {
				t.Errorf("the lost owner's fence deadline = %v, want 0 (closed)", s.Deadline)
			}
		})
	}
}

// TestLostOwnerResetsConnections checks the cases in which a returning owner must not resume.
func TestLostOwnerResetsConnections(t *testing.T) {
	for name, prepare := range map[string]func(s *coretest.SingleNode){
		"this host has speaks_for": func(s *coretest.SingleNode) { s.Core.Shared.SpeaksFor = []string{"web"} },
		"this host is a real server": func(s *coretest.SingleNode) {
			s.Loopback = Loopback{Addrs: []netip.Addr{coretest.Addr.Addr()}}
			s.Advance(2 * time.Second)
		},
		"an interface lacks the fence": func(s *coretest.SingleNode) {
			s.Step(FenceAttachResult{Err: coretest.ErrKernel})
		},
		"the new owner cannot relay": func(s *coretest.SingleNode) {
			s.ReceiveRenewal(election.Renewal{Health: election.Health{VoterReady: true}})
		},
		"a health check fails": func(s *coretest.SingleNode) {
			doc := s.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Checks = coretest.DocumentWithChecks().Checks
			doc.Groups[0].Checks = []string{"must"}
			s.ReplaceConfig(doc)
			s.SetCheckResult("must", false)
		},
		"it returns after keep_connections": func(s *coretest.SingleNode) { s.Advance(2 * keepFor) },
		"only keep_connections is set": func(s *coretest.SingleNode) {
			doc := s.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[0].KeepOnFailover = 0
			s.ReplaceConfig(doc)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFailoverKeepingOwner(t)
			loseQuorum(s)
			s.Advance(time.Second)
			prepare(s)
			if r := lastRemoval(t, s, func() { swapOwner(s, fsm.ReasonLost) }); r.RelayFor != 0 || !r.ResetConns {
				t.Errorf("the lost owner's last removal = %+v, want ResetConns and no RelayFor", r)
			}
		})
	}
}

// TestFailedCheckKeepsNothing checks that neither host treats a move after a failed health check as
// a reason to keep connections.
func TestFailedCheckKeepsNothing(t *testing.T) {
	s := newFailoverKeepingOwner(t)
	if r := lastRemoval(t, s, func() { swapOwner(s, fsm.ReasonCheck) }); r.RelayFor != 0 {
		t.Errorf("the old owner's removal after a failed health check = %+v, want RelayFor = 0", r)
	}
	effects := s.EffectsDuring(func() {
		swapOwner(s, fsm.ReasonCheck)
		s.Advance(time.Second)
	})
	if s.Deadline == 0 || len(coretest.Effects[RelayToPrevious](effects)) > 0 {
		t.Errorf("the new owner after a failed health check has the fence deadline %v and the effects %+v, "+
			"want an open fence and no RelayToPrevious", s.Deadline, effects)
	}
}

// TestNewOwnerWithholdsResets checks how long the successor of a lost owner waits for it, and that
// keep_connections alone does not make it wait.
func TestNewOwnerWithholdsResets(t *testing.T) {
	for want, s := range map[int]*coretest.SingleNode{1: newFailoverKeepingOwner(t), 0: newRelayingOwner(t)} {
		swapOwner(s, fsm.ReasonCheck)
		s.Advance(time.Second)
		relays := coretest.Effects[RelayToPrevious](s.EffectsDuring(func() {
			swapOwner(s, fsm.ReasonLost)
			s.Advance(time.Second)
		}))
		if len(relays) != want ||
			want == 1 && (relays[0].Wait > keepOnFailover || relays[0].Wait < keepOnFailover-time.Second) {
			t.Errorf("RelayToPrevious effects after a takeover from a lost owner = %+v, want %d, with a Wait of about %v",
				relays, want, keepOnFailover)
		}
	}
}

// TestNewOwnerNamesPreviousOwner checks which node the relay serves first. An owner that was lost
// after a planned move must not be locked out by a source of that move that has no connections.
func TestNewOwnerNamesPreviousOwner(t *testing.T) {
	for _, reason := range []fsm.Reason{fsm.ReasonMove, fsm.ReasonLost} {
		s := newFailoverKeepingOwner(t)
		swapOwner(s, fsm.ReasonCheck)
		s.Advance(time.Second)
		relays := coretest.Effects[RelayToPrevious](s.EffectsDuring(func() {
			swapOwner(s, reason)
			s.Advance(time.Second)
		}))
		var want fsm.InstanceID
		if reason == fsm.ReasonMove {
			want = s.Other.ID
		}
		if len(relays) != 1 || relays[0].Previous != want {
			t.Errorf("RelayToPrevious effects after a takeover for the reason %v = %+v, want one with Previous = %v",
				reason, relays, want)
		}
	}
}
