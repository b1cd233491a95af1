package history

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A Group holds this node's observations of one VIP group.
type Group struct {
	shared   *core.NodeState
	recorder *Recorder
	name     string

	timings failoverTimings
	// How the wait for the other nodes ended since the lease was granted. It outlasts a change of
	// the epoch, which resets timings.
	stopOutcome fsm.StopOutcome
	lastServed  serviceRecord
	yield       yieldRecord
	lapse       lapse
}

// A GroupState is the state of a group on this node after its state machine has run.
type GroupState struct {
	Stage       Stage
	Deadline    election.Instant // of the lease; zero if the group is closed
	Inherited   bool             // the daemon's previous run installed the addresses
	CloseReason string           // why this node last stopped serving the group
}

// A Stage is how far this node has come in serving a group.
type Stage uint8

// The stages, in the order of a takeover.
const (
	Closed     Stage = iota // this node has no lease
	Preparing               // it has the lease, and waits for the before_active hook
	Installing              // it is installing the addresses
	Serving
)

// AddGroup begins the observation of a group.
func (r *Recorder) AddGroup(name string) *Group {
	g := &Group{shared: r.shared, recorder: r, name: name}
	r.groups[name] = g
	return g
}

// RemoveGroup ends the observation of a group.
func (r *Recorder) RemoveGroup(name string) { delete(r.groups, name) }

// Update is called at the end of every step in which the group's state machine ran.
func (g *Group) Update(state GroupState) {
	g.explainLapse()
	current := g.assignment()
	if g.timings.epoch != current.Epoch {
		g.beginEpoch(current, state.Stage)
	}
	if g.timings.ownedHere {
		g.timings.update(g.shared.Now, state)
	}
}

func (g *Group) assignment() fsm.Assignment { return g.shared.State.Assignments[g.name] }
