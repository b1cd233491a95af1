package diagnose

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestDistinctCausesKeepTheirGroup fails a different health check in each of many groups.
func TestDistinctCausesKeepTheirGroup(t *testing.T) {
	const groups = maxUnmergedFindings + 1
	s := healthyStatus()
	s.VIPs = nil
	for i := range groups {
		v := nodestatus.VIPStatus{
			Name: fmt.Sprint("g", i), Owner: s.Node, State: nodestatus.GroupActive, Open: true,
			Failing: true, OwnerFailing: true,
		}
		v.SetFailures([]nodestatus.Failure{{Text: fmt.Sprint("check c", i)}}, nil)
		s.VIPs = append(s.VIPs, v)
	}
	found := Findings(s)
	if len(found) != groups {
		t.Fatalf("Findings() = %+v, want one for each of the %d groups", found, groups)
	}
	for i, f := range found {
		if want := s.VIPs[i].Name; f.Group != want || !slices.Equal(f.Groups, []string{want}) {
			t.Errorf("Findings()[%d] has Group %q and Groups %q, want %s in both", i, f.Group, f.Groups, want)
		}
	}
	if got := FindingsToReport(s); len(got) != 1 || got[0].GroupCount != groups {
		t.Errorf("FindingsToReport() = %+v, want one report about %d groups", got, groups)
	}
}
