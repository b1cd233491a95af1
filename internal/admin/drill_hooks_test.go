package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestDrillWithBeforeActive(t *testing.T) {
	type status = nodestatus.VIPStatus
	finished := &api.Phases{StoppedMS: new(1000.0), StartedMS: new(2000.0)}
	late := &api.Phases{StoppedMS: new(1000.0), StartedMS: new(8990.0)}
	for name, tc := range map[string]struct {
		phases   *api.Phases
		outageMS float64
		isUp     bool
		after    status
		want     []string // a substring of each failure
	}{
		"only the hooks are slow":  {finished, 3100, true, status{}, nil},
		"the failover is slow too": {finished, 3900, true, status{}, []string{"was down for 3.9"}},
		"the hook is still running": {nil, 10_000, false, status{Owner: "n2", WaitingFor: "a hook"},
			[]string{"n2 was still waiting for a hook when probing ended after 10s"}},
		"the hook has just finished": {late, 10_000, false, status{Owner: "n2"}, []string{"n2 was still waiting"}},
		"the VIP stays down after the hook": {finished, 10_000, false, status{Owner: "n2"},
			[]string{"the VIP is still down", "was down for 10"}},
		"the hook fails on the only node": {nil, 10_000, false, status{Owner: "n2", StartFailed: true},
			[]string{"the before_active hook failed on n2"}},
		"the move is undone": {nil, 100, true, status{Owner: "n1", Epoch: 19, Reason: "stop-failed"},
			[]string{"the service failed to stop on n1"}},
		"the hook fails and the group moves on": {nil, 100, true, status{Owner: "n1", Epoch: 19, Reason: "start-failed"},
			[]string{"the before_active hook failed on n2"}},
	} {
		r := api.TryReport{
			TryPlan:  api.TryPlan{Owner: "n1", WorstFailoverMS: 850, DurationMS: 10_000},
			Probe:    "n3",
			NewOwner: "n2",
			Epoch:    18,
			Analysis: drill.Analysis{OutageMS: tc.outageMS, UpAtEnd: tc.isUp},
			Event:    &api.Event{Index: 18, To: "n2", Phases: tc.phases},
		}
		got := evaluateDrill(r, 17, describeHookDelay(r, tc.after))
		if !slices.EqualFunc(got, tc.want, strings.Contains) {
			t.Errorf("%s: evaluateDrill() = %q, want failures containing %q", name, got, tc.want)
		}
	}
}
