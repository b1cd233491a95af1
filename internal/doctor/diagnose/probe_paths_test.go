package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/paths/pathstate"
)

// twoNetworkProbeResult is like healthyProbeResult for nodes with a second network.
func twoNetworkProbeResult() doctor.ProbeResult {
	in := healthyProbeResult()
	for _, a := range in.Answers {
		f := a.Facts
		f.Second = &doctor.PortResults{
			MaxDatagramSize: f.MaxDatagramSize,
			Received:        slices.Clone(f.Received),
			Paths:           slices.Clone(f.Paths),
		}
	}
	return in
}

// TestFaultsOnTwoNetworks injects each fault from n1 to n2. It is a warning on either network alone,
// and breaks the connection only on both.
func TestFaultsOnTwoNetworks(t *testing.T) {
	drop := func(to *doctor.Facts, kind doctor.Kind) {
		for i, c := range to.Received {
			if c.From == "id-n1" && c.Kind == kind.String() {
				to.Received[i].Count = 0
			}
		}
	}
	for _, tc := range []struct {
		id     finding.ID // of the finding if both networks have the fault
		inject func(from, to *doctor.Facts)
	}{
		{"udp", func(_, to *doctor.Facts) { drop(to, doctor.Small) }},
		{"mtu", func(_, to *doctor.Facts) { drop(to, doctor.Large) }},
		{"tcp", func(from, _ *doctor.Facts) { from.Paths[0].TCPProblem = "timeout" }},
		{"rtt", func(from, _ *doctor.Facts) { from.Paths[0].Replies = 10 }},
		{"rtt", func(from, _ *doctor.Facts) { from.Paths[0].MedianMS = 200 }},
	} {
		examine := func(networks ...pathstate.Path) []doctor.Finding {
			in := twoNetworkProbeResult()
			for _, n := range networks {
				tc.inject(factsOn(n, in.Answers[0].Facts), factsOn(n, in.Answers[1].Facts))
			}
			return slices.DeleteFunc(Examine(in).Findings, func(f doctor.Finding) bool { return f.Severity == finding.OK })
		}
		for _, n := range pathstate.Both {
			got := examine(n)
			if len(got) != 1 || got[0].ID != "network-path" || got[0].Severity != finding.Warning ||
				!strings.Contains(got[0].Message, n.String()) {
				t.Errorf("%s fault on the %s network: findings = %+v, want one warning about that network", tc.id, n, got)
			}
		}
		got := examine(pathstate.Both[:]...)
		if len(got) == 0 || got[0].ID != tc.id || got[0].Severity != finding.Broken {
			t.Errorf("%s fault on both networks: findings = %+v, want that finding first, as broken", tc.id, got)
		}
	}
}
