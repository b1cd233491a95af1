package core

import "time"

const (
	// ManyGroups is the number of groups from which a pass over all of them takes a noticeable part
	// of a renewal interval. Optional work is rationed only in such clusters.
	ManyGroups = 100
	// passCostPerGroup is about the processor time that a slow cluster spends on one group in one
	// renewal, on the sender and the voters together.
	passCostPerGroup = 30 * time.Microsecond
	// saturationMemory is how long a LoopSaturated event counts. While the loop stays saturated, the
	// next one arrives sooner.
	saturationMemory = 200 * time.Millisecond
)

// PassCost returns the time that the rate limits charge for an operation that visits the given
// number of groups, such as a renewal or a decision of the leader. It is zero below ManyGroups.
func (s *NodeState) PassCost(groups int) time.Duration {
	if groups < ManyGroups {
		return 0
	}
	return min(time.Duration(groups)*passCostPerGroup, s.MaxPassCost())
}

// MaxPassCost returns the highest result of PassCost. It is less than the renewal interval, so that
// the work of the ticks leaves room for some more.
func (s *NodeState) MaxPassCost() time.Duration { return s.RenewInterval * 7 / 8 }

// RecordSaturation records a LoopSaturated event.
func (s *NodeState) RecordSaturation() { s.saturatedAt = s.Now }

// IsSaturated reports whether the cluster has many groups and this node's event loop has recently
// had little time to spare. New groups must then wait.
func (s *NodeState) IsSaturated() bool {
	recent := s.saturatedAt != 0 && s.Since(s.saturatedAt) < saturationMemory
	return recent && len(s.State.Document.Groups) >= ManyGroups
}
