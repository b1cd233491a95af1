package metrics

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

func TestFailedStopHook(t *testing.T) {
	f := newFakeNode()
	f.status.VIPs[1].StopHookFailures = []nodestatus.StopHookFailure{{Node: "n2", Hook: "backup", Error: "killed"}}
	wantLines(t, scrape(t, f.metrics()), `quorate_vip_hook_failed{vip="db"} 1`)
}

// TestHookPhases checks that only takeovers with a before_active hook have the phases stop and start.
func TestHookPhases(t *testing.T) {
	f := newFakeNode()
	if text := scrape(t, f.metrics()); strings.Contains(text, `phase="start"`) {
		t.Error(`the scrape has phase="start" after a takeover without a before_active hook, want no such series`)
	}
	f.state.Events[1].Phases.Stopped = 2000 * ms
	f.state.Events[1].Phases.Started = 3000 * ms
	m := f.metrics()
	scrape(t, m) // new series are zero in their first scrape
	wantLines(t, scrape(t, m), `quorate_failover_seconds_sum{phase="stop"} 2`,
		`quorate_failover_seconds_sum{phase="start"} 3`, `quorate_failover_outage_seconds_sum 5.318`)
}
