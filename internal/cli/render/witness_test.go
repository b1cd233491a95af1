package render

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/witness/server"
)

func TestWitnessFindings(t *testing.T) {
	serving := func(c server.Cluster) server.Status {
		return server.Status{State: server.StateRunning, Clusters: []server.Cluster{c, {Name: "healthy"}}}
	}
	for _, tc := range []struct {
		status   server.Status
		severity finding.Severity
		want     string
	}{
		{server.Status{State: server.StateUnresponsive}, finding.Outage, "does not respond"},
		{server.Status{State: server.StateUnknown}, finding.Warning, "no permission"},
		{server.Status{State: server.StateRunning, DiskProblem: "disk full"}, finding.Warning, "disk full"},
		{serving(server.Cluster{Name: "shop", Silent: true}), finding.Warning, "receives nothing from shop"},
		{serving(server.Cluster{Name: "shop", Silent: true, Problem: "damaged"}), finding.Warning, "cannot serve shop"},
	} {
		got := WitnessFindings(&tc.status)
		if len(got) != 1 || got[0].Severity != tc.severity || !strings.Contains(got[0].Message, tc.want) {
			t.Errorf("WitnessFindings(%+v) = %+v, want one %s containing %q", tc.status, got, tc.severity, tc.want)
		}
	}
}
