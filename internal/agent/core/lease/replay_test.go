package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A replayed datagram must not count as a sign of life. If it predates a reboot, the voter must not
// conclude that there are two machines.
func TestReplayedDatagramsAreIgnored(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Form(coretest.Document())
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Reason: fsm.ReasonFirstOwner}})
	epoch := s.Core.Shared.State.Assignments["web"].Epoch
	renewal := func(boot byte, at time.Duration) election.Renewal {
		return election.Renewal{
			Sender:  election.Sender{Cluster: s.Core.Shared.State.Cluster, From: s.Other.ID},
			Parts:   1,
			Lease:   coretest.Lease,
			Applied: s.Core.Shared.State.Index,
			Stamp:   election.Timestamp{Boot: election.BootID{boot}, At: election.Instant(at)},
			Groups:  []election.GroupState{{Group: "web", Epoch: epoch, Phase: election.PhaseWaiting}},
		}
	}
	before, after := renewal(2, time.Hour), renewal(3, time.Second)
	for _, r := range []election.Renewal{before, after} {
		s.Now = s.Now.Add(coretest.RenewInterval)
		s.Step(Datagram{Message: r})
	}
	s.Now = s.Now.Add(cloneTime) // wait out any refusal caused by the two boot IDs
	s.Step(Datagram{Message: renewal(3, 20*time.Second)})
	last := s.Now
	for s.Now.Sub(last) < 2*coretest.Lease {
		s.Now = s.Now.Add(coretest.RenewInterval)
		s.Step(Datagram{Message: before})
		s.Step(Datagram{Message: after})
		s.Step(Datagram{Message: renewal(3, 20*time.Second)})
	}
	if !s.Core.Shared.Detector.Unreachable(s.Now, s.Other.ID) {
		t.Error("a node from which only replayed datagrams arrived for two leases counts as reachable, want unreachable")
	}
	effects := s.EffectsDuring(func() { s.Step(Datagram{Message: renewal(3, 30*time.Second)}) })
	for _, e := range coretest.Effects[Send](effects) {
		if a, ok := coretest.DecodeFirst(t, e).(election.Answer); ok {
			for _, g := range a.Groups {
				if g.Verdict == election.VerdictClonedInstance {
					t.Error("after replayed datagrams from an earlier boot, the verdict is VerdictClonedInstance, " +
						"want the replays ignored")
				}
			}
			return
		}
	}
	t.Error("the voter sent no reply to a fresh renewal after the replayed ones, want one")
}

// cloneTime exceeds the time for which a voter refuses a node after receiving datagrams from two of
// its boots.
const cloneTime = 11 * time.Second

// A nonvoter must already have the other nodes' lease bound on disk, because they need its vote as
// soon as it is promoted.
func TestLeaseBoundIsWrittenBeforePromotion(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Step(VotersChanged{
		Log: election.VoterLog{
			Last:          election.VoterSet{Term: 1, Index: 2, Voters: []fsm.InstanceID{s.Other.ID}},
			LastCommitted: true,
		},
	})
	s.Form(coretest.Document())
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Reason: fsm.ReasonFirstOwner}})
	effects := s.EffectsDuring(func() {
		s.ReceiveRenewal(election.Renewal{
			Groups: []election.GroupState{
				{Group: "web", Epoch: s.State.Assignments["web"].Epoch, Phase: election.PhaseServing},
			},
		})
	})
	if w := coretest.Effects[WriteLeaseBound](effects); len(w) != 1 || w[0].Bound < coretest.Lease {
		t.Errorf("WriteLeaseBound effects of a nonvoter after a renewal = %+v, want one that covers at least the lease",
			w)
	}
	for _, e := range coretest.Effects[Send](effects) {
		if a, ok := coretest.DecodeFirst(t, e).(election.Answer); ok {
			t.Errorf("a nonvoter sent the reply %+v, want none", a)
		}
	}
}
