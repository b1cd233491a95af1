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

// keepingOnFailover returns the owner of a group with keep_connections_on_failover.
func keepingOnFailover(t *testing.T) *coretest.SingleNode {
	s := relaying(t)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].KeepOnFailover = keepOnFailover
	s.ReplaceConfig(doc)
	return s
}

// relaying returns the owner of a group with keep_connections, on a host that can relay.
func relaying(t *testing.T) *coretest.SingleNode {
	s := keeping(t)
	s.Core.Shared.CanRelay = true
	return s
}

// loseQuorum makes the other node, which never replies, a second voter.
func loseQuorum(s *coretest.SingleNode) {
	set := election.VoterSet{Term: 1, Index: 2, Voters: []fsm.InstanceID{s.Self.ID, s.Other.ID}}
	s.Step(VotersChanged{Log: election.VoterLog{Last: set, LastCommitted: true}})
}

// assignFor applies a change of owner to the node that does not own the group now.
func assignFor(s *coretest.SingleNode, reason fsm.Reason) {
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
		t.Fatal("nothing was removed")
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
			s := keepingOnFailover(t)
			from := len(s.Emitted)
			pause(s)
			assignFor(s, fsm.ReasonLost)
			s.Advance(3 * time.Second)
			did := s.Emitted[from:]
			removals := coretest.Removals(did)
			if slices.ContainsFunc(removals, func(e Ensure) bool { return e.ResetConns }) ||
				len(coretest.Effects[ResetConnections](did)) > 0 {
				t.Errorf("connections were reset: %+v", removals)
			}
			if len(removals) == 0 || removals[len(removals)-1].RelayFor == 0 ||
				len(coretest.Effects[PollRelay](did)) == 0 {
				t.Errorf("connections were not kept: %+v", removals)
			}
			if s.Deadline != 0 {
				t.Errorf("the fence is open until %v", s.Deadline)
			}
		})
	}
}

// TestLostOwnerResetsConnections checks the cases in which a returning owner must not resume.
func TestLostOwnerResetsConnections(t *testing.T) {
	for name, prepare := range map[string]func(s *coretest.SingleNode){
		"this host speaks for the group": func(s *coretest.SingleNode) { s.Core.Shared.SpeaksFor = []string{"web"} },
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
			doc.Groups, doc.Checks = slices.Clone(doc.Groups), coretest.DocumentWithChecks().Checks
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
			s := keepingOnFailover(t)
			loseQuorum(s)
			s.Advance(time.Second)
			prepare(s)
			if r := lastRemoval(t, s, func() { assignFor(s, fsm.ReasonLost) }); r.RelayFor != 0 || !r.ResetConns {
				t.Errorf("got %+v, want the connections reset", r)
			}
		})
	}
}

// TestFailedCheckKeepsNothing checks that neither host treats a move after a failed health check as
// a reason to keep connections.
func TestFailedCheckKeepsNothing(t *testing.T) {
	s := keepingOnFailover(t)
	if r := lastRemoval(t, s, func() { assignFor(s, fsm.ReasonCheck) }); r.RelayFor != 0 {
		t.Errorf("the old owner keeps its connections: %+v", r)
	}
	did := s.EffectsDuring(func() {
		assignFor(s, fsm.ReasonCheck)
		s.Advance(time.Second)
	})
	if s.Deadline == 0 || len(coretest.Effects[RelayToPrevious](did)) > 0 {
		t.Errorf("the new owner has the deadline %v and the effects %+v, want it to serve without a relay",
			s.Deadline, did)
	}
}

// TestNewOwnerWithholdsResets checks how long the successor of a lost owner waits for it, and that
// keep_connections alone does not make it wait.
func TestNewOwnerWithholdsResets(t *testing.T) {
	for want, s := range map[int]*coretest.SingleNode{1: keepingOnFailover(t), 0: relaying(t)} {
		assignFor(s, fsm.ReasonCheck)
		s.Advance(time.Second)
		relays := coretest.Effects[RelayToPrevious](s.EffectsDuring(func() {
			assignFor(s, fsm.ReasonLost)
			s.Advance(time.Second)
		}))
		if len(relays) != want ||
			want == 1 && (relays[0].Wait > keepOnFailover || relays[0].Wait < keepOnFailover-time.Second) {
			t.Errorf("got %+v, want %d relays that wait for about %v", relays, want, keepOnFailover)
		}
	}
}
