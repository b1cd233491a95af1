package diagnose

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestLinkFindings(t *testing.T) {
	s := nodestatus.Status{Node: "n1", Members: []nodestatus.MemberStatus{
		{Name: "n1", Alive: true},
		{Name: "n2", Alive: true, Link: &nodestatus.LinkQuality{LossOut: 0.02, LossIn: 0.6}},
		{Name: "n3", Link: &nodestatus.LinkQuality{LossOut: 0.9}},
	}}
	got := linkFindings(s)
	if len(got) != 1 || got[0].Severity != finding.Warning ||
		got[0].Message != "packet loss between nodes: 60% from n2 to n1" {
		t.Errorf("linkFindings() = %+v, want one warning about 60%% loss from n2 to n1", got)
	}
	s.Members[1].Link.LossIn = 0.05
	if got := linkFindings(s); len(got) > 0 {
		t.Errorf("linkFindings() with at most 5%% loss = %+v, want none", got)
	}
}

func TestLinkFindingsTruncatesList(t *testing.T) {
	s := nodestatus.Status{Node: "n1"}
	for _, name := range []string{"n2", "n3", "n4"} {
		s.Members = append(s.Members, nodestatus.MemberStatus{
			Name:  name,
			Alive: true,
			Link:  &nodestatus.LinkQuality{LossOut: 0.5, LossIn: 0.5},
		})
	}
	if got := linkFindings(s); len(got) != 1 || !strings.HasSuffix(got[0].Message, "50% from n3 to n1 and 2 more") {
		t.Errorf("linkFindings(six lossy paths) = %+v, want one finding that lists four paths \"and 2 more\"", got)
	}
}

func TestDescribeLeaseAdvice(t *testing.T) {
	got := DescribeLeaseAdvice(nodestatus.Status{
		LeaseAdvice: &nodestatus.LeaseAdvice{Interruptions: 3, LongestMS: 1400, LeaseMS: 2000},
	})
	if !strings.Contains(got, "3 times in the last 24 hours, for up to 1.4 s; lease: 2s would") {
		t.Errorf("DescribeLeaseAdvice() = %q, want it to mention 3 interruptions of up to 1.4 s and suggest lease: 2s",
			got)
	}
}
