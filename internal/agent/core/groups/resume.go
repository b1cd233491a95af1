package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// This file implements keep_connections_on_failover. A lost owner may only be paused, so the new
// owner withholds the resets for its connections for a while. When the old owner returns and learns
// of its successor, it resumes them through the same relay as after a planned move. It never opens
// its fence for that, and the failover itself does not wait for it.

// wasLostHere reports whether this node is one of the lost owners whose connections may continue.
func (r *relay) wasLostHere() bool {
	isSelf := func(o previousOwner) bool { return o.Lost && o.Node == r.shared.Self.ID }
	return r.def.KeepOnFailover > 0 && slices.ContainsFunc(r.previousOwners, isSelf)
}

// forLostOwner reports whether this host, which is about to serve the group, must relay for an
// owner that was lost. wait is how long it must withhold resets while that owner is silent, or zero
// if that owner is back already.
func (r *relay) forLostOwner() (wait time.Duration, needed bool) {
	if r.def.KeepOnFailover == 0 || !r.shared.IsRelayAvailable() || !r.shared.IsFenced() {
		return 0, false
	}
	for _, o := range r.previousOwners {
		if !o.Lost {
			continue
		}
		age := r.shared.Since(o.learnedAt)
		if age < r.def.KeepOnFailover {
			return r.def.KeepOnFailover - age, true
		}
		if age < r.def.KeepFor && r.peerKeepsConnections(o.Node) {
			needed = true
		}
	}
	return 0, needed
}

// defaultRelayWait is a lower bound for how long the host waits for a keepalive of the previous
// owner if core.RelayToPrevious.Wait is zero.
const defaultRelayWait = 2 * relayPollInterval

// forwardToPreviousOwner makes the host relay a previous owner's connections of addrs, if there might be any.
func (r *relay) forwardToPreviousOwner(addrs []vipctl.Address) {
	wait, needed := r.forLostOwner()
	var previous fsm.InstanceID
	if r.isNeededForPlannedMove() {
		// A node that owned the group even earlier may still be sending keepalives, so name the
		// right one. A lost owner comes first only if that node is gone or has no connections left.
		if source := r.plannedMoveSource(); !needed || r.isUsedBy(source) {
			previous = source.Node
		}
		needed = true
		if wait < defaultRelayWait {
			wait = 0 // the default leaves that owner enough time for its next keepalive
		}
	}
	if needed {
		r.shared.Emit(core.RelayToPrevious{Group: r.name, Addrs: addrs, Previous: previous, Wait: wait})
	}
}

// tryResume makes the removal that follows keep the connections of addrs on this host, if this node
// lost the group by being unreachable and they can continue. closedAt is when it stopped serving.
func (r *relay) tryResume(addrs []vipctl.Address, closedAt election.Instant) {
	if !r.wasLostHere() || r.isOwner() || r.assignment().Owner.IsZero() || r.isActive() {
		return
	}
	until := closedAt.Add(r.def.KeepFor)
	if obstacle := r.resumeObstacle(addrs, until); obstacle != "" {
		r.LogForGroup(core.Warn, "resetting open connections although the group has keep_connections_on_failover",
			"reason", obstacle)
		return
	}
	kept := keptConnections{
		addrs:         addrs,
		startedAt:     r.shared.Now,
		until:         until,
		nextPollAt:    r.shared.Now,
		connCount:     1,
		afterFailover: true,
		starting:      true,
	}
	if r.shared.Since(closedAt) >= r.def.KeepOnFailover {
		kept.interruptedAt = r.shared.Now
	}
	r.setKept(kept)
	r.LogForGroup(core.Info, "resuming open connections after a failover; the new owner relays them",
		"for", until.Sub(r.shared.Now))
}

// resumeObstacle returns why the connections of addrs cannot continue until the given time, or "".
// It does not ask whether the two hosts share the LAN, because that knowledge is out of date after
// a pause. If they do not, the new owner gets no keepalive and resets the connections.
func (r *relay) resumeObstacle(addrs []vipctl.Address, until election.Instant) string {
	_, removed := core.PartitionAddrs(addrs, *r.def)
	switch {
	case !r.isHiddenByFence():
		return "the fence would not block this host's packets from the group's VIPs"
	case len(r.health.status().failing) > 0:
		return "a health check is failing on this host"
	case len(removed) > 0 || r.change.isRemoving() || r.lifecycle.deleted:
		return "a configuration change has removed VIPs from the group"
	case r.shared.Now >= until:
		return "the time for keep_connections has passed"
	case r.groups.SkipConnectionWait || r.shared.Now < r.groups.manualReleaseUntil:
		return "this node is stopping or was released manually"
	case !r.shared.Peer(r.assignment().Owner).Health.Relays:
		return "the new owner cannot relay connections, " + relayRequirements
	case slices.ContainsFunc(r.previousOwners, r.isUsedBy):
		return "another previous owner still has connections of this group, and the new owner relays for only one host"
	}
	return ""
}

// isHiddenByFence reports whether the fence blocks everything that this host sends from the group's
// VIPs without a lease. A lost owner may resume its connections only then, because the new owner is
// already serving.
//
//quorate:rule resume-behind-fence
func (r *relay) isHiddenByFence() bool {
	return r.shared.IsFenced() && !r.groups.isFenceMissing() && !r.canSendWithoutLease()
}

// pauseAllowance is for how many periods of keep_connections_on_failover a silent previous owner
// still counts as alive. The silence can be due to a pause of this node.
const pauseAllowance = 2

// isUsedBy reports whether another previous owner might still have connections of the group. Its
// last report can be as old as this node's pause.
func (r *relay) isUsedBy(o previousOwner) bool {
	if o.Node == r.shared.Self.ID || r.shared.Since(o.learnedAt) >= r.def.KeepFor {
		return false
	}
	alive := r.shared.HadDatagramWithin(o.Node, pauseAllowance*r.def.KeepOnFailover)
	return alive && r.peerKeepsConnections(o.Node)
}

// isUsedByEarlierOwner reports whether a node that owned the group before this one might still
// have connections of it. This node may have resumed without knowing that, for example because both
// were paused. It must then give way, because the new owner would send packets to the wrong host.
func (r *relay) isUsedByEarlierOwner() bool {
	self := slices.IndexFunc(r.previousOwners, func(o previousOwner) bool { return o.Node == r.shared.Self.ID })
	return self >= 0 && slices.ContainsFunc(r.previousOwners[self+1:], r.isUsedBy)
}

// peerKeepsConnections reports whether a peer's renewals say that it has connections of the group.
// The node-wide flag is checked too, because it arrives with every renewal, whereas the list of
// groups has to be requested again if it changed while this node was paused.
func (r *relay) peerKeepsConnections(id fsm.InstanceID) bool {
	p := r.shared.Peer(id)
	return p.Health.KeepsConnections && p.Groups[r.name].KeepsConnections
}
