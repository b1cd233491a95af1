package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// splitStatus returns the status of n1, which owns web. The group database belongs together with web, but is on n2.
func splitStatus() nodestatus.Status {
	s := healthyStatus()
	for i := range s.VIPs {
		s.VIPs[i].SplitSet = "web"
	}
	return s
}

func TestSplitWithoutFault(t *testing.T) {
	s := splitStatus()
	const want = "groups that belong together are split (n1 has web, but n2 has database), so traffic"
	if got := Findings(s); len(got) != 1 || got[0].Severity != finding.Warning || !strings.HasPrefix(got[0].Message, want) {
		t.Errorf("Findings() = %+v, want only a warning that begins with %q", got, want)
	}
	if reason := WaitReason(s); reason != "" {
		t.Errorf("WaitReason() = %q, want none", reason)
	}
}

func TestCausesOfSplit(t *testing.T) {
	failsCheck := func(member int, group string) func(*nodestatus.Status) {
		return func(s *nodestatus.Status) {
			s.Members[member].Ineligible = map[string][]string{"check-failed": {group}}
		}
	}
	for name, tt := range map[string]struct {
		change func(*nodestatus.Status)
		want   codes
	}{
		"a fault of the other owner": {failsCheck(1, "web"), codes{"unfit-check-failed"}},
		"a fault of this node": {func(s *nodestatus.Status) {
			s.VIPs[1].Problem = "eth1 has no carrier"
			s.VIPs[1].ProblemCode = "no-carrier"
		}, codes{"no-carrier"}},
		"a fault of each owner": {func(s *nodestatus.Status) {
			failsCheck(1, "web")(s)
			s.VIPs[1].Problem = "eth1 has no carrier"
			s.VIPs[1].ProblemCode = "no-carrier"
		}, codes{"no-carrier", "unfit-check-failed"}},
		"a fault in another group": {failsCheck(1, "mail"), nil},
		"a fault of a third node":  {failsCheck(2, "web"), nil},
	} {
		s := splitStatus()
		tt.change(&s)
		all := Findings(s)
		split, found := slicesx.Find(all, func(f Finding) bool { return f.ID == finding.SplitGroups })
		if !found || !slices.Equal(split.CausedBy, tt.want) {
			t.Errorf("%s: Findings() = %+v, want a split with the causes %q", name, all, tt.want)
		}
		if first := all[0]; first.Message != split.Message && !slices.Contains(first.Consequences, split.Message) {
			t.Errorf("%s: the first finding = %+v, want the split, or a cause that lists it as a consequence", name, first)
		}
	}
}

func TestSplitOfManyGroupsHasShortMessage(t *testing.T) {
	const groups = 1000
	for _, tt := range []struct {
		setSize, nodes int
		want           string
	}{
		{2, 2, "n0 has g4, but n1 has g5, and so on for 497 more sets)"},
		{groups, 2, "(n0 has g0, g2, g4, g6 and 496 more, but n1 has g1,"},
		{groups, 100, "and so on for 97 more nodes)"},
	} {
		s := healthyStatus()
		s.VIPs = nil
		for i := range groups {
			s.VIPs = append(s.VIPs, nodestatus.VIPStatus{Name: fmt.Sprint("g", i), Owner: fmt.Sprint("n", i%tt.nodes),
				Open: true, SplitSet: fmt.Sprint("g", i-i%tt.setSize)})
		}
		got := Findings(s)
		if len(got) != 1 || len(got[0].Groups) != groups {
			t.Fatalf("sets of %d on %d nodes have %d findings, want one for all groups", tt.setSize, tt.nodes, len(got))
		}
		if m := got[0].Message; len(m) > 400 || !strings.Contains(m, tt.want) {
			t.Errorf("the message for sets of %d on %d nodes = %q, want at most 400 bytes with %q", tt.setSize, tt.nodes, m, tt.want)
		}
	}
}
