package fsm

import (
	"slices"
	"time"
)

// Routers keep using a dead owner's route until the BGP hold timer expires, unless another path is
// better. Each new owner therefore prepends its AS fewer times, so that its path wins at once.
const (
	// MaxASPathLength is the number of times an owner's AS appears in the AS path in the steady
	// state.
	MaxASPathLength = 1 + 4*pathStep
	// pathStep is how much shorter each new owner's AS path is. The router next to the dead host
	// compares that host's route with one that has crossed the fabric, which adds two ASes, or four
	// in a three-tier fabric.
	pathStep = 5
	// StaleRouteTime is how long a route can outlive its owner: the BGP hold time or graceful
	// restart time, plus one second. Routes may last longer if a leaf router restarts; see
	// State.ASPathLength.
	StaleRouteTime = 10 * time.Second
)

// ASPathLength returns the number of times the owner's AS appears in the AS path while routes of
// earlier owners may still exist.
func (a Assignment) ASPathLength() int {
	if a.Rank == 0 {
		return MaxASPathLength
	}
	return int(a.Rank)
}

// ASPathLength returns the number of times the group's owner puts its AS into the AS path, given
// that routers may keep an earlier owner's route for the duration retention. Each node learns that
// duration from its leaf routers; it is not replicated. If it exceeds StaleRouteTime, the length is
// recomputed from the changes of owner in the history.
func (s *State) ASPathLength(group string, retention time.Duration) int {
	length := s.Assignments[group].ASPathLength()
	if retention <= StaleRouteTime {
		return length
	}
	shortest := MaxASPathLength
	last := time.Time{}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind != EventOwnerChanged || e.Group != group {
			continue
		}
		if shortest < MaxASPathLength && last.Sub(e.At) >= 2*retention {
			break
		}
		shortest -= pathStep
		last = e.At
	}
	return max(1, min(length, shortest))
}

// nextRank returns the Assignment.Rank, which sets the AS path length, for the next owner of a
// group announced by BGP. The new path is pathStep shorter than the one that routers may still have
// from the previous owner, so that they prefer it. There is room for four lost owners in quick
// succession. nextRank returns 0 for other groups and for the first owner.
func (s *State) nextRank(g *Group, now time.Time) uint8 {
	prev, ok := s.Assignments[g.Name]
	if !g.UsesBGP() || !ok {
		return 0
	}
	last := MaxASPathLength
	// An owner announces a shortened AS path only for StaleRouteTime, measured on its own clock,
	// and then reverts to MaxASPathLength. The previous owner's shorter path therefore matters only
	// if it got the group recently.
	if e, known := s.OwnerChange(g.Name, prev.Epoch); known && now.Sub(e.At) < 2*StaleRouteTime {
		last = prev.ASPathLength()
	}
	return uint8(max(1, last-pathStep))
}
