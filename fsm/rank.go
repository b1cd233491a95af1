package fsm

import (
	"slices"
	"time"
)

// Routers go on sending to a lost owner until its hold time is over, if another path is no better. So the next owner announces a
// shorter one.
const (
	// LongestPath is how often an owner has its AS in the path while nothing happens.
	LongestPath = 1 + 4*pathStep
	// pathStep is by how much the path of the next owner is shorter. The router at a lost host compares the route of that host with
	// one that has come across the fabric, and was made longer on the way by two routers, or by four where there are three tiers.
	pathStep = 5
	// RouteTime is how long a route outlives its owner: a hold time, or the time for a restart, and a second more. That of a leaf may
	// be longer: see State.PathLength.
	RouteTime = 10 * time.Second
)

// PathLength returns how often the owner puts its AS into the path now.
func (a Assignment) PathLength() int {
	if a.Rank == 0 {
		return LongestPath
	}
	return int(a.Rank)
}

// PathLength returns how often the owner of a group puts its AS into the path, where routers may keep the route of an earlier owner for
// so long. Nodes know that from their leaves, and it is not replicated. If it is longer than RouteTime, the owners of that time are counted
// anew.
func (s *State) PathLength(group string, retention time.Duration) int {
	length := s.Assignments[group].PathLength()
	if retention <= RouteTime {
		return length
	}
	shortest, last := LongestPath, time.Time{}
	for _, e := range slices.Backward(s.Events) {
		if e.Kind != EventOwner || e.Group != group {
			continue
		}
		if shortest < LongestPath && last.Sub(e.At) >= 2*retention {
			break
		}
		shortest, last = shortest-pathStep, e.At
	}
	return max(1, min(length, shortest))
}

// rank returns that of the next owner of a routed group: a step less than that of the last owner, as long as routers may still have
// its route. So four owners may be lost within that time.
func (s *State) nextRank(group string, now time.Time) uint8 {
	g, _ := s.Document.Group(group)
	prev, ok := s.Assignments[group]
	if !g.Routed() || !ok {
		return 0
	}
	last := LongestPath
	if e, known := s.Change(group, prev.Epoch); known && now.Sub(e.At) < 2*RouteTime { // it has the long path again after RouteTime by its own clock
		last = prev.PathLength()
	}
	return uint8(max(1, last-pathStep))
}
