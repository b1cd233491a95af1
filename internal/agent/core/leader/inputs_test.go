package leader

import (
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/placement"
)

// A node lacks the role that a group follows if it says so, also while another failure is its reason
// for being ineligible.
func TestReportedRole(t *testing.T) {
	otherRole := election.CheckReport{OtherRole: true}
	c := New(core.NewNodeState(core.Config{}), nil)
	for _, tt := range []struct {
		name   string
		unfit  election.Unfit
		checks election.CheckReport
		want   bool
	}{
		{name: "healthy primary"},
		{name: "failing primary", unfit: election.UnfitCheckFailed},
		{name: "primary without an advert source", unfit: election.UnfitNoAdvertSource},
		{name: "replica", unfit: election.UnfitRoleCheckFailed, want: true},
		{name: "failing replica", unfit: election.UnfitCheckFailed, checks: otherRole, want: true},
		{name: "no result", checks: otherRole, want: true},
	} {
		n := placement.Node{Reports: map[string]placement.Report{}}
		c.addReport(&n, election.GroupState{Group: "db", Unfit: tt.unfit, Checks: tt.checks})
		if got := n.Reports["db"].OtherRole; got != tt.want {
			t.Errorf("%s: OtherRole = %t, want %t", tt.name, got, tt.want)
		}
	}
}
