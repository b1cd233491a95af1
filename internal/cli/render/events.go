package render

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// EventColumns returns the five display columns of an event: time, group or node, action, reason
// and details. A column that does not apply is empty. The time includes the date unless the event
// happened on the same day as now.
func EventColumns(e api.Event, now time.Time) []string {
	at := e.At.In(now.Location())
	layout := "15:04:05.000"
	if at.Format(time.DateOnly) != now.Format(time.DateOnly) {
		layout = "2006-01-02 " + layout
	}
	when := at.Format(layout)
	if e.At.IsZero() { // earlier releases did not record the time of `quorate recover`
		when = "unknown"
	}
	reason := e.Reason
	if e.By != "" {
		reason = "by " + e.By
	}
	var action, details string
	switch e.Kind {
	case fsm.EventOwnerChanged.String():
		action = cmp.Or(e.From, "nobody") + " → " + cmp.Or(e.To, "nobody")
		details = DescribeOutage(e)
		if e.Checks != "" {
			reason += ": " + e.Checks
		}
		if e.ReleaseReason != "" {
			released := cmp.Or(nodestatus.DescribeReason(e.ReleaseReason), e.ReleaseReason)
			details = humanize.JoinNonEmpty("; ", e.From+" had released the group: "+released, details)
		}
		if e.Reason == fsm.ReasonStopFailed.String() {
			details = humanize.JoinNonEmpty("; ", "the service failed to stop on "+e.To+", so the move was undone, and "+
				"preemption is off until the next move", details)
		}
		if e.From == e.To {
			action = "stays on " + e.To
		}
	case fsm.EventOwnerResumed.String():
		action = e.To + " again"
		details = cmp.Or(describeDowntime(e), "down for an unknown time")
	case fsm.EventHookFailed.String():
		action = humanize.JoinNonEmpty(" ", e.Hook, "hook failed on "+e.Node)
		details = e.Error
	case fsm.EventHookSucceeded.String():
		action = humanize.JoinNonEmpty(" ", e.Hook, "hook succeeded on "+e.Node)
	case fsm.EventUnhealthy.String():
		action = "check failed"
	case fsm.EventHealthy.String():
		action = "check passed"
	case fsm.EventConfigChanged.String():
		action = fmt.Sprint("revision ", e.Revision)
	case fsm.EventDrain.String():
		action = "drained"
	case fsm.EventUndrain.String():
		action = "no longer drained"
	case fsm.EventLeader.String():
		action = fmt.Sprint("leads, term ", e.Term)
	default: // print the kind as it is, which also covers kinds from a newer daemon
		action = e.Kind
	}
	if e.Health != nil {
		details = e.Health.Message
	}
	if e.Cause != nil {
		details = strings.TrimPrefix(details+"; "+e.Cause.Message, "; ")
	}
	return []string{when, cmp.Or(e.Group, e.Node, "cluster"), action, reason, details}
}

// DescribeOutage describes how long a group had no owner, broken down by failover phase. It returns
// "" if the event has no such timings.
func DescribeOutage(e api.Event) string {
	const noStartReport = "no report that the before_active hook succeeded"
	if e.Phases == nil {
		if e.StartUnconfirmed {
			return noStartReport
		}
		return ""
	}
	var parts []string
	add := func(phase string, ms float64) { parts = append(parts, phase+" "+humanize.BareMillis(ms)) }
	if e.Phases.BeforeMS > 0 {
		add("before", e.Phases.BeforeMS)
	}
	if e.Phases.DetectedMS+e.Phases.ElectedMS > 0 {
		add("detected", e.Phases.DetectedMS)
		add("elected", e.Phases.ElectedMS)
	}
	if e.Phases.WaitedMS == nil {
		if isFinalEvent(e) {
			return ""
		}
		text := "no report from the new owner"
		if e.StartUnconfirmed {
			text = noStartReport
		}
		if len(parts) == 0 {
			return text
		}
		return fmt.Sprintf("%s (%s ms)", text, humanize.Join(parts))
	}
	add("waited", *e.Phases.WaitedMS)
	if e.Phases.StoppedMS != nil && e.Phases.StartedMS != nil {
		add("stopped", *e.Phases.StoppedMS)
		add("started", *e.Phases.StartedMS)
	}
	if e.Phases.BoundMS != nil && e.Phases.AnnouncedMS != nil {
		add("bound", *e.Phases.BoundMS)
		add("announced", *e.Phases.AnnouncedMS)
	}
	outage := humanize.JoinNonEmpty(" ", describeDowntime(e), "("+humanize.Join(parts)+" ms)")
	return outage + humanize.Prefixed("; ", describeStopOutcome(e.StopOutcome))
}

// describeStopOutcome says why a new owner started the service although it may not have stopped
// elsewhere. It returns "" if the service had stopped.
func describeStopOutcome(outcome string) string {
	const prefix = "the service may not have stopped: "
	switch outcome {
	case "", fsm.StopSucceeded.String():
		return ""
	case fsm.StopHookFailed.String():
		return prefix + "the previous owner's hook failed"
	case fsm.StopHookTimedOut.String():
		return prefix + "the previous owner's hook timed out"
	case fsm.StopUnconfirmed.String():
		return prefix + "the previous owner did not confirm it"
	case fsm.StopNodeLost.String():
		return prefix + "the previous owner was lost"
	}
	return prefix + outcome // from a newer daemon
}

// describeDowntime describes how long a group had no owner, or returns "" if that is unknown.
func describeDowntime(e api.Event) string {
	switch {
	case e.OutageMS != nil:
		return humanize.ShortDuration(*e.OutageMS) + " without an owner"
	case e.MinOutageMS != nil:
		return "at least " + humanize.ShortDuration(*e.MinOutageMS) + " without an owner"
	}
	return ""
}
