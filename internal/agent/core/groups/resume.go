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
func (g *group) wasLostHere() bool {
	isSelf := func(o previousOwner) bool { return o.Lost && o.Node == g.shared.Self.ID }
	return g.def.KeepOnFailover > 0 && slices.ContainsFunc(g.previousOwners, isSelf)
}

// relayForLostOwner reports whether this host, which is about to serve the group, must relay for an
// owner that was lost. wait is how long it must withhold resets while that owner is silent, or zero
// if that owner is back already.
func (g *group) relayForLostOwner() (wait time.Duration, relay bool) {
	if g.def.KeepOnFailover == 0 || !g.shared.IsRelayAvailable() || !g.shared.IsFenced() {
		return 0, false
	}
	for _, o := range g.previousOwners {
		if !o.Lost {
			continue
		}
		age := g.shared.Since(o.learnedAt)
		if age < g.def.KeepOnFailover {
			return g.def.KeepOnFailover - age, true
		}
		if age < g.def.KeepFor && g.peerKeepsConnections(o.Node) {
			relay = true
		}
	}
	return 0, relay
}

// requestRelay makes the host relay the connections of a previous owner, if one might have any.
func (g *group) requestRelay() {
	wait, relay := g.relayForLostOwner()
	var previous fsm.InstanceID
	if g.shouldRelayForPreviousOwner() {
		// A node that owned the group even earlier may still be sending keepalives, so name the
		// right one. A lost owner comes first only if that node is gone or has no connections left.
		if source := g.plannedMoveSource(); !relay || g.usesRelay(source) {
			previous = source.Node
		}
		relay = true
		if wait < 2*relayPollInterval {
			wait = 0 // the default leaves that owner enough time for its next keepalive
		}
	}
	if relay {
		g.shared.Emit(core.RelayToPrevious{Group: g.name, Addrs: g.resolved.addrs, Previous: previous, Wait: wait})
	}
}

// tryResume makes the removal that follows keep the connections of addrs on this host, if this node
// lost the group by being unreachable and they can continue. closedAt is when it stopped serving.
func (g *group) tryResume(addrs []vipctl.Address, closedAt election.Instant) {
	if !g.wasLostHere() || g.isOwner() || g.assignment().Owner.IsZero() || len(g.lifecycle.relay.addrs) > 0 {
		return
	}
	until := closedAt.Add(g.def.KeepFor)
	if obstacle := g.resumeObstacle(addrs, until); obstacle != "" {
		g.LogForGroup(core.Warn, "resetting open connections although the group has keep_connections_on_failover",
			"reason", obstacle)
		return
	}
	g.lifecycle.relay = relayState{
		addrs:         addrs,
		startedAt:     g.shared.Now,
		until:         until,
		nextPollAt:    g.shared.Now,
		connCount:     1,
		afterFailover: true,
		starting:      true,
	}
	if g.shared.Since(closedAt) >= g.def.KeepOnFailover {
		g.lifecycle.relay.interruptedAt = g.shared.Now
	}
	g.LogForGroup(core.Info, "resuming open connections after a failover; the new owner relays them",
		"for", until.Sub(g.shared.Now))
}

// resumeObstacle returns why the connections of addrs cannot continue until the given time, or "".
// It does not ask whether the two hosts share the LAN, because that knowledge is out of date after
// a pause. If they do not, the new owner gets no keepalive and resets the connections.
func (g *group) resumeObstacle(addrs []vipctl.Address, until election.Instant) string {
	_, removed := core.PartitionAddrs(addrs, *g.def)
	switch {
	case !g.isHiddenByFence():
		return "the fence would not block this host's packets from the group's VIPs"
	case len(g.health.status().failing) > 0:
		return "a health check is failing on this host"
	case len(removed) > 0 || len(g.installed.leaving.Addrs) > 0 || g.lifecycle.deleted:
		return "a configuration change has removed VIPs from the group"
	case g.shared.Now >= until:
		return "the time for keep_connections has passed"
	case g.groups.SkipConnectionWait || g.shared.Now < g.groups.manualReleaseUntil:
		return "this node is stopping or was released manually"
	case !g.shared.Peer(g.assignment().Owner).Health.Relays:
		return "the new owner cannot relay connections, " + relayRequirements
	case slices.ContainsFunc(g.previousOwners, g.usesRelay):
		return "another previous owner still has connections of this group, and the new owner relays for only one host"
	}
	return ""
}

// isHiddenByFence reports whether the fence blocks everything that this host sends from the group's
// VIPs without a lease. A lost owner may resume its connections only then, because the new owner is
// already serving.
//
//quorate:rule resume-behind-fence
func (g *group) isHiddenByFence() bool {
	return g.shared.IsFenced() && !g.groups.isFenceMissing() && !g.canSendWithoutLease()
}

// usesRelay reports whether another previous owner might still have connections of the group. Its
// last report can be as old as this node's pause.
func (g *group) usesRelay(o previousOwner) bool {
	if o.Node == g.shared.Self.ID || g.shared.Since(o.learnedAt) >= g.def.KeepFor {
		return false
	}
	alive := g.shared.Detector.ReceivedWithin(g.shared.Now, o.Node, 2*g.def.KeepOnFailover)
	return alive && g.peerKeepsConnections(o.Node)
}

// earlierOwnerUsesRelay reports whether a node that owned the group before this one might still
// have connections of it. This node may have resumed without knowing that, for example because both
// were paused. It must then give way, because the new owner would send packets to the wrong host.
func (g *group) earlierOwnerUsesRelay() bool {
	self := slices.IndexFunc(g.previousOwners, func(o previousOwner) bool { return o.Node == g.shared.Self.ID })
	return self >= 0 && slices.ContainsFunc(g.previousOwners[self+1:], g.usesRelay)
}

// peerKeepsConnections reports whether a peer's renewals say that it has connections of the group.
// The node-wide flag is checked too, because it arrives with every renewal, whereas the list of
// groups has to be requested again if it changed while this node was paused.
func (g *group) peerKeepsConnections(id fsm.InstanceID) bool {
	p := g.shared.Peer(id)
	return p.Health.KeepsConnections && p.Groups[g.name].KeepsConnections
}
