package fsm

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// A LapseCauseKind classifies why an owner could not renew its lease.
type LapseCauseKind uint8

// Kinds of cause.
const (
	_ LapseCauseKind = iota
	// The daemon did not run: its machine was paused, or it was starved of CPU time or memory.
	CausePaused
	// The machine was paused together with its clock, which the node learned from its peers.
	CauseClockStopped
	CausePacketLoss  // the node ran, but most of its packets were lost
	CauseUnreachable // the node ran, but had no contact with a majority of the voters
)

// String returns the name of the kind as used in JSON output.
func (k LapseCauseKind) String() string {
	return enum.Name(k, "cause", "paused", "clock-stopped", "packet-loss", "unreachable")
}

// A LapseCause is an owner's own account of why its lease expired. It is informational only.
type LapseCause struct {
	Kind        LapseCauseKind
	For         time.Duration `json:",omitzero"` // how long the node was paused or unreachable
	LossPercent uint8         `json:",omitzero"` // set for CausePacketLoss
}

// LeaseLapse records why the previous owner of a group was lost.
type LeaseLapse struct {
	Group string
	Epoch uint64 // the epoch of the new owner
	Cause LapseCause
}

// recommendedLeases are the lease durations that LapseCause.SufficientLease chooses from.
var recommendedLeases = []time.Duration{
	500 * time.Millisecond, time.Second, 2 * time.Second, 3 * time.Second, 4 * time.Second,
}

// SufficientLease returns a round lease duration that would have outlasted the interruption. It
// returns zero for packet loss, and if the interruption was so long that a failover was the right
// response.
func (c LapseCause) SufficientLease() time.Duration {
	if c.For <= 0 || c.Kind == CausePacketLoss {
		return 0
	}
	const margin = 50 * time.Millisecond // for the error of the measurement and the next reply
	for _, lease := range recommendedLeases {
		// Up to a quarter of the lease has already passed when the interruption begins.
		if lease*3/4 >= c.For+margin {
			return lease
		}
	}
	return 0
}

// Describe returns a phrase such as "n1 did not run for 1.4 s", for the named node.
func (c LapseCause) Describe(node string) string {
	duration := fmt.Sprintf("%.1f s", c.For.Seconds())
	switch c.Kind {
	case CausePaused:
		return fmt.Sprintf("%s did not run for %s", node, duration)
	case CauseClockStopped:
		return fmt.Sprintf("%s was paused for %s with its clock stopped", node, duration)
	case CausePacketLoss:
		return fmt.Sprintf("%s had %d%% packet loss", node, c.LossPercent)
	case CauseUnreachable:
		return fmt.Sprintf("%s could not reach a majority of the voters for %s", node, duration)
	}
	return fmt.Sprintf("%s reported %s", node, c.Kind)
}

// ExplainCause returns the description of an event's cause, followed by the lease that would have
// avoided the event. It returns "" if no cause is recorded.
func (s *State) ExplainCause(e *Event) string {
	if e.Cause.Kind == 0 {
		return ""
	}
	node := e.From
	outcome := "failover"
	if e.Kind == EventOwnerResumed {
		node = e.To
		outcome = "interruption"
	}
	text := e.Cause.Describe(s.NameOf(node))
	if lease := e.Cause.SufficientLease(); lease > 0 {
		text += fmt.Sprintf("; a lease of %v would have avoided this %s", lease, outcome)
	}
	return text
}
