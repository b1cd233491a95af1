package api

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

func servedGroup(result nodestatus.Result, code nodestatus.Code) nodestatus.VIPStatus {
	return nodestatus.VIPStatus{
		Open:     true,
		Forecast: &nodestatus.Forecast{IfFails: nodestatus.Outcome{Result: result, Code: code}},
	}
}

func TestHeadlineOfGroups(t *testing.T) {
	type groups = []nodestatus.VIPStatus
	good := servedGroup(nodestatus.ResultHealthy, "")
	alone := servedGroup(nodestatus.ResultDown, nodestatus.CodeNoStandby)
	risky := servedGroup(nodestatus.ResultUnhealthy, nodestatus.CodeHostSetting)
	settling := servedGroup(nodestatus.ResultUnknown, nodestatus.CodeSettling)
	primary := servedGroup(nodestatus.ResultDown, nodestatus.CodeOtherRole)
	down := nodestatus.VIPStatus{Forecast: good.Forecast}
	for _, tc := range []struct {
		groups  groups
		verdict finding.Severity
		want    string
	}{
		{nil, finding.OK, "no VIPs are configured"},
		{groups{good, good}, finding.OK, "all VIPs are up; the next failover would work"},
		{groups{alone, alone}, finding.Warning, "all VIPs are up; the next failover would not work"},
		{groups{risky, alone}, finding.Warning, "all VIPs are up; the next failover of g2 would not work"},
		{groups{good, risky}, finding.Warning, "all VIPs are up; the next failover of g2 would go to an unhealthy node"},
		{groups{good, settling}, finding.OK, "all VIPs are up; it is unknown whether the next failover of g2 would work"},
		{groups{primary}, finding.OK, "all VIPs are up; the next failover would follow the service's role"},
		{groups{down}, finding.Outage, "the VIPs are down"},
		{groups{down, down, good, good, good}, finding.Outage,
			"the VIPs of g1 and g2 are down; the next failover of 3 groups would work"},
		{groups{{Moving: true}}, finding.OK, "the VIPs are coming up"},
		{groups{{ProblemCode: nodestatus.CodeOutranked}}, finding.Warning, "an external VRRP router holds the VIPs"},
		{groups{{PresumedOpen: true}}, finding.Warning, "n1 cannot tell whether the VIPs are up"},
		{groups{{Open: true, OwnerFailing: true}}, finding.Warning, "all VIPs are up, but the service is unhealthy"},
		{groups{{Open: true, Flapping: &nodestatus.Flapping{}}}, finding.Warning, "the VIPs are flapping"},
		{groups{{Open: true, SplitSet: "g1"}, {Open: true, SplitSet: "g1"}}, finding.Warning,
			"all VIPs are up, but groups that belong together are on different nodes"},
		{groups{alone}, finding.Outage, "clients may not reach the VIPs; the next failover would not work"},
		{groups{good}, finding.Unsafe, "two hosts may hold the same VIP"},
	} {
		s := nodestatus.Status{Node: "n1", ClusterID: "1", Quorum: true, VIPs: tc.groups}
		for i := range s.VIPs {
			s.VIPs[i].Name = fmt.Sprint("g", i+1)
		}
		if got := headline(&s, tc.verdict); got != tc.want {
			t.Errorf("headline() = %q, want %q", got, tc.want)
		}
	}
}

// TestHeadlineWithoutKnowledge checks that a node that cannot know does not call the VIPs down.
func TestHeadlineWithoutKnowledge(t *testing.T) {
	const cannotTell = "n1 cannot tell whether the VIPs are up"
	for name, tc := range map[string]struct {
		change func(*nodestatus.Status)
		want   string
	}{
		"no quorum": {func(s *nodestatus.Status) { s.Quorum = false }, cannotTell},
		"restarted": {func(s *nodestatus.Status) { s.ClusterID = "" }, cannotTell},
		"starting":  {func(s *nodestatus.Status) { s.Starting = true }, cannotTell},
		"removed":   {func(s *nodestatus.Status) { s.State = nodestatus.NodeRemoved }, cannotTell},
		"shadow":    {func(s *nodestatus.Status) { s.Shadow = true }, ""},
		"vrrp":      {func(s *nodestatus.Status) { s.Election = nodestatus.ElectionVRRP }, ""},
	} {
		s := nodestatus.Status{Node: "n1", ClusterID: "1", Quorum: true, VIPs: []nodestatus.VIPStatus{{Name: "web"}}}
		tc.change(&s)
		if got := headline(&s, finding.Warning); got != tc.want {
			t.Errorf("%s: headline() = %q, want %q", name, got, tc.want)
		}
	}
}
