package nodestatus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A Forecast says what happens to a group if its owner goes now.
type Forecast struct {
	IfFails   Outcome `json:"if_fails"`   // If the owner's host fails.
	IfStopped Outcome `json:"if_stopped"` // If the owner's daemon is stopped.
	// Nodes other than the owner on which a weighted health check or tracked interface fails. That
	// lowers their priority, and makes them unhealthy successors if it is known to be a fault; see
	// weighted_fault_on. At most 16 are listed.
	LoweredOn []string `json:"lowered_on,omitempty"`
}

// An Outcome is the state of a group once the cluster has reacted to the loss of its owner.
type Outcome struct {
	// healthy (a node takes over, and is healthy as far as that can be tested beforehand), unhealthy
	// (a node takes over, but clients may not be served), down or unknown.
	Result Result `json:"result"`
	// The nodes of which one takes over, sorted by name. The choice can depend on the next election.
	// With the code other-role, they are the nodes that take over once they have the role.
	Successors []string `json:"successors,omitempty"`
	// Number of further possible successors, from which the reporting node gets no reports.
	MoreSuccessors int `json:"more_successors,omitempty"`
	// Kind of the reason; absent if the result is healthy. docs/reasons.md lists the codes.
	Code   Code   `json:"code,omitempty"`
	Reason string `json:"reason,omitempty"` // Human-readable reason for any result but healthy.
	// Human-readable fault with which a successor is known not to serve the clients. It is absent for a mere
	// doubt, a weighted health check or a host setting.
	KnownFault string `json:"known_fault,omitempty"`
	// How to remove the reason, if it lies with the other nodes.
	Advice string `json:"do,omitempty"`
	// Human-readable caveats that do not change the result.
	Notes []string `json:"notes,omitempty"`
	// The group goes down, or to an unhealthy node, because of the operator's choice: priorities, roles,
	// drains, or a cluster with fewer than three voters.
	ByDesign bool `json:"by_design,omitempty"`
}

// A Result classifies an Outcome.
type Result string

const (
	ResultHealthy   Result = "healthy"
	ResultUnhealthy Result = "unhealthy"
	ResultDown      Result = "down"
	ResultUnknown   Result = "unknown"
)

// The codes of an Outcome. It can also have CodeNoStandby, CodeHeldElsewhere, CodeHostSetting, or the
// name of the reason that an unhealthy successor reports.
const (
	CodeQuorumLost   Code = "quorum-lost"   // down: the other voters are no majority
	CodeOtherRole    Code = "other-role"    // down: no other node has the role
	CodeAddressTaken Code = "address-taken" // down: another host uses one of the VIPs
	CodeAddingVIPs   Code = "adding-vips"   // unknown: the owner has yet to add a VIP, which may be taken
	CodeStartHook    Code = "start-hook"    // unknown: a successor cannot run many before_active hooks
	CodeLacksReports Code = "lacks-reports" // unknown: the reports of some node do not arrive here
	CodeSettling     Code = "settling"      // unknown: something has just changed
	CodeUnreliable   Code = "unreliable"    // unknown: the failover depends on a faulty path or disk, or on a race
)

// Describe completes the sentence "if the owner fails, ".
func (o *Outcome) Describe() string {
	moves := "the group moves to " + o.JoinSuccessors()
	text := "the outcome is unknown: " + o.Reason
	switch o.Result {
	case ResultHealthy:
		text = moves
	case ResultUnhealthy:
		text = moves + ", but clients may not be served: " + o.Reason
	case ResultDown:
		text = "the VIPs go down: " + o.Reason
		if o.Code == CodeNoStandby {
			text = "no other node can take over: " + o.Reason
		}
	}
	return text + humanize.Parenthesize(strings.Join(o.Notes, "; "))
}

// JoinSuccessors returns the names of the successors as alternatives.
func (o *Outcome) JoinSuccessors() string {
	const maxAlternatives = 3
	if more := len(o.Successors) + o.MoreSuccessors - maxAlternatives; more > 0 {
		return fmt.Sprintf("%s or %d more", humanize.Join(o.Successors[:min(len(o.Successors), maxAlternatives)]), more)
	}
	return strings.Join(o.Successors, " or ")
}

// IsForecastSettling reports whether the forecast for a served group is unknown only because something
// has just changed.
func (s *Status) IsForecastSettling() bool {
	return slices.ContainsFunc(s.VIPs, func(v VIPStatus) bool {
		return v.IsServed() && v.Forecast != nil && v.Forecast.IfStopped.Code == CodeSettling
	})
}
