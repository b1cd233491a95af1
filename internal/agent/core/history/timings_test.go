package history_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// The owner must report its timings once, some time after its first announcement, and must retry a
// failed report.
func TestOwnerReportsTimings(t *testing.T) {
	s := coretest.NewFollowerOwner(t, func(*coretest.SingleNode) {})
	announcements := coretest.Effects[Announce](s.Emitted)
	if n := len(announcements); n == 0 || !announcements[0].First || n > 1 && announcements[1].First {
		t.Fatalf("announcements after the takeover = %+v, want First set only on the first", announcements)
	}
	if got := coretest.Reports(s.EffectsDuring(func() { s.Advance(2 * coretest.ReportDelay) })); len(got) != 0 {
		t.Fatalf("timing reports before the first Announced event = %+v, want none", got)
	}
	epoch := s.State.Assignments["web"].Epoch
	if got := coretest.Reports(s.EffectsDuring(func() {
		s.Step(Announced{Group: "web"})
		s.Advance(coretest.ReportDelay - 100*time.Millisecond)
	})); len(got) != 0 {
		t.Fatalf("timing reports before the report delay has passed = %+v, want none", got)
	}
	got := coretest.Reports(s.EffectsDuring(func() { s.Advance(200 * time.Millisecond) }))
	if len(got) != 1 || len(got[0].Opened) != 1 || len(got[0].Committed) != 0 {
		t.Fatalf("timing reports after the report delay = %+v, want one with one Opened entry and no Committed entry",
			got)
	}
	if o := got[0].Opened[0]; o.Group != "web" || o.Epoch != epoch || o.Waited < 0 || o.Bound <= 0 ||
		o.Announced < 2*coretest.ReportDelay {
		t.Fatalf("takeover timing = %+v, want group web, epoch %d, Waited >= 0, Bound > 0 and Announced >= %v",
			o, epoch, 2*coretest.ReportDelay)
	}
	for try := range 3 {
		again := coretest.Reports(s.EffectsDuring(func() {
			s.Step(Proposed{Command: fsm.Command{Report: &got[0]}, Err: errors.New("no leader")})
			s.Advance(coretest.ReportDelay + 200*time.Millisecond)
		}))
		if len(again) != 1 || again[0].Opened[0] != got[0].Opened[0] {
			t.Fatalf("timing reports after %d failed proposals = %+v, want the same report again", try+1, again)
		}
	}
	if again := coretest.Reports(s.EffectsDuring(func() {
		s.Step(Proposed{Command: fsm.Command{Report: &got[0]}})
		s.Step(Announced{Group: "web"})
		s.Advance(time.Minute)
	})); len(again) != 0 {
		t.Fatalf("timing reports after the report was committed = %+v, want none", again)
	}
}

// After a restart, the process must not report timings for an assignment made to the previous run,
// because it would measure its own startup. It reports that the group reopened after an
// interruption of unknown length.
func TestReportAfterARestart(t *testing.T) {
	s := coretest.NewFollowerOwner(t, func(s *coretest.SingleNode) {
		s.Core.Shared.LogAtStart = election.StartupLogPosition{LastCommand: 2}
	})
	got := coretest.Reports(s.EffectsDuring(func() {
		s.Step(Announced{Group: "web"})
		s.Advance(2 * coretest.ReportDelay)
	}))
	if len(got) != 1 || len(got[0].Opened) != 0 || len(got[0].Reopened) != 1 || got[0].Reopened[0].Dark != 0 ||
		got[0].Reopened[0].Why != "daemon-restarted" {
		t.Fatalf("timing reports after a restart = %+v, "+
			"want no Opened entry, and one Reopened entry with Why = daemon-restarted and Dark = 0", got)
	}
}

// An owner that closes and reopens a group must report the length of the interruption and its
// reason after the first announcement.
func TestInterruptionIsReported(t *testing.T) {
	s := coretest.NewFollowerOwner(t, func(*coretest.SingleNode) {})
	s.Step(Announced{Group: "web"})
	s.Advance(5 * coretest.ReportDelay)
	got := coretest.Reports(s.EffectsDuring(func() {
		s.Step(Proposed{Command: fsm.Command{Report: &coretest.Reports(s.Emitted)[0]}})
		s.Step(LinkChanged{Name: "eth0"})
		s.Advance(3 * time.Second)
		s.Step(LinkChanged{Name: "eth0", OK: true})
		s.Advance(500 * time.Millisecond)
		s.Step(Announced{Group: "web"})
		s.Step(Announced{Group: "web"})
		s.Advance(5 * coretest.ReportDelay)
	}))
	if len(got) != 1 || len(got[0].Reopened) != 1 || len(got[0].Opened) != 0 {
		t.Fatalf("timing reports after an interruption = %+v, want one with one Reopened entry and no Opened entry",
			got)
	}
	if r := got[0].Reopened[0]; r.Group != "web" || r.Epoch != s.State.Assignments["web"].Epoch ||
		r.Why != "no-carrier" || r.Dark < 3*time.Second || r.Dark > 3600*time.Millisecond {
		t.Errorf("reported interruption = %+v, want group web, its current epoch, Why = no-carrier and Dark from 3s to 3.6s",
			r)
	}
}

// A new epoch for the same owner without an interruption must produce no report.
func TestNoReportWithoutAGap(t *testing.T) {
	s := coretest.NewFollowerOwner(t, func(*coretest.SingleNode) {})
	s.Step(Announced{Group: "web"})
	doc := coretest.Document()
	doc.Groups[0].VRRP = fsm.VRRP{}
	doc.Groups[0].Addresses = append(doc.Groups[0].Addresses, coretest.OtherAddr)
	s.ReplaceConfig(doc)
	s.Advance(500 * time.Millisecond)
	v := s.VIP()
	if v.State != "active" || v.Epoch != s.State.Index {
		t.Fatalf("status after an address was added = %+v, want state active and the new epoch %d", v, s.State.Index)
	}
	s.Step(Announced{Group: "web"})
	for _, r := range coretest.Reports(s.EffectsDuring(func() { s.Advance(5 * coretest.ReportDelay) })) {
		for _, o := range r.Opened {
			if o.Epoch == v.Epoch {
				t.Errorf("the node reported the takeover timing %+v for a new epoch without an interruption, want none",
					o)
			}
		}
	}
}

const maxReportItems = 128

// A leader must report how long its proposals took, in few log entries even if there were many
// proposals.
func TestReportsAreBatched(t *testing.T) {
	s := coretest.NewFollowerOwner(t, func(*coretest.SingleNode) {})
	for i := range 2*maxReportItems + 1 {
		s.Core.History.AddTimings(fsm.Report{Opened: []fsm.TakeoverTiming{{Group: "web", Epoch: uint64(i)}}})
	}
	s.Advance(2 * coretest.ReportDelay)
	for i := 0; i < 5 && i < len(coretest.Reports(s.Emitted)); i++ {
		s.Step(Proposed{Command: fsm.Command{Report: &coretest.Reports(s.Emitted)[i]}})
		s.Advance(2 * coretest.ReportDelay)
	}
	all := coretest.Reports(s.Emitted)
	if len(all) != 3 || len(all[0].Opened) != maxReportItems || len(all[2].Opened) != 1 ||
		all[2].Opened[0].Epoch != 2*maxReportItems {
		t.Errorf("%d timings were proposed in %d reports, want 3 in order, with %d timings in the first and 1 in the last",
			2*maxReportItems+1, len(all), maxReportItems)
	}
}
