package render

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
)

// TestEventsDescribeHooks checks that events name their hook, and show what a takeover waited for.
func TestEventsDescribeHooks(t *testing.T) {
	phases := &api.Phases{WaitedMS: number(4), StoppedMS: number(2000), StartedMS: number(3000)}
	move := func(outcome string) api.Event {
		return api.Event{Kind: "owner", From: "n1", To: "n2", Phases: phases, StopOutcome: outcome}
	}
	for want, e := range map[string]api.Event{
		"backup hook failed on n1":                          {Kind: "hook-failed", Node: "n1", Hook: "backup"},
		"fault hook succeeded on n1":                        {Kind: "hook-succeeded", Node: "n1", Hook: "fault"},
		"(waited 4, stopped 2000, started 3000 ms)\n":       move("stopped"),
		"may not have stopped: the previous owner was lost": move("node-lost"),
		"the previous owner's hook failed":                  move("hook-failed"),
		"the previous owner's hook timed out":               move("hook-timed-out"),
		"the previous owner did not confirm it":             move("unconfirmed"),
		"no report that the before_active hook succeeded": {
			Kind: "owner", From: "n1", To: "n2", Phases: &api.Phases{}, StartUnconfirmed: true,
		},
	} {
		if got := formatEvents([]api.Event{e}, time.Now()); !strings.Contains(got, want) {
			t.Errorf("EventColumns(%+v) = %q, want it to contain %q", e, got, want)
		}
	}
}

// TestHookEventsOfOneReportDiffer checks that two hooks that fail in one log entry are both shown.
func TestHookEventsOfOneReportDiffer(t *testing.T) {
	start := api.Event{Index: 7, Kind: "hook-failed", Group: "db", Node: "n1", Hook: "before_active"}
	stop := start
	stop.Hook = "fault"
	if IsSameEvent(start, stop) {
		t.Errorf("IsSameEvent(%+v, %+v) = true, want false", start, stop)
	}
}
