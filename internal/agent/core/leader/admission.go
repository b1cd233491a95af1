package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Hundreds of groups can need an owner at once: new ones come with a document, and others have lost theirs. If all of them were
// opened at once, the groups that are served would have to wait for them. A host that is busy already would lose those too, and
// they would have to be opened elsewhere. So groups are given to their owners in portions.

const (
	// A portion is how many new groups may be on their way to an owner at once. It grows by one with each group that is opened, and
	// shrinks by half as long as a node is late with its renewals.
	initialWindow = 32
	minWindow     = 4
	maxWindow     = 128
	// hurry is how many times as many may be on their way if they had an owner before, because they have clients that wait.
	failoverWindowFactor = 8
	// openingCounts is for how long a new group counts as on its way. After that it may never be opened, and others must not wait
	// for it. One that had an owner before counts for a lease only.
	openingTimeout = 2 * time.Second
	// longestRest is the longest time for which new groups wait after a node was late, and longestPatience that between two portions while
	// nodes are late again and again.
	maxBackoff       = 2 * time.Second
	maxAdmitInterval = 8 * time.Second
)

// An admission says how many groups the nodes can open at once, as far as this node knows.
type admission struct {
	*core.NodeState
	window   int
	lastTick election.Instant
	// rest is how long new groups wait after a node was late, and until when they do. Each group that is opened costs every node more
	// than before, so it would not be enough to open fewer at once.
	backoff      time.Duration
	backoffUntil election.Instant
	// begun is when a new group was last given to an owner. Nodes may be late for ever, because of other programs or of a bad network. So
	// after patience some groups go on all the same. Each time that doubles, up to longestPatience, until the nodes are quick again.
	lastAdmitted  election.Instant
	admitInterval time.Duration
	hasWaiting    bool // a group that needs an owner has to wait
	progressed    bool // a group was opened since the leader decided last
	// opened has, for each node, when it last opened a group.
	lastOpened map[fsm.InstanceID]election.Instant
	// judges is since when this node has been quick enough to judge others.
	responsiveSince election.Instant
}

func newAdmission(s *core.NodeState) admission {
	return admission{NodeState: s, window: initialWindow, admitInterval: maxBackoff, lastTick: s.StartedAt, responsiveSince: s.StartedAt, lastOpened: map[fsm.InstanceID]election.Instant{}}
}

// openedBy notes that a node has opened a group. That went well, so one more group may be given away at once.
func (a *admission) recordOpened(id fsm.InstanceID) {
	a.lastOpened[id], a.window, a.progressed = a.Now, min(a.window+1, maxWindow), true
}

// Tick looks once in each renewal interval whether the nodes have too much to do.
func (a *admission) Tick() {
	switch {
	case a.isOverloaded():
		a.window, a.backoff = max(a.window/2, minWindow), min(max(2*a.backoff, a.Lease), maxBackoff)
		a.backoffUntil = a.Now.Add(a.backoff)
	case a.Since(a.backoffUntil) > 2*a.backoff:
		a.backoff, a.backoffUntil, a.admitInterval = a.backoff/2, a.Now, maxBackoff
	}
	a.lastTick = a.Now
}

// strained reports whether this node is late with its own tick, or has missed a renewal of a node that is alive. A node that is alive and
// not heard here at all is not late. The network between the two is cut, and that may last.
func (a *admission) isOverloaded() bool {
	return a.Since(a.lastTick) > a.RenewInterval*5/4 || a.AnyOtherNode(func(n fsm.Node) bool {
		gap, lease := a.Detector.QuietFor(a.Now, n.ID), a.Detector.LeaseOf(n.ID)
		return gap >= lease*2/3 && gap < 2*lease && a.IsAlive(n.ID)
	})
}

// rests reports whether new groups have to wait now.
func (a *admission) isBackingOff() bool {
	return a.Now < a.backoffUntil && a.Since(a.lastAdmitted) < a.admitInterval
}

// begin notes that new groups were given to owners.
func (a *admission) recordAdmitted() {
	a.lastAdmitted = a.Now
	if a.Now < a.backoffUntil {
		a.admitInterval = min(2*a.admitInterval, maxAdmitInterval)
	}
}

// GoOn names more owners if groups have waited for that, and others are open by now.
func (lc *Controller) AdmitWaiting() {
	if lc.Leader.Self && lc.Admission.hasWaiting && lc.Admission.progressed {
		lc.Decide()
	}
}

// admit returns those of the moves that are made now. The others come up again when some groups have been opened.
func (lc *Controller) admit(moves []fsm.Assign) (admitted []fsm.Assign) {
	lc.Admission.hasWaiting, lc.Admission.progressed = false, false
	if len(moves) == 0 {
		return nil
	}
	moved, inFlight := make(map[string]bool, len(moves)), 0
	for _, a := range moves {
		moved[a.Group] = true
		if lc.isAssignInFlight(a.Group) {
			inFlight++
		}
	}
	for name, a := range lc.State.Assignments {
		if !moved[name] && !a.Owner.IsZero() && lc.isOpening(name) {
			inFlight++
		}
	}
	backingOff, admittedNew := lc.Admission.isBackingOff(), false
	for _, a := range moves {
		limit := lc.Admission.window
		if a.Reason != fsm.ReasonFirst {
			limit *= failoverWindowFactor
		} else if backingOff {
			limit = 0
		}
		switch {
		case lc.isAssignInFlight(a.Group):
		case inFlight >= limit:
			lc.Admission.hasWaiting = true
		default:
			admitted, inFlight, admittedNew = append(admitted, a), inFlight+1, admittedNew || a.Reason == fsm.ReasonFirst
		}
	}
	if admittedNew {
		lc.Admission.recordAdmitted()
	}
	return admitted
}

// onItsWay reports whether the group's owner is opening it, as far as is known. A group that another node could not open does not
// count: its address may be taken, and then nobody can.
func (lc *Controller) isOpening(group string) bool {
	o, timeout := lc.openings[group], openingTimeout
	if lc.State.Assignments[group].Reason != fsm.ReasonFirst {
		timeout = lc.Lease
	}
	return lc.isAssignInFlight(group) || o != nil && o.openedAt == 0 && len(o.failed) == 0 && lc.Since(o.since) < timeout && !lc.isBlockedByHolder(group)
}

// openTimes returns for each node how long it may take to ask the LAN about the addresses that it has still to open, and to put
// them on: little, unless there are a thousand.
func estimateOpenTimes(lc *Controller) map[fsm.InstanceID]time.Duration {
	out := map[fsm.InstanceID]time.Duration{}
	for _, def := range lc.State.Document.Groups {
		if o := lc.openings[def.Name]; o != nil && o.openedAt == 0 {
			out[lc.GroupOwner(def.Name)] += time.Duration(len(def.Addresses)) * time.Millisecond
		}
	}
	return out
}
