package admin

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
)

// This file accounts for a before_active hook in the result of a failover drill.

// hookDurationMS returns how long the new owner waited for hooks in the change of owner e, which may
// be nil.
func hookDurationMS(e *api.Event) float64 {
	if e == nil || e.Phases == nil || e.Phases.StoppedMS == nil || e.Phases.StartedMS == nil {
		return 0
	}
	return *e.Phases.StoppedMS + *e.Phases.StartedMS
}

// describeHookDelay returns how hooks kept a drill from passing, or "" if they did not. v is the
// group's status when probing ended.
func describeHookDelay(r api.TryReport, v nodestatus.VIPStatus) string {
	movedOn := r.Event != nil && v.Epoch > r.Event.Index && v.Reason == fsm.ReasonStartFailed.String()
	// The hook may have finished so late that the probes missed the VIP.
	finishedLate := hookDurationMS(r.Event) > 0 && hookDurationMS(r.Event)+r.WorstFailoverMS > float64(r.DurationMS)
	switch {
	case v.Reason == fsm.ReasonStopFailed.String() && r.Event != nil && v.Epoch >= r.Event.Index:
		return fmt.Sprintf("the service failed to stop on %s, so the move was undone; `quorate events` has the "+
			"hook's error", v.Owner)
	case movedOn:
		return fmt.Sprintf("the before_active hook failed on %s; see the log there", r.Event.To)
	case v.StartFailed:
		return fmt.Sprintf("the before_active hook failed on %s; see the log there", v.Owner)
	case r.UpAtEnd || v.WaitingFor == "" && !finishedLate:
		return ""
	}
	return fmt.Sprintf("%s was still waiting for %s when probing ended after %s; "+
		"`quorate events` shows the outage once the VIP is up",
		v.Owner, cmp.Or(v.WaitingFor, "the service to start"), time.Duration(r.DurationMS)*time.Millisecond)
}
