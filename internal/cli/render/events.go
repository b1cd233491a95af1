package render

import (
	"cmp"
	"fmt"
	"strings"

	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/humanize"
)

// EventColumns returns the five display columns of an event: time, group or node, action, reason and
// details. A column that does not apply is empty. The time includes the date unless the event
// happened on the same day as now.
func EventColumns(e api.Event, now time.Time) []string {
	at := e.At.In(now.Location())
	layout := "15:04:05.000"
	if at.Format(time.DateOnly) != now.Format(time.DateOnly) {
		layout = "2006-01-02 " + layout
	}
	row := []string{at.Format(layout), cmp.Or(e.Group, e.Node, "cluster"), "", e.Reason, ""}
	if e.At.IsZero() { // earlier releases did not record the time of `quorate recover`
		row[0] = "unknown"
	}
	if e.By != "" {
		row[3] = "by " + e.By
	}
	switch e.Kind {
	case fsm.EventOwner.String():
		row[2], row[4] = cmp.Or(e.From, "nobody")+" → "+cmp.Or(e.To, "nobody"), DescribeOutage(e)
		if e.Checks != "" {
			row[3] += ": " + e.Checks
		}
		if e.From == e.To {
			row[2] = "stays on " + e.To
		}
	case fsm.EventReopened.String():
		row[2], row[4] = e.To+" again", cmp.Or(describeDowntime(e), "down for an unknown time")
	case fsm.EventHookFailed.String():
		row[2] = "hook failed on " + e.Node
		row[4] = e.Error
	case fsm.EventHookSucceeded.String():
		row[2] = "hook succeeded on " + e.Node
	case fsm.EventDocument.String():
		row[2] = fmt.Sprint("revision ", e.Revision)
	case fsm.EventDrain.String():
		row[2] = "drained"
	case fsm.EventUndrain.String():
		row[2] = "no longer drained"
	case fsm.EventLeader.String():
		row[2] = fmt.Sprint("leads, term ", e.Term)
	default: // print the kind as it is, which also covers kinds from a newer daemon
		row[2] = e.Kind
	}
	if e.Cause != nil {
		row[4] = strings.TrimPrefix(row[4]+"; "+e.Cause.Message, "; ")
	}
	return row
}

// DescribeOutage describes how long a group had no owner, broken down by failover phase. It returns
// "" if the event has no such timings.
func DescribeOutage(e api.Event) string {
	if e.Phases == nil {
		return ""
	}
	var parts []string
	add := func(phase string, ms float64) { parts = append(parts, phase+" "+humanize.BareMillis(ms)) }
	if e.Phases.DetectedMS+e.Phases.ElectedMS > 0 {
		add("detected", e.Phases.DetectedMS)
		add("elected", e.Phases.ElectedMS)
	}
	if e.Phases.WaitedMS == nil {
		if isComplete(e) {
			return ""
		}
		const text = "no report from the new owner"
		if len(parts) == 0 {
			return text
		}
		return fmt.Sprintf("%s (%s ms)", text, humanize.Join(parts))
	}
	add("waited", *e.Phases.WaitedMS)
	if e.Phases.BoundMS != nil && e.Phases.AnnouncedMS != nil {
		add("bound", *e.Phases.BoundMS)
		add("announced", *e.Phases.AnnouncedMS)
	}
	return humanize.JoinNonEmpty(" ", describeDowntime(e), "("+humanize.Join(parts)+" ms)")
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
