package fsm

import (
	"testing"
	"time"
)

// TestCauseInHistory checks that the first reported cause is attached to the change of owner, and
// the sentence that explains it.
func TestCauseInHistory(t *testing.T) {
	for want, cause := range map[string]LapseCause{
		"n1 did not run for 1.4 s; a lease of 2s would have avoided this failover": {
			Kind: CausePaused,
			For:  1400 * time.Millisecond,
		},
		"n1 was paused for 0.3 s with its clock stopped; a lease of 500ms would have avoided this failover": {
			Kind: CauseClockStopped,
			For:  300 * time.Millisecond,
		},
		"n1 could not reach a majority of the voters for 60.0 s": {
			Kind: CauseUnreachable,
			For:  time.Minute,
		},
		"n1 had 93% packet loss": {Kind: CausePacketLoss, LossPercent: 93},
	} {
		first := []LeaseLapse{{Group: "web", Epoch: 3, Cause: cause}, {Group: "db", Epoch: 3, Cause: cause}}
		second := []LeaseLapse{{Group: "web", Epoch: 3, Cause: LapseCause{Kind: CausePaused, For: time.Hour}}}
		s := mustApply(t, formed(t, web), assign("web", a, 0), assign("web", b, 2),
			Command{Report: &Report{Lapsed: first}},
			Command{Report: &Report{Lapsed: second}})
		e, _ := s.NextOwnerChange("web", 2)
		if got := s.ExplainCause(e); got != want {
			t.Errorf("ExplainCause() = %q, want %q", got, want)
		}
		if explained, err := ExplainMoves(s, PlacementView{}, "web", nil); err != nil ||
			explained.Cause != want {
			t.Errorf("ExplainMoves() returns the cause %q, %v; want %q", explained.Cause, err, want)
		}
	}
}
