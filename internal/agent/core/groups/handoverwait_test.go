package groups_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// reportApplied delivers a renewal in which the other node has applied the log up to index.
func reportApplied(s *coretest.SingleNode, index uint64) {
	p := s.Core.Shared.Peer(s.Other.ID)
	s.ReceiveRenewalAt(index, election.Renewal{Health: p.Health, Reaches: p.SharedLANs})
}

// moveToPeer assigns web to the other node, which then reports that it has applied the assignment.
func moveToPeer(s *coretest.SingleNode) {
	s.AssignToOther()
	reportApplied(s, s.State.Index)
}

// newOwnerWithPeer returns the owner of web, which has been receiving the other node's renewals.
func newOwnerWithPeer(t *testing.T) *coretest.SingleNode {
	s := coretest.NewOwner(t)
	s.AdvanceWithPeer(0, 8*coretest.Lease)
	return s
}

func countResets(effects []Effect) int {
	return len(coretest.Effects[ResetConnections](effects)) + len(coretest.Effects[ResetUnrelayable](effects))
}

func TestHandoverAwaitsNextOwner(t *testing.T) {
	withoutResets := newOwnerWithPeer(t)
	editGroup(withoutResets, func(g *fsm.Group) { g.KeepConnections = true })
	for name, tc := range map[string]struct {
		s      *coretest.SingleNode
		resets int
	}{
		"default":          {newOwnerWithPeer(t), 1},
		"keep_connections": {newKeepingOwner(t), 1},
		"without resets":   {withoutResets, 0},
	} {
		s := tc.s
		deadline := s.Deadline
		effects := s.EffectsDuring(func() {
			s.AssignToOther()
			s.Advance(2 * resetTimeout)
			reportApplied(s, s.State.Assignments["web"].Epoch-1)
		})
		if s.Deadline != deadline || countResets(effects) != 0 || s.HasRelease(effects) {
			t.Errorf("%s: while the next owner lags: deadline %v, %d resets, release sent = %t; want %v, 0 and false",
				name, s.Deadline, countResets(effects), s.HasRelease(effects), deadline)
		}
		effects = s.EffectsDuring(func() { reportApplied(s, s.State.Index) })
		if s.Deadline != 0 || countResets(effects) != tc.resets {
			t.Errorf("%s: after the next owner applied the move: deadline %v, %d resets; want 0 (closed) and %d",
				name, s.Deadline, countResets(effects), tc.resets)
		}
	}
}

// If the next owner hangs, the clients must still be reset while the fence is certain to be open.
func TestWaitForNextOwnerIsBounded(t *testing.T) {
	s := newOwnerWithPeer(t)
	s.SlowReset = true
	deadline := s.Deadline
	effects := s.EffectsDuring(func() {
		s.AssignToOther()
		for s.Deadline != 0 && s.Now < deadline {
			s.Step(TimerFired{})
		}
	})
	if resets := coretest.Effects[ResetConnections](effects); len(resets) != 1 || resets[0].Limit != resetTimeout {
		t.Errorf("resets in a move to a node that hangs = %+v, want one with the limit %v", resets, resetTimeout)
	}
	_, extended := coretest.CountFenceUpdates(effects)
	if left, want := deadline.Sub(s.Now), coretest.Lease/5-time.Millisecond; left < want || extended != 0 {
		t.Errorf("the fence closed %v before the deadline, after %d extensions; want at least %v and 0", left, extended, want)
	}
}

func TestWaitForNextOwnerEndsEarly(t *testing.T) {
	for name, during := range map[string]func(s *coretest.SingleNode){
		"fence fails to attach":  func(s *coretest.SingleNode) { s.Step(FenceAttachResult{Err: coretest.ErrKernel}) },
		"carrier is lost":        func(s *coretest.SingleNode) { s.Step(LinkChanged{Name: "eth0"}) },
		"manual release":         func(s *coretest.SingleNode) { s.Step(ReleaseRequested{}) },
		"group is assigned back": assignToSelf,
		"a peer's clock jumps":   receiveClockJump,
	} {
		s := newOwnerWithPeer(t)
		s.AssignToOther()
		effects := s.EffectsDuring(func() { during(s) })
		if closed, _ := coretest.CountFenceUpdates(effects); closed != 1 {
			t.Errorf("%s during the wait for the next owner: the fence was closed %d times, want 1", name, closed)
		}
	}
}

func TestFailoverDoesNotAwaitNextOwner(t *testing.T) {
	s := newOwnerWithPeer(t)
	seen := s.State.Assignments["web"].Epoch
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Seen: seen, Reason: fsm.ReasonLost}})
	if s.Deadline != 0 {
		t.Errorf("after a failover to a node that lags, the fence deadline = %v, want 0 (closed)", s.Deadline)
	}
}

// The next owner announces its routes when it applies the move, so the delay must count from then.
func TestRoutedHandoverDelayFollowsWait(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.BGPDocument())
	s.Step(BGPChanged{V4: true})
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	assignToSelf(s)
	s.AdvanceWithPeer(0, time.Second)
	s.AssignToOther()
	s.Now = s.Now.Add(routedHandoverDelay)
	s.SlowReset = true
	reportApplied(s, s.State.Index)
	from := s.Now
	for s.Deadline != 0 {
		s.Step(TimerFired{})
	}
	if got := s.Now.Sub(from); got != routedHandoverDelay {
		t.Errorf("the fence closed %v after the next owner applied the move, want %v", got, routedHandoverDelay)
	}
}
