package groups

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol/feature"
)

// An outage lasts from the latest instant at which a node is known to have served the group until
// the new owner's first announcement. Every node tracks that instant on its own clock, from lease
// datagrams and regardless of how much of the log it has applied. A missed datagram can only make
// the result longer, so the result is an upper bound whatever the reason for the change of owner.
// No decision depends on it.

// maxUnexplainedLeases is by how many leases an outage without a reported start may exceed its
// phases. Beyond that, this node was probably out of contact with an owner that was still serving.
const maxUnexplainedLeases = 3

// A serviceRecord is the latest evidence that a node served a group.
type serviceRecord struct {
	node  fsm.InstanceID
	at    election.Instant // on this node's clock; zero if there is no evidence
	epoch uint64           // the latest assignment that is known to have been served
	ended bool             // the node has stated that it stopped serving at that instant
}

// RecordPeerService records the state of a group in a renewal that a peer sent at the given time. A
// group that was yielded to a VRRP router outside the cluster counts as served.
func (gs *Groups) RecordPeerService(peer fsm.InstanceID, s election.GroupState, sentAt election.Instant) {
	if s.Phase != election.PhaseServing && s.Phase != election.PhaseYielded {
		return
	}
	if g := gs.table.byName[s.Group]; g != nil && sentAt > g.lastServed.at {
		g.lastServed = serviceRecord{node: peer, at: sentAt, epoch: s.Epoch}
	}
}

// RecordPeerServiceEnd records when a peer stopped serving a group. That overrides the peer's own
// renewals, because a node notices only after some seconds that it has lost its LAN.
func (gs *Groups) RecordPeerServiceEnd(peer fsm.InstanceID, group string, until election.Instant) {
	g := gs.table.byName[group]
	if g != nil && (g.lastServed.node == peer || until > g.lastServed.at) {
		g.lastServed = serviceRecord{node: peer, at: until, epoch: g.lastServed.epoch, ended: true}
	}
}

// recordOwnServiceEnd is called when an active group is closed, before its deadline is cleared.
func (g *group) recordOwnServiceEnd() {
	// A node can get a group long after it has lost the LAN, and the previous owner served until then.
	reachableUntil := max(g.groups.LANs.ReachableUntil(g.name), g.lastServed.at)
	until := min(g.shared.Now, g.earliestCutoff(), reachableUntil)
	if g.notified.closeReason == election.UnfitKernelRefused.String() { // the addresses may be long gone
		until = min(until, g.reconcile.lastSuccessAt)
	}
	if g.timings.firstOpenPending { // nothing was announced, so the previous outage has not ended
		until = min(until, g.lastServed.at)
	}
	if feature.MeasuredOutages.In(g.shared.State.Level) {
		g.lease.servedUntil = until
	}
	if until > g.lastServed.at {
		g.lastServed = serviceRecord{node: g.shared.Self.ID, at: until, epoch: g.lifecycle.confirmedEpoch, ended: true}
	}
}

// earliestCutoff returns the earliest time at which the kernel can stop serving the group by itself.
// The fence closes a tenth early to allow for clock slewing, and its clock can also run a tenth fast.
func (g *group) earliestCutoff() election.Instant {
	remaining := min(g.shared.Lease, g.lifecycle.deadline.Sub(g.lifecycle.deadlineWrittenAt))
	margin := max(0, remaining) / 5
	if g.shared.LifetimeFence {
		margin += time.Second // address lifetimes are whole seconds
	}
	return g.lifecycle.deadline.Add(-margin)
}

// measureOutage returns an upper bound on the outage that this node's takeover has just ended, or
// false if this node has no useful one.
func (g *group) measureOutage() (time.Duration, bool) {
	last := g.lastServed
	if last.at == 0 || last.at < g.groups.lostTimeAt { // no evidence, or the clock has stood still since
		return 0, false
	}
	outage := g.shared.Since(last.at)
	if last.ended && !g.wasServedBetween(last.epoch, g.timings.epoch) {
		return outage, true
	}
	e, ok := g.shared.State.OwnerChange(g.name, g.timings.epoch)
	if !ok || e.Reason == fsm.ReasonNoLAN { // the renewals of an owner without a LAN prove nothing
		return 0, false
	}
	phases := e.Before + e.Phases.Detected + e.Phases.Elected + g.shared.Since(g.timings.assignedAt)
	if outage > phases+maxUnexplainedLeases*g.shared.Lease {
		return 0, false
	}
	return outage, true
}

// OutageDuration returns for how long a group that is down has not been served, or zero if this node
// did not see the outage begin.
func (gs *Groups) OutageDuration(now election.Instant, group string) time.Duration {
	g := gs.table.byName[group]
	if g == nil || !g.sawOutageBegin(now) {
		return 0
	}
	return max(0, now.Sub(g.lastServed.at))
}

// sawOutageBegin reports whether lastServed is the start of the current outage. It is not if the
// group was served later while this node was out of contact with the owner.
func (g *group) sawOutageBegin(now election.Instant) bool {
	last := g.lastServed
	current := g.assignment()
	switch {
	case last.at == 0, last.at < g.groups.lostTimeAt, g.wasServedBetween(last.epoch, current.Epoch+1):
		return false
	case last.ended:
		return true
	case last.epoch != current.Epoch:
		_, known := g.measureOutage()
		return known
	}
	// The owner has fallen silent, or keeps reporting that it has yielded the group.
	isSilent := now.Sub(last.at) >= g.shared.Lease
	lastSeen := g.shared.Detector.LastSeenByMajority(now, last.node, g.shared.VoterLog.Last)
	return isSilent && lastSeen.Sub(last.at) <= maxUnexplainedLeases*g.shared.Lease
}

// wasServedBetween reports whether the history shows that an owner brought the group up after the
// assignment with the given epoch, and before the one with the epoch end.
func (g *group) wasServedBetween(epoch, end uint64) bool {
	for {
		e, ok := g.shared.State.NextOwnerChange(g.name, epoch)
		if !ok || e.Index >= end {
			return false
		}
		if e.Opened {
			return true
		}
		epoch = e.Index
	}
}
