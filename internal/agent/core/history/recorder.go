// Package history measures what happens on one node, and proposes it for the cluster's event
// history: the phases of takeovers, the length of outages, why leases expired, and the results of
// hooks and health checks. Like the rest of the core it does no I/O.
//
// The other packages of the core tell history what happened, and base no assignment, lease or
// address on its state. They read back little: a stopping node asks HasUnrecordedStopFailure,
// Group.NeedsUpdate keeps a group polled, and a release carries the result of OnServiceEnded. Once
// committed, a report is replicated state like any other, from which placement learns whether an
// owner has brought its group up.
package history

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A Recorder holds this node's observations until they are in the event history.
type Recorder struct {
	shared *core.NodeState
	links  Links

	groups        map[string]*Group
	proposals     map[string]proposal // this leader's assignments that are not applied yet, by group
	peerClocks    map[fsm.InstanceID]*offsetBounds
	interruptions interruptionLog
	lostTimeAt    election.Instant // see OnTimeLost; zero if never

	timings timingQueue
	hooks   hookReporter
	health  healthRecorder
	weights weightReporter
	outbox  outbox
}

// Links provides the lease protocol's measurements of the links to the voters.
type Links interface {
	// MajorityLoss returns the packet loss, from 0 to 1, to the best majority of the voters that were
	// in contact at the given time.
	MajorityLoss(at election.Instant) float64
}

// New returns the Recorder of a process that has observed nothing yet.
func New(s *core.NodeState, links Links) *Recorder {
	r := &Recorder{
		shared:     s,
		links:      links,
		groups:     map[string]*Group{},
		proposals:  map[string]proposal{},
		peerClocks: map[fsm.InstanceID]*offsetBounds{},
		health:     healthRecorder{shared: s, checks: map[string]*observedCheck{}},
		timings:    timingQueue{shared: s},
		hooks:      hookReporter{shared: s},
		weights:    weightReporter{shared: s},
	}
	r.outbox.streams = []stream{&r.hooks, &r.timings, &r.health, &r.weights}
	return r
}

// OnTick is called once per renewal interval.
func (r *Recorder) OnTick(tick Tick) {
	r.recordInterruptions(tick)
	r.outbox.due = true
}

// OnApplied is called for each new replicated state.
func (r *Recorder) OnApplied() {
	r.forgetRemovedPeers()
	r.hooks.recheckRecordedFailures()
}
