package diagnose

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestOutages(t *testing.T) {
	type status = nodestatus.Status
	type report = nodestatus.ReportedFinding
	fromN2 := func(r report) func(*status) {
		r.Grade = finding.Outage.String()
		return func(s *status) { s.Members[1].Findings = []report{r} }
	}
	noLAN := fromN2(report{ID: finding.NoLAN, Group: "b", GroupCount: 2, Open: true})
	for _, tt := range []struct {
		name   string
		change func(*status)
		want   string
	}{
		{"standby without a LAN", func(s *status) { s.VIPs[0].NoLAN = []string{"n2"} }, "map[]"},
		{"owner without a LAN", func(s *status) { s.VIPs[0].NoLAN = []string{"n1"} }, "map[a:no-lan]"},
		{"own setting", func(s *status) {
			s.Settings = []nodestatus.SettingStatus{{ID: finding.RPFilter, Addresses: []string{"10.0.0.1", "10.0.0.2"}}}
		}, "map[a:" + string(finding.RPFilter) + "]"},
		{"setting of a peer", fromN2(report{ID: finding.RPFilter, Addresses: []string{"10.0.0.1", "10.0.0.3"}}),
			"map[c:" + string(finding.RPFilter) + "]"},
		{"report about several groups", noLAN, "map[b:no-lan c:no-lan]"},
		{"report that this node can check", func(s *status) { noLAN(s); s.VIPs[1].NoLAN = []string{"n2"} }, "map[b:no-lan]"},
		{"report of an earlier epoch", func(s *status) { noLAN(s); s.VIPs[1].Epoch++ }, "map[]"},
		{"report of an unreachable node", func(s *status) { noLAN(s); s.Members[1].Alive = false }, "map[]"},
	} {
		s := status{
			Node:    "n1",
			Quorum:  true,
			Members: []nodestatus.MemberStatus{{Name: "n1", Alive: true}, {Name: "n2", Alive: true}},
			VIPs: []nodestatus.VIPStatus{
				{Name: "a", Addresses: []string{"10.0.0.1/32"}, Owner: "n1", Open: true, State: nodestatus.GroupActive},
				{Name: "b", Addresses: []string{"10.0.0.2/32"}, Owner: "n2", Open: true},
				{Name: "c", Addresses: []string{"10.0.0.3/32"}, Owner: "n2", Open: true},
			},
		}
		tt.change(&s)
		if got := fmt.Sprint(Outages(s)); got != tt.want {
			t.Errorf("%s: Outages() = %s, want %s", tt.name, got, tt.want)
		}
	}
}
