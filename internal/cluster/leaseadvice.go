package cluster

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

const (
	// leaseAdviceWindow is how far back the history is searched for avoidable failovers.
	leaseAdviceWindow = 24 * time.Hour
	// minInterruptions is the number of avoidable failovers from which a lease is recommended.
	minInterruptions = 2
)

// adviseLease returns a recommendation if short interruptions have repeatedly outlasted a lease
// of leaseMS milliseconds, and nil otherwise.
func adviseLease(st *fsm.State, leaseMS float64, now time.Time) *nodestatus.LeaseAdvice {
	var advice nodestatus.LeaseAdvice
	// One interruption of a node is recorded for each of its groups, with the same duration.
	seen := map[fsm.LapseCause]bool{}
	for _, e := range st.Events {
		sufficient := election.Millis(e.Cause.SufficientLease())
		if sufficient <= leaseMS || now.Sub(e.At) > leaseAdviceWindow || seen[e.Cause] {
			continue
		}
		seen[e.Cause] = true
		advice.Interruptions++
		advice.LongestMS = max(advice.LongestMS, election.Millis(e.Cause.For))
		advice.LeaseMS = max(advice.LeaseMS, sufficient)
	}
	if advice.Interruptions < minInterruptions {
		return nil
	}
	return &advice
}
