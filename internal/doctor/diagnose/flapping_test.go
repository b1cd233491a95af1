package diagnose

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

var testFlapping = nodestatus.Flapping{Failovers: 5, PeriodMS: 81_400, From: "n2", Cause: "check haproxy failed on n2"}

const flappingMessage = "web: the VIP is flapping: 5 failovers in 1m21s, the last because check haproxy failed on n2"

// A standby may lack the finding because of its release or its wall clock, and must list it once either way.
func TestFlappingOnEveryNode(t *testing.T) {
	owner, standby := ownerAndStandby()
	owner.VIPs[0].Flapping = &testFlapping
	standby.Members[0].Findings = FindingsToReport(owner)
	check := func(s nodestatus.Status, want string) {
		t.Helper()
		if got := Findings(s); len(got) != 1 || got[0].Message != want || got[0].Severity != finding.Warning {
			t.Errorf("Findings() on %s = %+v, want only the warning %q", s.Node, got, want)
		}
		if reason := WaitReason(s); reason != "" {
			t.Errorf("WaitReason() on %s = %q, want none", s.Node, reason)
		}
	}
	check(owner, flappingMessage)
	check(standby, flappingMessage+" (reported by n1)")
	standby.VIPs[0].Flapping = &testFlapping
	check(standby, flappingMessage)
}

func TestFlappingComesBeforeTheLatestFailure(t *testing.T) {
	s := healthyStatus()
	s.VIPs[0].Flapping = &testFlapping
	s.VIPs[0].OwnerFailing = true
	if got := Findings(s); len(got) != 2 || got[0].ID != finding.Flapping || got[1].Code != codeOwnerFailing {
		t.Errorf("Findings() = %+v, want flapping, and then owner-failing", got)
	}
}

func TestFlappingHidesNoOutage(t *testing.T) {
	owner, standby := ownerAndStandby()
	owner.VIPs[0].Flapping = &testFlapping
	owner.VIPs[0].State = nodestatus.GroupWaiting
	owner.VIPs[0].Open = false
	owner.VIPs[0].Moving = true
	standby.VIPs[0].Open = false
	standby.Members[0].Findings = FindingsToReport(owner)
	if got := Findings(standby); Verdict(got) != finding.Outage {
		t.Errorf("Findings() on a standby while the VIP is down = %+v, want an outage", got)
	}
}

func TestFlappingOfManyGroupsIsOneFinding(t *testing.T) {
	s := healthyStatus()
	v := s.VIPs[0]
	s.VIPs = nil
	for i := range maxUnmergedFindings + 1 {
		v.Name = fmt.Sprint("g", i)
		v.Flapping = &nodestatus.Flapping{Failovers: 4 + i}
		s.VIPs = append(s.VIPs, v)
	}
	if got := Findings(s); len(got) != 1 || len(got[0].Groups) != len(s.VIPs) {
		t.Errorf("Findings() = %+v, want one finding for all %d groups", got, len(s.VIPs))
	}
}
