package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/placement"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/pace"
)

// This file keeps a group away from a node that failed with it, for as long as the cause may persist.
// Placement gives such a node the group only if no other node can serve it (fsm.NodeView.Failed).

// An ownerFailure records that a node lost a group, or never brought it up.
type ownerFailure struct {
	// count is how often the node has failed with the group within failureResetLeases of getting
	// it. It is zero if the node had served for longer when it was lost.
	count int
	last  election.Instant
	epoch uint64 // the assignment under which the node last failed
	// lost is false only if the node stayed reachable, and never brought the group up under that
	// assignment.
	lost bool
}

// failureResetLeases is how long, in lease durations, a node must hold a group before its earlier
// failures are forgotten. Otherwise a node that holds the group briefly and then fails would get it
// back repeatedly.
const failureResetLeases = 10

// failureBackoff is how long a node must have been reachable again before placement stops avoiding
// it. The time doubles with ownerFailure.count.
var failureBackoff = pace.Backoff{First: 2 * time.Second, Max: 512 * time.Second}

// recordFailure records a failure of the group's previous owner, if that is the reason for the new
// assignment a. It must run before o is reset.
func (c *Controller) recordFailure(o *openProgress, group string, a fsm.Assignment) {
	neverOpened := o.openedAt == 0
	if o.epoch == 0 || !placement.IsFailover(a.Reason) && !(a.Reason == fsm.ReasonUnfit && neverOpened) {
		return
	}
	e, known := c.shared.State.OwnerChange(group, a.Epoch)
	if !known {
		return
	}
	f := ownerFailure{count: o.failed[e.From].count, last: c.shared.Now, epoch: o.epoch}
	f.lost = !neverOpened || a.Reason == fsm.ReasonLost
	if a.Reason != fsm.ReasonLost || neverOpened || o.since.Sub(o.openedAt) < failureResetLeases*c.shared.Lease {
		f.count++
	}
	mapsx.Set(&o.failed, e.From, f)
}

// addFailures adds the failures for which placement still avoids a node as the owner of a group.
func (c *Controller) addFailures(in *placement.Inputs, group string, o *openProgress) {
	for id, f := range o.failed {
		n, known := in.Nodes[id]
		if !known || !c.isBackingOff(id, f) {
			continue
		}
		failure := placement.Failure{Count: max(f.count, 1), Reason: eligibility.FailedToOpen}
		if f.lost {
			failure.Reason = eligibility.RecentlyLost
		}
		mapsx.Set(&n.Failures, group, failure)
		in.Nodes[id] = n
	}
}

// isBackingOff reports whether placement still avoids a node because of its failure f. It does so
// while the node has heavy packet loss, or lacks the assignment under which it failed. After a counted
// failure the node must also have been reachable for two seconds, a time that doubles with each
// further one, so that a repaired node eventually gets its group back.
func (c *Controller) isBackingOff(id fsm.InstanceID, f ownerFailure) bool {
	lacksAssignment := id != c.shared.Self.ID && c.shared.Peer(id).Applied < f.epoch
	if lacksAssignment || c.hasHeavyLoss(id) {
		return true
	}
	troubledUntil := max(f.last, c.troubles[id].lostUntil)
	return f.count > 0 && c.shared.Since(troubledUntil) < failureBackoff.Delay(f.count-1)
}
