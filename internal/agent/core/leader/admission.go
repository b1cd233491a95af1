package leader

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/util/pace"
)

// Hundreds of groups can need an owner at once, after a configuration change or the failure of a
// node. Bringing them all up together would delay the lease renewals of the active groups. A host
// that is already busy would then lose those as well, and they would have to be brought up
// elsewhere. A window therefore limits how many groups are being brought up at a time.

const (
	// The window is the number of new groups that nodes are allowed to bring up at once. It grows
	// by one for each group that comes up, and is halved on each tick while a node is late with its
	// renewals.
	initialWindow = 32
	minWindow     = 4
	maxWindow     = 128
	// failoverWindowFactor multiplies the limit on groups being brought up at once. It applies to
	// groups that had an owner before, because their clients are waiting.
	failoverWindowFactor = 8
	// maxPlannedMoves caps that limit for groups that are served until they move. Nobody waits for
	// them, and their owner must keep renewing the others.
	maxPlannedMoves = 256
	// maxUncommitted limits the assignments that are proposed and not yet applied. Each takes
	// goroutines, which compete with the leader's event loop.
	maxUncommitted = 256
	// openingTimeout is how long a new group counts against the limit on groups being brought up at
	// once. A group that takes longer might never come up, and must not block others. A group that
	// had an owner before counts for only one lease duration.
	openingTimeout = 2 * time.Second
	// The leader delays assigning new groups when a node is late with its renewals. maxBackoff is
	// the longest such delay. maxAdmitInterval is the longest time between two assignments of new
	// groups while nodes keep being late.
	maxBackoff       = 2 * time.Second
	maxAdmitInterval = 8 * time.Second
)

// An admission estimates how many groups the nodes can start serving at once.
type admission struct {
	shared   *core.NodeState
	window   int
	lastTick election.Instant
	// backoff is how long new groups wait for an owner after a node was late with its renewals, and
	// backoffUntil is the end of that wait. Bringing up fewer groups at once is not enough, because
	// every served group adds to the permanent load of every node.
	backoff      time.Duration
	backoffUntil election.Instant
	// lastAdmitted is when a new group was last assigned an owner. New groups wait while a node is
	// late with its lease renewals, but other programs or a bad network can make that last
	// indefinitely. Some groups are therefore assigned after admitInterval regardless. The interval
	// doubles each time, up to maxAdmitInterval, until the nodes recover.
	lastAdmitted    election.Instant
	admitInterval   time.Duration
	hasWaiting      bool // a group is waiting for admission
	failoverWaiting bool // one of those groups is failing over
	progressed      bool // a group has come up since owners were last assigned
	// lastOpened holds the time at which each node last started serving a group's VIPs.
	lastOpened map[fsm.InstanceID]election.Instant
	// responsiveSince is the time since which this node has been responsive enough to detect the
	// failures of others.
	responsiveSince election.Instant
}

func newAdmission(s *core.NodeState) admission {
	return admission{
		shared:          s,
		window:          initialWindow,
		admitInterval:   maxBackoff,
		lastTick:        s.StartedAt,
		responsiveSince: s.StartedAt,
		lastOpened:      map[fsm.InstanceID]election.Instant{},
	}
}

// recordOpened records that a node has started serving a group's VIPs, and raises by one the limit
// on groups that are brought up at once.
func (a *admission) recordOpened(id fsm.InstanceID) {
	a.lastOpened[id] = a.shared.Now
	a.window = min(a.window+1, maxWindow)
	a.progressed = true
}

// calmBackoffs is how many backoff periods must pass without overload before the backoff is halved,
// so that it shrinks more slowly than it grows.
const calmBackoffs = 2

// Tick adapts to the load of the nodes: it adjusts how many new groups are brought up at once, and
// how long they wait after an overload. It is called once per renewal interval.
func (a *admission) Tick() {
	switch {
	case a.isOverloaded():
		a.window = max(a.window/2, minWindow)
		a.backoff = pace.Backoff{First: min(a.shared.Lease, maxBackoff), Max: maxBackoff}.Next(a.backoff)
		a.backoffUntil = a.shared.Now.Add(a.backoff)
	case a.shared.Since(a.backoffUntil) > calmBackoffs*a.backoff:
		a.backoff = a.backoff / 2
		a.backoffUntil = a.shared.Now
		a.admitInterval = maxBackoff
	}
	a.lastTick = a.shared.Now
}

