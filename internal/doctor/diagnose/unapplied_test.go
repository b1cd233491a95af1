package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// clusterSeenFrom returns the status of a healthy cluster in which n1 owns the group web.
func clusterSeenFrom(node string) nodestatus.Status {
	s := nodestatus.Status{
		ClusterID: "1",
		Node:      node,
		Leader:    "n1",
		State:     nodestatus.NodeRunning,
		Quorum:    true,
		Ready:     true,
		VIPs:      []nodestatus.VIPStatus{{Name: "web", Owner: "n1", Epoch: 1, Open: true}},
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		s.Members = append(s.Members, nodestatus.MemberStatus{
			Name:  name,
			Role:  "member",
			Voter: true,
			Alive: true,
			Ready: true,
		})
	}
	return s
}

// TestFindingsOnEveryNode checks that a failed hook and an unapplied file on n1 each cause exactly
// one warning, both there and on another node.
func TestFindingsOnEveryNode(t *testing.T) {
	n1 := clusterSeenFrom("n1")
	n2 := clusterSeenFrom("n2")
	n1.UnappliedFile = &nodestatus.UnappliedFile{Path: "quorate.yaml", Hint: "apply it"}
	n1.VIPs[0].HookFailure = "exit status 1"
	n2.VIPs[0].HookFailure = "exit status 1"
	n1.AppendProblems(DerivedProblems(n1)...)
	if len(n1.Problems) != 1 || !strings.HasSuffix(n1.Problems[0], "are not active: apply it") {
		t.Errorf("DerivedProblems(status with an unapplied file) = %q, want one ending in \"are not active: apply it\"",
			n1.Problems)
	}
	n2.Members[0].Findings = FindingsToReport(n1)
	for _, s := range []nodestatus.Status{n1, n2} {
		var got []string
		for _, f := range Findings(s) {
			got = append(got, f.Severity.Verdict().String()+" "+string(f.ID))
		}
		slices.Sort(got)
		if want := []string{"warning hook-failed", "warning not-applied"}; !slices.Equal(got, want) {
			t.Errorf("Findings() on %s = %q, want %q", s.Node, got, want)
		}
	}
}
