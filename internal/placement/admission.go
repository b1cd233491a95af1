package placement

import (
	"math"

	"github.com/quorate/quorate/fsm"
)

// Limits holds the number of groups being brought up at which a further move waits.
// leader/admission.go adapts them to the load of the nodes.
type Limits struct {
	New     int // for a group that has had no owner
	Planned int // for a group that is fully served until it moves
	Urgent  int // for any other group
	// Uncommitted limits the assignments that are proposed and not yet applied.
	Uncommitted int
}

// NoLimits admits every move.
var NoLimits = Limits{New: math.MaxInt, Planned: math.MaxInt, Urgent: math.MaxInt, Uncommitted: math.MaxInt}

// IsUrgent reports whether clients may be waiting for a group that moves for the reason r.
func IsUrgent(r fsm.Reason) bool {
	switch r {
	case fsm.ReasonFirstOwner, fsm.ReasonDrain, fsm.ReasonPreempt, fsm.ReasonConfigChanged, fsm.ReasonAntiAffinity:
		return false
	}
	return true
}

func (l Limits) of(r fsm.Reason) int {
	switch {
	case r == fsm.ReasonStopFailed: // the request for the return expires
		return math.MaxInt
	case IsUrgent(r):
		return l.Urgent
	case r == fsm.ReasonFirstOwner:
		return l.New
	}
	return l.Planned
}

// admit withholds the moves that exceed the limits.
func (d *Decision) admit(in *Inputs) {
	uncommitted := 0
	opening := len(in.Opening)
	for _, a := range d.Moves {
		if in.Proposed[a.Group] {
			uncommitted++
		}
		if in.Opening[a.Group] {
			opening-- // the group is leaving the owner that was bringing it up
		}
	}
	opening += uncommitted
	d.withhold(func(a fsm.Assign) Objection {
		switch {
		case in.Proposed[a.Group]:
			return AlreadyProposed
		case opening >= in.Limits.of(a.Reason), uncommitted >= in.Limits.Uncommitted:
			return Queued
		}
		opening++
		uncommitted++
		return 0
	})
}
