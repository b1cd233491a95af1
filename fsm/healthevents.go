package fsm

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// HealthHistoryLength is the maximum number of health events that a State retains. They do not
	// count towards HistoryLength, so they never displace a change of owner.
	HealthHistoryLength = 256
	// MaxNamedChecks is the maximum length of HealthChange.Checks.
	MaxNamedChecks = 8
	// maxHealthChanges limits Report.HealthChanges to one failure and one recovery.
	maxHealthChanges = 2
)

// A HealthChange reports that health checks have begun to fail on a node, or pass there again. It
// has only their names, because the output of a health check can be secret.
type HealthChange struct {
	Node InstanceID
	// ID distinguishes the reports of one node, so that a retried proposal is recorded only once.
	ID     uint64
	Pass   bool     `json:",omitempty"` // the health checks pass again; otherwise they fail
	Checks []string // names of at most MaxNamedChecks health checks
	More   int      `json:",omitempty"` // number of further health checks with the same change
	// Suppressed counts the earlier changes of these health checks that have no event of their own.
	Suppressed int `json:",omitempty"`
	Failing    int `json:",omitempty"` // number of all health checks that now fail on the node
}

// A HealthEvent is a HealthChange in the history.
type HealthEvent struct {
	Index  uint64    // log index
	At     time.Time `json:",omitzero"` // proposer's wall clock
	Change HealthChange
}

// Kind returns EventHealthy or EventUnhealthy.
func (e HealthEvent) Kind() EventKind {
	if e.Change.Pass {
		return EventHealthy
	}
	return EventUnhealthy
}

// RecordedFailures returns the health checks that fail on a node according to the history. If
// complete is false, further health checks may have failed, whose names were not recorded.
func (s *State) RecordedFailures(node InstanceID) (failing map[string]bool, complete bool) {
	failing = map[string]bool{}
	complete = true
	for _, e := range s.HealthEvents {
		c := e.Change
		if c.Node != node {
			continue
		}
		if c.More > 0 { // the change may have included any health check
			clear(failing)
			complete = false
		}
		complete = complete || c.Failing == 0
		for _, name := range c.Checks {
			if c.Pass {
				delete(failing, name)
			} else {
				failing[name] = true
			}
		}
	}
	return failing, complete
}

// applyHealthChanges adds the health changes of a Report to the history.
func (s *State) applyHealthChanges(index uint64, c Command) {
	changes := c.Report.HealthChanges
	for _, change := range changes[:min(len(changes), maxHealthChanges)] {
		_, known := s.Nodes[change.Node]
		if !known || s.hasHealthChange(change) {
			continue
		}
		change.Checks = slicesx.Map(change.Checks[:min(len(change.Checks), MaxNamedChecks)], truncateWhy)
		kept := s.HealthEvents[max(0, len(s.HealthEvents)+1-HealthHistoryLength):]
		s.HealthEvents = append(slices.Clone(kept), HealthEvent{Index: index, At: c.At, Change: change})
	}
}

func (s *State) hasHealthChange(c HealthChange) bool {
	return slices.ContainsFunc(s.HealthEvents, func(e HealthEvent) bool {
		return e.Change.Node == c.Node && e.Change.ID == c.ID && e.Change.Pass == c.Pass
	})
}
