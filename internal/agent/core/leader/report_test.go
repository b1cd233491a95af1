package leader_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

const maxReportItems = 128

// A leader must report how long its proposals took, in few log entries even if there were many
// proposals.
func TestReportsAreBatched(t *testing.T) {
	s := coretest.NewFollowerOwner(t, func(*coretest.SingleNode) {})
	for i := range 2*maxReportItems + 1 {
		s.Core.Controller.AddTimings(fsm.Report{Opened: []fsm.TakeoverTiming{{Group: "web", Epoch: uint64(i)}}})
	}
	var all []fsm.Report
	for range 5 {
		got := coretest.Reports(s.EffectsDuring(func() { s.Advance(2 * coretest.ReportDelay) }))
		for i := range got {
			s.Step(Proposed{Command: fsm.Command{Report: &got[i]}})
		}
		all = append(all, got...)
	}
	if len(all) != 3 || len(all[0].Opened) != maxReportItems || len(all[2].Opened) != 1 ||
		all[2].Opened[0].Epoch != 2*maxReportItems {
		t.Errorf("%d timings were proposed in %d reports, want 3 in order, with %d timings in the first and 1 in the last",
			2*maxReportItems+1, len(all), maxReportItems)
	}
}

// TestOutageStartUnknown checks that the leader does not claim to know the length of an outage
// unless it has seen the previous owner serve the group.
func TestOutageStartUnknown(t *testing.T) {
	for _, served := range []bool{false, true} {
		c := coretest.NewCluster(t, 3, 0)
		c.Apply(fsm.Command{Raise: &fsm.Raise{Level: fsm.Level}})
		c.Run(time.Second)
		c.Assign(1)
		if served {
			c.Core.Controller.OnGroupOpened("web", c.State.Assignments["web"].Epoch)
		}
		var got *fsm.Assign
		for _, p := range coretest.Effects[Propose](c.EffectsDuring(func() { c.RemoveNode(c.Nodes[1]) })) {
			got = cmp.Or(p.Command.Assign, got)
		}
		if got == nil || got.Reason != fsm.ReasonOwnerRemoved || got.StartUnknown == served {
			t.Errorf("with the removed owner seen serving = %t, the proposed assignment = %+v, "+
				"want ReasonOwnerRemoved and StartUnknown = %t", served, got, !served)
		}
	}
}
