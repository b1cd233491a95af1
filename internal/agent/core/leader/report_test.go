package leader_test

import (
	"testing"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

const reportMost = 128

// A leader must report how long its own proposals took, in few entries even if there were many.
func TestReportsAreFew(t *testing.T) {
	s := coretest.OpensWeb(t, func(*coretest.Solo) {})
	for i := range 2*reportMost + 1 {
		s.Core.Measured(fsm.Report{Opened: []fsm.Opened{{Group: "web", Epoch: uint64(i)}}})
	}
	var all []fsm.Report
	for range 5 {
		got := coretest.Reports(s.Since(func() { s.Attend(2 * coretest.ReportAfter) }))
		for i := range got {
			s.Step(Proposed{Command: fsm.Command{Report: &got[i]}})
		}
		all = append(all, got...)
	}
	if len(all) != 3 || len(all[0].Opened) != reportMost || len(all[2].Opened) != 1 || all[2].Opened[0].Epoch != 2*reportMost {
		t.Errorf("%d reports", len(all))
	}
}
