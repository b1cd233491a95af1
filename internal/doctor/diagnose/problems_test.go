package diagnose

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestDerivedProblems checks which conditions are listed in Status.Problems, and that listing them
// there does not add a second finding.
func TestDerivedProblems(t *testing.T) {
	arpIgnore := nodestatus.SettingStatus{ID: "arp-ignore", Description: "arp_ignore is 8", Hint: "set it to 0"}
	for name, tc := range map[string]struct {
		change func(*nodestatus.Status)
		want   []string // prefixes
	}{
		"healthy": {func(*nodestatus.Status) {}, nil},
		"no standby": {func(s *nodestatus.Status) { s.VIPs[1].NoStandby = true },
			[]string{"no other node can take over database if"}},
		"no standby for two groups": {func(s *nodestatus.Status) {
			s.VIPs[0].NoStandby = true
			s.VIPs[1].NoStandby = true
		},
			[]string{"no other node can take over web, database if"}},
		"no quorum": {func(s *nodestatus.Status) {
			s.VIPs[0].NoStandby = true
			s.Quorum = false
		}, nil},
		"host setting": {func(s *nodestatus.Status) { s.Settings = []nodestatus.SettingStatus{arpIgnore} },
			[]string{"arp_ignore is 8: set it to 0"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := healthyStatus()
			s.AddProblem(nodestatus.CodeDiskFailed, "the disk is full")
			tc.change(&s)
			want := Findings(s)
			s.AppendProblems(DerivedProblems(s)...)
			if derived := s.Problems[1:]; !slices.EqualFunc(derived, tc.want, strings.HasPrefix) {
				t.Errorf("DerivedProblems = %q, want prefixes %q", derived, tc.want)
			}
			if got := Findings(s); !reflect.DeepEqual(got, want) {
				t.Errorf("Findings() after adding the derived problems = %+v, want them unchanged: %+v", got, want)
			}
			if got := PrimaryProblems(s); !slices.Equal(got, s.ProblemDetails[:1]) {
				t.Errorf("PrimaryProblems() = %q, want only the full disk", got)
			}
		})
	}
}
