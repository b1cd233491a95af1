package groups_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vipctl"
)

// If a queue delays frames for longer than any lease bound can cover, the node must not hold groups
// on that interface. It must not state that delay to the voters, who would then refuse all of its
// requests.
func TestQueueDelayExceedsLeaseBound(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Document().Groups[0].Addresses...)
	const device = "eth0"
	queued := func(d time.Duration) []Effect {
		return s.EffectsDuring(func() {
			s.Step(QueueDelaysChanged{
				Delays: map[string]vipctl.QueueDelay{device: {For: d, Device: device, Kind: "tbf"}},
			})
		})
	}
	if got := coretest.Effects[SetFence](queued(10 * time.Second)); len(got) == 0 || got[0].Until != 0 {
		t.Fatalf("the fence is set to %v; want it shut", got)
	}
	if problem := s.VIP().Problem; !strings.Contains(problem, "tbf on "+device) {
		t.Errorf("the status names as the problem: %q", problem)
	}
	grace := func() float64 { return s.Core.Status(s.Now).GraceMS }
	if got := grace(); got != election.Millis(s.Core.Shared.Grace) {
		t.Errorf("a grace of %v ms is stated, want that of other devices", got)
	}
	queued(20 * time.Millisecond)
	s.Advance(30 * time.Second) // the queue has sent what was in it
	if v := s.VIP(); v.State != "active" {
		t.Errorf("with a queue that a lease covers, the group is %s (%s)", v.State, v.Problem)
	}
	if got := grace(); got != 20 {
		t.Errorf("a grace of %v ms is stated, want 20", got)
	}
}

// Traffic from a VIP announced by BGP can leave through any interface, so all queues count although
// the VIP is on lo.
func TestRoutedGroupCountsAllQueues(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.BGPDocument())
	s.Step(BGPChanged{V4: true})
	s.Step(LeaderChanged{ID: s.Other.ID, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonMove}})
	s.Advance(time.Second)
	if v := s.VIP(); v.State != "active" {
		t.Fatalf("the group is %s (%s)", v.State, v.Problem)
	}
	queued := func(d time.Duration) []Effect {
		return s.EffectsDuring(func() {
			s.Step(QueueDelaysChanged{
				Delays: map[string]vipctl.QueueDelay{"eth7": {For: d, Device: "eth7", Kind: "tbf"}},
			})
		})
	}
	queued(20 * time.Millisecond)
	if got := s.Core.Status(s.Now).GraceMS; got != 20 {
		t.Errorf("a grace of %v ms is stated, want 20", got)
	}
	if got := coretest.Effects[SetFence](queued(10 * time.Second)); len(got) == 0 || got[0].Until != 0 {
		t.Errorf("the fence is set to %v; want it shut", got)
	}
	if got := coretest.Effects[DrainQueues](s.Emitted); len(got) == 0 || !slices.Equal(got[0].Links, []string{"eth7"}) {
		t.Errorf("watched until they are empty: %+v, want the queues of eth7", got)
	}
}

// When a group changes from BGP to LAN announcements, its earlier frames may still be queued on any
// interface.
func TestRoutedQueueDelayOutlastsConfigChange(t *testing.T) {
	// Of the group on the LAN; first it stays where it is.
	for _, device := range []string{"eth0", "eth1"} {
		s := coretest.NewSingleNode(t, time.Hour)
		doc := coretest.BGPDocument()
		doc.Groups[0].Interface = "eth0"
		s.Form(doc)
		s.Step(BGPChanged{V4: true})
		s.Step(LeaderChanged{ID: s.Other.ID, Term: 1})
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonMove}})
		s.Step(QueueDelaysChanged{
			Delays: map[string]vipctl.QueueDelay{"eth7": {For: 100 * time.Millisecond, Device: "eth7", Kind: "tbf"}},
		})
		s.Advance(time.Second)
		if v := s.VIP(); v.State != "active" {
			t.Fatalf("the group is %s (%s)", v.State, v.Problem)
		}
		doc.Groups = slices.Clone(doc.Groups)
		doc.Groups[0].Announce.By = fsm.ByLAN
		doc.Groups[0].Interface = device
		changed := s.Now
		before := len(s.Emitted)
		s.ReplaceConfig(doc)
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Seen: s.State.Index, Reason: fsm.ReasonMove},
		})
		s.Advance(time.Second)
		var released election.Instant
		for _, e := range coretest.Effects[Send](s.Emitted[before:]) {
			if r, ok := coretest.DecodeFirst(t, e).(election.Release); ok && r.Groups[0].At.After(changed) {
				released = r.Groups[0].At
				break
			}
		}
		if after := released.Sub(changed); after < 100*time.Millisecond {
			t.Errorf("to %s: released %v after the change, want at least 100ms", device, after)
		}
	}
}
