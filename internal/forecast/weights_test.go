package forecast_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

var lowered = election.GroupState{Adjust: -20}

// newWeightedPair returns a cluster in which n1 serves the group and n2 is the only standby. A health check with a
// weight passes on both.
func newWeightedPair(t *testing.T, selectsRole bool) *fixture {
	f := newFixture(t, 3, 0)
	f.onlyStandby(0)
	f.configure(func(d *fsm.Document, g *fsm.Group) {
		d.Checks = []fsm.Check{{Name: "app", Process: "app", Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1,
			Weight: -20, SelectsRole: selectsRole}}
		g.Checks = []string{"app"}
	})
	f.SetCheckResult("app", true)
	return f
}

// runAndRecord advances time by d, and commits the reports that the core proposes.
func (f *fixture) runAndRecord(d time.Duration) {
	for end := f.Now.Add(d); f.Now.Before(end); {
		f.Run(100 * time.Millisecond)
		for _, p := range coretest.Effects[core.Propose](f.Emitted[f.recordCursor:]) {
			if p.Command.Report != nil {
				f.Apply(p.Command)
				f.Step(core.Proposed{Command: p.Command})
			}
		}
		f.recordCursor = len(f.Emitted)
	}
}

func TestWeightedCheckFailsOnSuccessor(t *testing.T) {
	const long = 15 * time.Second
	for name, tt := range map[string]struct {
		selectsRole bool
		before      func(*fixture) // what happens before the health check fails on n2
		wantFault   bool
	}{
		"it has passed everywhere":  {before: func(f *fixture) { f.runAndRecord(long) }, wantFault: true},
		"it has never passed there": {before: func(*fixture) {}},
		"it selects a role":         {selectsRole: true, before: func(f *fixture) { f.runAndRecord(long) }},
		"it has passed everywhere twice, but briefly": {before: func(f *fixture) {
			f.runAndRecord(8 * time.Second)
			f.report("n2", lowered)
			f.runAndRecord(2 * time.Second)
			f.report("n2", election.GroupState{})
			f.runAndRecord(8 * time.Second)
		}},
		"it was about to fail on the owner": {before: func(f *fixture) {
			f.Step(core.CheckResult{Check: "app", Pass: true, LastRun: core.RunFailed})
			f.runAndRecord(long)
			f.SetCheckResult("app", true)
		}},
		"n2 was down": {before: func(f *fixture) {
			f.Dead[f.Nodes[1].ID] = true
			f.runAndRecord(long)
			f.Dead[f.Nodes[1].ID] = false
		}},
		"the owner was the only possible one": {before: func(f *fixture) {
			f.configure(func(_ *fsm.Document, g *fsm.Group) { g.Priority = map[string]uint8{"n2": 0, "n3": 0} })
			f.runAndRecord(long)
			f.onlyStandby(0)
		}},
		"the health check has changed since": {before: func(f *fixture) {
			f.runAndRecord(long)
			f.configure(func(d *fsm.Document, _ *fsm.Group) {
				d.Checks = slices.Clone(d.Checks)
				d.Checks[0].Process = "primary"
			})
			f.SetCheckResult("app", true)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newWeightedPair(t, tt.selectsRole)
			tt.before(f)
			f.report("n2", lowered)
			f.runAndRecord(long)
			s := f.status()
			for consumer, got := range map[string]bool{
				"the forecast": s.VIPs[0].Forecast.IfFails.Result != nodestatus.ResultHealthy,
				"the verdict":  diagnose.Verdict(diagnose.Findings(s)) != finding.OK,
				"--wait":       diagnose.WaitReason(s) != "",
				"drain":        diagnose.StopWarning(s, "n1") != "",
				"the labels":   slices.Equal(diagnose.UnhealthyNodes(s), []string{"n2"}),
				"the notes":    len(diagnose.Notes(s)) == 0,
			} {
				if got != tt.wantFault {
					t.Errorf("%s treats the failure as a fault: %t, want %t; findings: %+v",
						consumer, got, tt.wantFault, diagnose.Findings(s))
				}
			}
		})
	}
}

// A single failed run lowers a standby at once, but is no fault yet.
func TestBriefWeightedFailureChangesNoVerdict(t *testing.T) {
	f := newWeightedPair(t, false)
	f.runAndRecord(15 * time.Second)
	f.report("n2", lowered)
	f.runAndRecord(3 * time.Second)
	if got := diagnose.Findings(f.status()); len(got) > 0 {
		t.Errorf("Findings() after 3 s = %+v, want none", got)
	}
}

// As with an ordinary health check, a rolling upgrade need not wait for a standby that is no worse than the owner.
func TestWaitIgnoresWeightedFaultOnAllNodes(t *testing.T) {
	f := newWeightedPair(t, false)
	f.runAndRecord(15 * time.Second)
	f.report("n2", lowered)
	f.SetCheckResult("app", false)
	f.runAndRecord(8 * time.Second)
	if got := diagnose.WaitReason(f.status()); got != "" {
		t.Errorf("WaitReason() = %q, want none", got)
	}
}

// With a weight, selects_role must not keep the group from a node in another role.
func TestWeightedRoleDoesNotChangePlacement(t *testing.T) {
	f := newWeightedPair(t, true)
	f.SetCheckResult("app", false)
	f.Run(time.Second)
	got := f.Core.Controller.LastReport(f.Nodes[0].ID, "web")
	if got.Unfit != 0 || got.Checks.OtherRole || got.Adjust != -20 {
		t.Errorf("the report of a node in another role = %+v, want only a sum of weights of -20", got)
	}
}

func TestOutageNamesObstaclesAndRepairs(t *testing.T) {
	f := newFixture(t, 3, 0)
	f.configure(func(d *fsm.Document, g *fsm.Group) {
		d.Checks = []fsm.Check{{Name: "app", Process: "app", Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1}}
		g.Checks = []string{"app"}
		g.WhenAllFail = fsm.AllFailRelease
	})
	f.SetCheckResult("app", false)
	f.unfit("n2", election.UnfitCheckFailed)
	f.reported["n2"] = []nodestatus.ReportedFinding{
		{ID: finding.Unfit, Code: "unfit-check-failed", Grade: "note", Message: "check app: no such process"},
	}
	f.unfit("n3", election.UnfitNoCarrier)
	f.RunAndCommit(10 * time.Second)
	got := diagnose.Findings(f.status())[0]
	for _, want := range []string{"n1 fails a health check for the group: check app", "n2 fails a health check for the " +
		"group: check app: no such process", "n3 is ineligible for the group: interface"} {
		if got.Severity != finding.Outage || !strings.Contains(got.Message, want) {
			t.Errorf("the first finding = %s: %q, want an outage with %q", got.Severity, got.Message, want)
		}
	}
	for _, want := range []string{"repair the service on n1 and n2", "check the cable and the switch port of that interface on n3"} {
		if !strings.Contains(got.Advice, want) {
			t.Errorf("the advice = %q, want it to contain %q", got.Advice, want)
		}
	}
}

func TestForgottenDrainHasARepair(t *testing.T) {
	for _, unfit := range []election.Unfit{0, election.UnfitNoCarrier} {
		f := newFixture(t, 3, 0)
		f.onlyStandby(0)
		f.Drain(1)
		f.unfit("n2", unfit)
		f.Run(time.Second)
		if got := diagnose.Findings(f.status()); len(got) != 1 || !strings.Contains(got[0].Advice, "`quorate undrain n2`") {
			t.Errorf("Findings() with a drained standby that reports %v = %+v, want one that advises to undrain it", unfit, got)
		}
	}
}
