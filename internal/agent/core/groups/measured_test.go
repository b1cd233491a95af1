package groups_test

import (
	"errors"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// The owner must report once, some time after its first announcement. A report that fails must be tried again.
func TestReportOfTheOwner(t *testing.T) {
	s := coretest.OpensWeb(t, func(*coretest.Solo) {})
	if n := len(coretest.Effects[Announce](s.Did)); n == 0 || !coretest.Effects[Announce](s.Did)[0].First || n > 1 && coretest.Effects[Announce](s.Did)[1].First {
		t.Fatal("of the announcements not the first is marked as such")
	}
	if got := coretest.Reports(s.Since(func() { s.Attend(2 * coretest.ReportAfter) })); len(got) != 0 {
		t.Fatalf("it reports %+v before it has announced", got)
	}
	epoch := s.State.Assignments["web"].Epoch
	if got := coretest.Reports(s.Since(func() { s.Step(Said{Group: "web"}); s.Attend(coretest.ReportAfter - 100*time.Millisecond) })); len(got) != 0 {
		t.Fatalf("it reports %+v at once", got)
	}
	got := coretest.Reports(s.Since(func() { s.Attend(200 * time.Millisecond) }))
	if len(got) != 1 || len(got[0].Opened) != 1 || len(got[0].Committed) != 0 {
		t.Fatalf("it reports %+v", got)
	}
	if o := got[0].Opened[0]; o.Group != "web" || o.Epoch != epoch || o.Waited < 0 || o.Bound <= 0 || o.Announced < 2*coretest.ReportAfter {
		t.Fatalf("it reports %+v of epoch %d", o, epoch)
	}
	for try := range 3 {
		again := coretest.Reports(s.Since(func() {
			s.Step(Proposed{Command: fsm.Command{Report: &got[0]}, Err: errors.New("nobody leads")})
			s.Attend(coretest.ReportAfter + 200*time.Millisecond)
		}))
		if len(again) != 1 || again[0].Opened[0] != got[0].Opened[0] {
			t.Fatalf("after %d failures it reports %+v", try+1, again)
		}
	}
	if again := coretest.Reports(s.Since(func() {
		s.Step(Proposed{Command: fsm.Command{Report: &got[0]}})
		s.Step(Said{Group: "web"})
		s.Attend(time.Minute)
	})); len(again) != 0 {
		t.Fatalf("it goes on reporting: %+v", again)
	}
}

// After a restart a process must not report the change by which the earlier process became the owner, because it would
// measure its own start. It holds the group again, and nobody knows since when no host held it.
func TestReportAfterARestart(t *testing.T) {
	s := coretest.OpensWeb(t, func(s *coretest.Solo) { s.Core.AtStart = election.LogAtStart{LastCommand: 2} })
	got := coretest.Reports(s.Since(func() { s.Step(Said{Group: "web"}); s.Attend(2 * coretest.ReportAfter) }))
	if len(got) != 1 || len(got[0].Opened) != 0 || len(got[0].Reopened) != 1 || got[0].Reopened[0].Dark != 0 || got[0].Reopened[0].Why != "daemon-restarted" {
		t.Fatalf("it reports %+v", got)
	}
}

// If an owner lets a group go and opens it again, it must report that after the first announcement, with the time in
// between and the reason.
func TestReportOfAnInterruption(t *testing.T) {
	s := coretest.OpensWeb(t, func(*coretest.Solo) {})
	s.Step(Said{Group: "web"})
	s.Attend(5 * coretest.ReportAfter)
	got := coretest.Reports(s.Since(func() {
		s.Step(Proposed{Command: fsm.Command{Report: &coretest.Reports(s.Did)[0]}})
		s.Step(Link{Name: "eth0"})
		s.Attend(3 * time.Second)
		s.Step(Link{Name: "eth0", OK: true})
		s.Attend(500 * time.Millisecond)
		s.Step(Said{Group: "web"})
		s.Step(Said{Group: "web"})
		s.Attend(5 * coretest.ReportAfter)
	}))
	if len(got) != 1 || len(got[0].Reopened) != 1 || len(got[0].Opened) != 0 {
		t.Fatalf("it reports %+v", got)
	}
	if r := got[0].Reopened[0]; r.Group != "web" || r.Epoch != s.State.Assignments["web"].Epoch || r.Why != "no-carrier" || r.Dark < 3*time.Second || r.Dark > 3600*time.Millisecond {
		t.Errorf("it reports %+v", r)
	}
}

// If the owner gets a new epoch without a gap, there must be no report.
func TestNoReportWithoutAGap(t *testing.T) {
	s := coretest.OpensWeb(t, func(*coretest.Solo) {})
	s.Step(Said{Group: "web"})
	doc := coretest.Document()
	doc.Groups[0].VRRP, doc.Groups[0].Addresses = fsm.VRRP{}, append(doc.Groups[0].Addresses, coretest.OtherAddr)
	s.Replace(doc)
	s.Attend(500 * time.Millisecond)
	v := s.VIP()
	if v.State != "active" || v.Epoch != s.State.Index {
		t.Fatalf("%+v", v)
	}
	s.Step(Said{Group: "web"})
	for _, r := range coretest.Reports(s.Since(func() { s.Attend(5 * coretest.ReportAfter) })) {
		for _, o := range r.Opened {
			if o.Epoch == v.Epoch {
				t.Errorf("it reports %+v", o)
			}
		}
	}
}