// overloadSilence returns the silence of a node that indicates overload. It is longer than one lost
// renewal explains, and short enough for the leader to react before the node's lease expires.
func (a *admission) overloadSilence(id fsm.InstanceID) time.Duration {
	return a.shared.Detector.SilenceTimeout(id) * 2 / 3
}

// isOverloaded reports whether this node's own tick is late, or a renewal of a live node is
// overdue. A live node from which nothing arrives at all does not count: that indicates a network
// partition, which may last.
func (a *admission) isOverloaded() bool {
	return a.shared.Since(a.lastTick) > a.shared.OverloadTickGap() || a.shared.AnyOtherNode(func(n fsm.Node) bool {
		gap := a.shared.Detector.SinceLastDatagram(a.shared.Now, n.ID)
		return gap >= a.overloadSilence(n.ID) && gap < a.shared.LongSilence(n.ID) && a.shared.IsAlive(n.ID)
	})
}

// isBackingOff reports whether the leader must delay assigning owners to new groups, because a node
// was recently late with its lease renewals or the leader's own event loop is saturated.
func (a *admission) isBackingOff() bool {
	overloaded := a.shared.Now < a.backoffUntil || a.shared.IsSaturated()
	return overloaded && a.shared.Since(a.lastAdmitted) < a.admitInterval
}

// limits returns the current limits on the groups that are brought up at once.
func (a *admission) limits() placement.Limits {
	l := placement.Limits{
		New:         a.window,
		Planned:     min(a.window*failoverWindowFactor, maxPlannedMoves),
		Urgent:      a.window * failoverWindowFactor,
		Uncommitted: maxUncommitted,
	}
	if a.isBackingOff() {
		l.New = 0
	}
	if a.shared.IsSaturated() {
		l.Planned = minWindow * failoverWindowFactor
	}
	return l
}

// record records which moves a decision has admitted. The others are proposed again after some groups
// have come up.
func (a *admission) record(d placement.Decision) {
	a.hasWaiting = false
	a.failoverWaiting = false
	a.progressed = false
	for _, w := range d.Withheld {
		if w.Objection == placement.Queued {
			a.hasWaiting = true
			a.failoverWaiting = a.failoverWaiting || placement.IsUrgent(w.Reason)
		}
	}
	if slices.ContainsFunc(d.Moves, func(m fsm.Assign) bool { return m.Reason == fsm.ReasonFirstOwner }) {
		a.recordAdmitted()
	}
}

// recordAdmitted records that new groups were assigned.
func (a *admission) recordAdmitted() {
	a.lastAdmitted = a.shared.Now
	if a.shared.Now < a.backoffUntil {
		a.admitInterval = pace.Backoff{First: maxBackoff, Max: maxAdmitInterval}.Next(a.admitInterval)
	}
}

// AdmitWaiting assigns owners again if the concurrency limit has held back some groups and others
// have come up in the meantime.
func (c *Controller) AdmitWaiting() {
	if c.shared.Leader.Self && c.Admission.hasWaiting && c.Admission.progressed {
		c.DecideSoon()
	}
}

// isOpening reports whether the owner under the assignment a is believed to be bringing up the group's
// VIPs. A group that another node failed to bring up does not count: it might have an address conflict,
// in which case no node can serve it.
func (c *Controller) isOpening(group string, a fsm.Assignment, o *openProgress) bool {
	timeout := openingTimeout
	if a.Reason != fsm.ReasonFirstOwner {
		timeout = c.shared.Lease
	}
	firstAttempt := o.openedAt == 0 && len(o.failed) == 0
	return firstAttempt && c.shared.Since(o.since) < timeout && !c.isBlockedByHolder(group)
}
