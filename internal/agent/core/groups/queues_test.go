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
	const link = "eth0"
	setQueueDelay := func(d time.Duration) []Effect {
		return s.EffectsDuring(func() {
			s.Step(QueueDelaysChanged{
				Delays: map[string]vipctl.EgressQueueDelay{link: {For: d, Device: link, Kind: "tbf"}},
			})
		})
	}
	if got := coretest.Effects[SetFence](setQueueDelay(10 * time.Second)); len(got) == 0 || got[0].Until != 0 {
		t.Fatalf("with a queue delay of 10s, fence writes = %v, want the first to close the fence", got)
	}
	if problem := s.VIP().Problem; !strings.Contains(problem, "tbf on "+link) {
		t.Errorf("with a queue delay of 10s, the group's problem = %q, want it to name the queue \"tbf on eth0\"",
			problem)
	}
	grace := func() float64 { return s.Core.Status(s.Now).GraceMS }
	if got := grace(); got != election.Millis(s.Core.Shared.Grace) {
		t.Errorf("with a queue delay of 10s, GraceMS = %v, want the default grace period %v", got, s.Core.Shared.Grace)
	}
	setQueueDelay(20 * time.Millisecond)
	s.Advance(30 * time.Second) // the old backlog has drained
	if v := s.VIP(); v.State != "active" {
		t.Errorf("with a queue delay of 20ms, the group's state = %q (problem %q), want active", v.State, v.Problem)
	}
	if got := grace(); got != 20 {
		t.Errorf("with a queue delay of 20ms, GraceMS = %v, want 20", got)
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
		t.Fatalf("setup: the group's state = %q (problem %q), want active", v.State, v.Problem)
	}
	setQueueDelay := func(d time.Duration) []Effect {
		return s.EffectsDuring(func() {
			s.Step(QueueDelaysChanged{
				Delays: map[string]vipctl.EgressQueueDelay{"eth7": {For: d, Device: "eth7", Kind: "tbf"}},
			})
		})
	}
	setQueueDelay(20 * time.Millisecond)
	if got := s.Core.Status(s.Now).GraceMS; got != 20 {
		t.Errorf("for a BGP group and a queue delay of 20ms on another interface, GraceMS = %v, want 20", got)
	}
	if got := coretest.Effects[SetFence](setQueueDelay(10 * time.Second)); len(got) == 0 || got[0].Until != 0 {
		t.Errorf("for a BGP group and a queue delay of 10s on another interface, fence writes = %v, "+
			"want the first to close the fence", got)
	}
	if got := coretest.Effects[DrainQueues](s.Emitted); len(got) == 0 || !slices.Equal(got[0].Links, []string{"eth7"}) {
		t.Errorf("DrainQueues effects after the BGP group closed = %+v, want the first to cover eth7", got)
	}
}

// When a group changes from BGP to LAN announcements, its earlier frames may still be queued on any
// interface.
func TestRoutedQueueDelayOutlastsConfigChange(t *testing.T) {
	// The group's interface after the change. It is on eth0 before.
	for _, link := range []string{"eth0", "eth1"} {
		s := coretest.NewSingleNode(t, time.Hour)
		doc := coretest.BGPDocument()
		doc.Groups[0].Interface = "eth0"
		s.Form(doc)
		s.Step(BGPChanged{V4: true})
		s.Step(LeaderChanged{ID: s.Other.ID, Term: 1})
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonMove}})
		s.Step(QueueDelaysChanged{
			Delays: map[string]vipctl.EgressQueueDelay{
				"eth7": {For: 100 * time.Millisecond, Device: "eth7", Kind: "tbf"},
			},
		})
		s.Advance(time.Second)
		if v := s.VIP(); v.State != "active" {
			t.Fatalf("setup: the group's state = %q (problem %q), want active", v.State, v.Problem)
		}
		doc.Groups = slices.Clone(doc.Groups)
		doc.Groups[0].Announce.By = fsm.AnnounceByLAN
		doc.Groups[0].Interface = link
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
			t.Errorf("after a change from BGP to the LAN on %s, the group was released after %v, "+
				"want at least the queue delay of 100ms", link, after)
		}
	}
}
