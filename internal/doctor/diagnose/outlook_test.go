package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// examineWith returns the root causes in the report for a cluster of the given size, in which n1 owns the only
// group and n2 is its successor. found are the results of the probes.
func examineWith(voters int, found ...Finding) (roots []string) {
	forecast := &nodestatus.Forecast{IfFails: nodestatus.Outcome{Result: nodestatus.ResultHealthy, Successors: []string{"n2"}}}
	st := nodestatus.Status{VIPs: []nodestatus.VIPStatus{{Owner: "n1", Open: true, Forecast: forecast}}}
	for _, name := range []string{"n1", "n2", "n3", "n4", "n5"}[:voters] {
		st.Members = append(st.Members, nodestatus.MemberStatus{Name: name, Voter: true, Alive: true, Ready: true})
	}
	e := newEvaluator(doctor.ProbeResult{Status: &st})
	e.findings = found
	r := e.report()
	for _, f := range r.Findings {
		if !r.IsExplained(f) {
			roots = append(roots, f.Severity.String()+" "+string(f.ID))
		}
	}
	return roots
}

// broken returns a broken finding for each subject, which is a node or a path such as "n1>n3".
func broken(id finding.ID, subjects ...string) (found []Finding) {
	for _, subject := range subjects {
		f := newFinding(id, finding.Broken, "", "")
		f.Node, f.To, _ = strings.Cut(subject, ">")
		found = append(found, f)
	}
	return found
}

func TestFaultOfSpareNode(t *testing.T) {
	pathsOfN3 := []string{"n1>n3", "n2>n3", "n3>n1", "n3>n2"}
	for name, tt := range map[string]struct {
		voters int
		found  []Finding
		want   []string
	}{
		"another VLAN":          {3, broken(finding.LAN, pathsOfN3...), []string{"warning lan"}},
		"ignores announcements": {3, slices.Concat(broken(finding.GARP, "n1>n3", "n2>n3"), broken(finding.NA, "n1>n3")), []string{"warning garp"}},
		"so does the successor": {3, broken(finding.GARP, "n1>n3", "n1>n2"), []string{"broken garp", "warning garp"}},
		"two programs and a route": {3, slices.Concat(broken(finding.Program, "n3", "n3"), broken(finding.ReturnPath, "n3")),
			[]string{"warning program", "warning return-path"}},
		"its vote is needed":     {3, broken(finding.MTU, "n3>n2"), []string{"broken mtu"}},
		"its vote is not needed": {5, slices.Concat(broken(finding.MTU, pathsOfN3...), broken(finding.RTT, "n3>n1")), []string{"warning mtu"}},
		"it is no voter":         {3, broken(finding.Disk, "n4"), []string{"warning disk"}},
		"a slow disk":            {5, broken(finding.Disk, "n3"), []string{"warning disk"}},
	} {
		if got := examineWith(tt.voters, tt.found...); !slices.Equal(got, tt.want) {
			t.Errorf("%s: doctor shows %q, want %q", name, got, tt.want)
		}
	}
}

func TestRiskOfTwoOwnersIsNeverLowered(t *testing.T) {
	for _, id := range []finding.ID{finding.ClockRate, finding.DuplicateAddress, finding.Fence, finding.Multicast,
		finding.TimeNamespace, finding.VRIDCollision, finding.VRRPDiffers} {
		found := broken(id, "n3")
		found[0].isForecastInput = true
		if got, want := examineWith(5, found...), []string{"broken " + string(id)}; !slices.Equal(got, want) {
			t.Errorf("for a spare node, doctor shows %q, want %q", got, want)
		}
	}
}

// The forecast evaluates only before_active hooks, so it cannot excuse another hook that a node cannot run.
func TestForecastLowersOnlyWhatItEvaluates(t *testing.T) {
	for onlyStartHooks, want := range map[bool]finding.Severity{true: finding.Warning, false: finding.Broken} {
		in := healthyProbeResult()
		outcome := nodestatus.Outcome{Result: nodestatus.ResultHealthy, Successors: []string{"n2"}}
		for i := range in.Status.VIPs {
			in.Status.VIPs[i].Forecast = &nodestatus.Forecast{IfFails: outcome}
		}
		n2 := nodestatus.Status{Node: "n2", State: nodestatus.NodeRunning, Quorum: true}
		n2.UnusableHooks = &nodestatus.UnusableHooks{Programs: 1, OnlyStartHooks: onlyStartHooks}
		in.Status.Members[1].Findings = FindingsToReport(n2)
		in.Answers[1].Facts.Preflight = &doctor.Preflight{Findings: []doctor.Finding{
			{ID: finding.Program, Severity: finding.Broken, Message: "not executable"},
		}}
		if got := Examine(in).Findings[0]; got.ID != finding.Program || got.Severity != want {
			t.Errorf("if only before_active hooks are affected: %t, the first finding = %+v, want program as %s",
				onlyStartHooks, got, want)
		}
	}
}

func TestNoToleranceBeneathOutage(t *testing.T) {
	in := healthyProbeResult()
	for _, isDown := range []bool{false, true} {
		if isDown {
			in.Status.VIPs[0].Open = false
			in.Status.VIPs[0].State = nodestatus.GroupUnowned
		}
		basis := Summarize(*in.Status, Findings(*in.Status)).Basis
		inDoctor := slices.ContainsFunc(Examine(in).Findings, func(f doctor.Finding) bool {
			return strings.Contains(f.Message, "tolerates")
		})
		if strings.Contains(basis, "tolerates") == isDown || inDoctor == isDown {
			t.Errorf("while a VIP is down: %t, the basis is %q, and doctor states a tolerance: %t; want one only while it is up",
				isDown, basis, inDoctor)
		}
	}
}
