package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl"
)

// A relayState tracks the VIPs whose established connections continue on this host after the group
// has moved to another node (keep_connections). This host sends from those VIPs only to the new
// owner, which relays the packets, so to all other hosts it looks like any standby. The fence
// enforces that restriction and must stay in place until the relay is confirmed to be removed.
type relayState struct {
	// The VIPs that have moved away but still have connections on this host; empty if there are
	// none.
	addrs      []vipctl.Address
	startedAt  election.Instant // when this host began to keep the connections
	until      election.Instant // when the remaining connections are reset
	nextPollAt election.Instant // when to count connections and send the next keepalive
	connCount  int              // number of connections at the last poll
	// interruptedAt is the last time at which the owner may not have been relaying, or zero. The
	// owner resets clients then, so a socket that has received nothing since may be stale.
	interruptedAt election.Instant
	// Number that matches the pending core.StopRelay request to its result; zero if none is
	// pending.
	stopGen uint64
	// The stopGen of the last request for which a core.InterruptStopRelay was emitted.
	interruptedGen uint64
	// The connections were resumed after a failover, instead of being kept in a planned move.
	afterFailover bool
	starting      bool // the removal that keeps the connections has not begun yet
}

const (
	// relayPollInterval is the maximum time between two counts of the connections that remain here
	// after a move. Each count also sends a keepalive to the new owner, which forwards their
	// packets, so the interval must be well below the keepalive timeout, fence.KeepaliveTimeout.
	relayPollInterval = time.Second
	// firstRelayPollDelay is the delay before the first keepalive to the group's new owner. It is
	// short because that owner cannot forward packets of established connections to this host until
	// the keepalive arrives.
	firstRelayPollDelay = 20 * time.Millisecond
	// maxRelayGap is how much later than planned a keepalive can arrive without the owner giving up
	// on this host; see fence.KeepaliveTimeout.
	maxRelayGap = 2 * relayPollInterval
)

// A previousOwner is a node that owned the group before the current owner. See
// fsm.State.PreviousOwners.
type previousOwner struct {
	fsm.PreviousOwner
	learnedAt election.Instant // when this process learned that the group had left the node
}

// updatePreviousOwners reads from the replicated state which nodes might still have connections to
// the group's VIPs.
func (g *group) updatePreviousOwners() {
	var owners []previousOwner
	for _, o := range g.shared.State.PreviousOwners(g.name) {
		owner := previousOwner{PreviousOwner: o, learnedAt: g.shared.Now}
		for _, known := range g.previousOwners {
			if known.Epoch == o.Epoch {
				owner.learnedAt = known.learnedAt
			}
		}
		owners = append(owners, owner)
	}
	g.previousOwners = owners
}

// plannedMoveSource returns the previous owner that gave the group away in a planned move, or the
// zero value if there is none.
func (g *group) plannedMoveSource() previousOwner {
	for _, o := range g.previousOwners {
		if !o.Lost {
			return o
		}
	}
	return previousOwner{}
}

// shouldRelayForPreviousOwner reports whether this host, which is about to start serving the
// group's VIPs, must forward packets to a previous owner that might still have established
// connections.
func (g *group) shouldRelayForPreviousOwner() bool {
	if g.def.KeepFor <= 0 || !g.shared.IsRelayAvailable() || !g.shared.IsFenced() {
		return false
	}
	prev := g.plannedMoveSource()
	return !prev.Node.IsZero() && prev.Node != g.shared.Self.ID && g.shared.Since(prev.learnedAt) < g.def.KeepFor
}

// canKeepConnections reports whether the group's connections can continue on this host after a
// planned move, and logs the reason if keep_connections is set and they cannot. Keeping them
// requires that the next owner can relay packets, that both nodes reach each other on the group's
// LAN, and that the fence hides the connections from all other hosts.
func (g *group) canKeepConnections() bool {
	if g.def.KeepFor == 0 || g.plannedMoveSource().Node != g.shared.Self.ID {
		return false
	}
	next := g.assignment().Owner
	obstacle := ""
	switch p := g.shared.Peer(next); {
	case g.canSendWithoutLease():
		obstacle = "this host may send from the group's VIPs without owning them (speaks_for, or a real server), " +
			"so the LAN would see two owners"
	case len(g.installed.leaving.Addrs) > 0:
		// Open connections cannot be kept across this move. Addresses that were just deleted from
		// the group are removed in the same request as the other VIPs, so their connections would
		// be kept too.
		obstacle = "a configuration change is still removing VIPs from the group"
	case !p.Health.Relays:
		obstacle = "the next owner cannot relay connections, " + relayRequirements
	case !g.groups.LANs.SharesLANs(g.name, p):
		obstacle = "this node and the next owner do not reach each other on the group's LAN"
	}
	if obstacle != "" {
		g.LogForGroup(core.Warn, "resetting open connections although the group has keep_connections",
			"next", g.shared.NodeName(next), "reason", obstacle)
	}
	return obstacle == ""
}

// startRelay makes the closeGroup that follows keep the group's connections on this host.
func (g *group) startRelay() {
	g.lifecycle.relay = relayState{
		addrs:      g.installed.bound,
		startedAt:  g.shared.Now,
		until:      g.shared.Now.Add(g.def.KeepFor),
		nextPollAt: g.shared.Now.Add(firstRelayPollDelay),
		connCount:  1,
		starting:   true,
	}
	g.LogForGroup(core.Info, "keeping open connections on this host; the next owner relays them", "for", g.def.KeepFor)
}

