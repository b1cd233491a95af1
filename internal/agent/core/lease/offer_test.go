package lease

import (
	"testing"

	"github.com/quorate/quorate/election"
)

// An owner that keeps its VIPs down until a health check passes is not overdue. During a cut, only its offer
// lets the other host take over.
func TestOwnerThatWaitsForAPassFailsItsHealthCheck(t *testing.T) {
	for name, tt := range map[string]struct {
		unfit   election.Unfit
		pending bool
		want    bool
	}{
		"a health check has failed":    {unfit: election.UnfitCheckFailed, want: true},
		"the role check has failed":    {unfit: election.UnfitRoleCheckFailed, want: true},
		"a health check has no result": {unfit: election.UnfitCheckFailed, pending: true},
		"an external router is active": {},
	} {
		g := election.GroupState{Phase: election.PhaseYielded, Unfit: tt.unfit, Checks: election.CheckReport{Pending: tt.pending}}
		if got := failsHealthCheck(g); got != tt.want {
			t.Errorf("if %s, failsHealthCheck() = %t, want %t", name, got, tt.want)
		}
	}
}