// KeepsConnections reports whether this host serves connections of any group that has moved away.
func (gs *Groups) KeepsConnections() bool {
	return slices.ContainsFunc(gs.table.all(), (*group).keepsConnections)
}

// keepsConnections reports whether this host serves connections of the group although it has moved
// away. It is true from the moment at which this node has applied the move.
func (g *group) keepsConnections() bool { return len(g.lifecycle.relay.addrs) > 0 || g.handover.keep }

// advanceRelay polls, when due, the connections that remain on this host after the group has moved
// away. It terminates them when the keep_connections period has expired or the owner would no
// longer forward packets to this host.
func (g *group) advanceRelay() {
	relay := &g.lifecycle.relay
	if len(relay.addrs) == 0 {
		return
	}
	if relay.stopGen != 0 {
		g.interruptStopRelayIfWaiting()
		return
	}
	if g.mayRelayBeInterrupted() {
		relay.interruptedAt = g.shared.Now
	}
	// Do not poll or terminate the connections that remain from an earlier move while the group is
	// moving off this host or back to it.
	if g.lifecycle.phase == closing || g.lifecycle.phase == binding || g.installed.prestaged.gen != 0 {
		return
	}
	if !g.shouldContinueRelay() {
		relay.stopGen = g.shared.NextGen()
		g.shared.Emit(core.StopRelay{Group: g.name, Gen: relay.stopGen, Addrs: relay.addrs})
		g.interruptStopRelayIfWaiting()
		return
	}
	if g.shared.Now >= relay.nextPollAt {
		g.shared.Emit(core.PollRelay{Group: g.name, Addrs: relay.addrs})
		delay := max(firstRelayPollDelay, 2*g.shared.Since(g.lifecycle.since))
		relay.nextPollAt = g.shared.Now.Add(min(relayPollInterval, delay))
	}
	g.WakeAt(min(relay.nextPollAt, relay.until))
}

// mayRelayBeInterrupted reports whether the owner may have missed this host's keepalives, because
// this host was paused or cut off.
func (g *group) mayRelayBeInterrupted() bool {
	switch relay := &g.lifecycle.relay; {
	case g.shared.Since(relay.nextPollAt) > maxRelayGap:
		return true
	case g.shared.Since(relay.startedAt) <= maxRelayGap:
		return false
	}
	silence := max(maxRelayGap, 2*g.shared.RenewInterval)
	return !slices.ContainsFunc(g.shared.Nodes(), func(n fsm.Node) bool {
		return n.ID != g.shared.Self.ID && g.shared.Detector.ReceivedWithin(g.shared.Now, n.ID, silence)
	})
}

// interruptStopRelayIfWaiting shortens the pending core.StopRelay if this node is about to serve
// the group again, which it must not do before the result (see isAddressInUse). Waiting for the
// resets would only prolong the outage: no owner is left to relay them, and the takeover ends the
// stale connections anyway.
func (g *group) interruptStopRelayIfWaiting() {
	relay := &g.lifecycle.relay
	if g.lifecycle.phase == waiting && relay.interruptedGen != relay.stopGen {
		relay.interruptedGen = relay.stopGen
		g.shared.Emit(core.InterruptStopRelay{Gen: relay.stopGen})
	}
}

func (g *group) shouldContinueRelay() bool {
	relay := &g.lifecycle.relay
	// Stop keeping the old connections alive if addresses were deleted from the group: another
	// group could take those over, even on this host.
	if _, removed := core.PartitionAddrs(relay.addrs, *g.def); len(removed) > 0 {
		return false
	}
	if relay.connCount <= 0 || g.shared.Now >= relay.until {
		return false
	}
	if g.def.KeepFor <= 0 || g.lifecycle.deleted {
		return false
	}
	if relay.afterFailover && (len(g.health.status().failing) > 0 || g.earlierOwnerUsesRelay()) {
		return false
	}
	if g.plannedMoveSource().Node != g.shared.Self.ID && !g.wasLostHere() && !g.isOwner() {
		// The group has moved on again, and its owner relays packets only to the previous owner.
		return false
	}
	return !g.groups.SkipConnectionWait && !g.groups.isFenceMissing() && g.groups.manualReleaseUntil <= g.shared.Now
}

// onRelayStopped handles the result of a core.StopRelay, which ends the connections that stayed on
// this host after the group moved. On success it clears their state, and on failure it schedules a
// retry.
func (gs *Groups) onRelayStopped(ev core.RelayStopped) {
	g := gs.table.byName[ev.Group]
	if g == nil || g.lifecycle.relay.stopGen != ev.Gen {
		return
	}
	gs.shared.SetGroupProblem(nodestatus.CodeConnectionsNotEnded, ev.Group,
		"cannot end the kept connections of "+ev.Group+"; the fence stays in place until that succeeds", ev.Err)
	g.keptConnsReset += ev.Reset
	if ev.Err == nil {
		g.LogForGroup(core.Info, "stopped keeping connections on this host", "reset", ev.Reset)
		g.lifecycle.relay = relayState{}
		g.MarkDirty()
		return
	}
	g.lifecycle.relay.stopGen = 0
	g.lifecycle.relay.until = gs.shared.Now
	g.WakeAt(gs.shared.Now.Add(removeRetryInterval))
}
