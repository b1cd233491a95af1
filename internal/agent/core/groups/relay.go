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

// A relay lets a group's connections outlast a move (keep_connections). On the previous owner it keeps
// the connections, and on the new owner it has their packets forwarded.
type relay struct {
	*groupEnv
	change   *addressChange
	prestage *prestage
	health   *groupHealth

	kept keptConnections
	// The nodes that might still have connections to the group's VIPs, newest first.
	previousOwners []previousOwner
	// How many connections that stayed here after a move this process has had to reset.
	resetCount int
}

// keptConnections tracks the VIPs whose established connections continue on this host after the group
// has moved to another node. This host sends from those VIPs only to the new
// owner, which relays the packets, so to all other hosts it looks like any standby. The fence
// enforces that restriction and must stay in place until the relay is confirmed to be removed.
type keptConnections struct {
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
func (r *relay) updatePreviousOwners() {
	var owners []previousOwner
	for _, o := range r.shared.State.PreviousOwners(r.name) {
		owner := previousOwner{PreviousOwner: o, learnedAt: r.shared.Now}
		for _, known := range r.previousOwners {
			if known.Epoch == o.Epoch {
				owner.learnedAt = known.learnedAt
			}
		}
		owners = append(owners, owner)
	}
	r.previousOwners = owners
}

// plannedMoveSource returns the previous owner that gave the group away in a planned move, or the
// zero value if there is none.
func (r *relay) plannedMoveSource() previousOwner {
	for _, o := range r.previousOwners {
		if !o.Lost {
			return o
		}
	}
	return previousOwner{}
}

// isNeededForPlannedMove reports whether this host, which is about to start serving the
// group's VIPs, must forward packets to a previous owner that might still have established
// connections.
func (r *relay) isNeededForPlannedMove() bool {
	if r.def.KeepFor <= 0 || !r.shared.IsRelayAvailable() || !r.shared.IsFenced() {
		return false
	}
	prev := r.plannedMoveSource()
	return !prev.Node.IsZero() && prev.Node != r.shared.Self.ID && r.shared.Since(prev.learnedAt) < r.def.KeepFor
}

// canKeepConnections reports whether the group's connections can continue on this host after a
// planned move, and logs the reason if keep_connections is set and they cannot. Keeping them
// requires that the next owner can relay packets, that both nodes reach each other on the group's
// LAN, and that the fence hides the connections from all other hosts.
func (r *relay) canKeepConnections() bool {
	if r.def.KeepFor == 0 || r.plannedMoveSource().Node != r.shared.Self.ID {
		return false
	}
	next := r.assignment().Owner
	obstacle := ""
	switch p := r.shared.Peer(next); {
	case r.canSendWithoutLease():
		obstacle = "this host may send from the group's VIPs without owning them (speaks_for, or a real server), " +
			"so the LAN would see two owners"
	case r.change.isRemoving():
		// Open connections cannot be kept across this move. Addresses that were just deleted from
		// the group are removed in the same request as the other VIPs, so their connections would
		// be kept too.
		obstacle = "a configuration change is still removing VIPs from the group"
	case !p.Health.Relays:
		obstacle = "the next owner cannot relay connections, " + relayRequirements
	case !r.groups.LANs.SharesLANs(r.name, p):
		obstacle = "this node and the next owner do not reach each other on the group's LAN"
	}
	if obstacle != "" {
		r.LogForGroup(core.Warn, "resetting open connections although the group has keep_connections",
			"next", r.shared.NodeName(next), "reason", obstacle)
	}
	return obstacle == ""
}

// start makes the closeGroup that follows keep the connections of addrs on this host.
func (r *relay) start(addrs []vipctl.Address) {
	r.setKept(keptConnections{
		addrs:      addrs,
		startedAt:  r.shared.Now,
		until:      r.shared.Now.Add(r.def.KeepFor),
		nextPollAt: r.shared.Now.Add(firstRelayPollDelay),
		connCount:  1,
		starting:   true,
	})
	r.LogForGroup(core.Info, "keeping open connections on this host; the next owner relays them", "for", r.def.KeepFor)
}

func (r *relay) setKept(kept keptConnections) {
	r.kept = kept
	r.lifecycle.isRelayed = r.isActive()
	r.lifecycle.invalidateChunk()
}

// isActive reports whether this host keeps connections of the group.
func (r *relay) isActive() bool { return len(r.kept.addrs) > 0 }

// isStarting reports whether the next removal must keep the connections.
func (r *relay) isStarting() bool { return r.kept.starting }

// isStopping reports whether this host is terminating the connections that it has kept.
func (r *relay) isStopping() bool { return r.kept.stopGen != 0 }

// onRemovalBegun is called when the removal that keeps the connections has begun.
func (r *relay) onRemovalBegun() { r.kept.starting = false }

// onPolled handles a count of the kept connections.
func (r *relay) onPolled(ev core.RelayPolled) {
	r.kept.connCount = ev.Remaining
	r.MarkDirty()
}

// forget is called when the kept connections have ended, or this host serves their VIPs again.
func (r *relay) forget() { r.setKept(keptConnections{}) }

// KeepsConnections reports whether this host serves connections of any group that has moved away.
func (gs *Groups) KeepsConnections() bool {
	return slices.ContainsFunc(gs.table.all(), func(g *group) bool { return g.handover.keepsConnections() })
}

// advance polls, when due, the connections that remain on this host after the group has moved
// away. It terminates them when the keep_connections period has expired or the owner would no
// longer forward packets to this host.
func (r *relay) advance() {
	if !r.isActive() {
		return
	}
	if r.isStopping() {
		r.interruptStopIfWaiting()
		return
	}
	if r.mayBeInterrupted() {
		r.kept.interruptedAt = r.shared.Now
	}
	// Do not poll or terminate the connections that remain from an earlier move while the group is
	// moving off this host or back to it.
	if r.lifecycle.phase == closing || r.lifecycle.phase == binding || r.prestage.isStarted() {
		return
	}
	if !r.shouldContinue() {
		r.kept.stopGen = r.shared.NextGen()
		r.shared.Emit(core.StopRelay{Group: r.name, Gen: r.kept.stopGen, Addrs: r.kept.addrs})
		r.interruptStopIfWaiting()
		return
	}
	if r.shared.Now >= r.kept.nextPollAt {
		r.shared.Emit(core.PollRelay{Group: r.name, Addrs: r.kept.addrs})
		// Poll often just after the move, when a lost keepalive matters most, and then back off.
		delay := max(firstRelayPollDelay, 2*r.shared.Since(r.lifecycle.since))
		r.kept.nextPollAt = r.shared.Now.Add(min(relayPollInterval, delay))
	}
	r.WakeAt(min(r.kept.nextPollAt, r.kept.until))
}

// mayBeInterrupted reports whether the owner may have missed this host's keepalives, because
// this host was paused or cut off.
func (r *relay) mayBeInterrupted() bool {
	switch {
	case r.shared.Since(r.kept.nextPollAt) > maxRelayGap:
		return true
	case r.shared.Since(r.kept.startedAt) <= maxRelayGap:
		return false
	}
	silence := max(maxRelayGap, r.shared.RenewalMissed())
	return !slices.ContainsFunc(r.shared.Nodes(), func(n fsm.Node) bool {
		return n.ID != r.shared.Self.ID && r.shared.HadDatagramWithin(n.ID, silence)
	})
}

// interruptStopIfWaiting shortens the pending core.StopRelay if this node is about to serve
// the group again, which it must not do before the result (see group.isAddressInUse). Waiting for the
// resets would only prolong the outage: no owner is left to relay them, and the takeover ends the
// stale connections anyway.
func (r *relay) interruptStopIfWaiting() {
	if r.lifecycle.phase == waiting && r.kept.interruptedGen != r.kept.stopGen {
		r.kept.interruptedGen = r.kept.stopGen
		r.shared.Emit(core.InterruptStopRelay{Gen: r.kept.stopGen})
	}
}

func (r *relay) shouldContinue() bool {
	// Stop keeping the old connections alive if addresses were deleted from the group: another
	// group could take those over, even on this host.
	if _, removed := core.PartitionAddrs(r.kept.addrs, *r.def); len(removed) > 0 {
		return false
	}
	if r.kept.connCount <= 0 || r.shared.Now >= r.kept.until {
		return false
	}
	if r.def.KeepFor <= 0 || r.lifecycle.deleted {
		return false
	}
	if r.kept.afterFailover && (len(r.health.status().failing) > 0 || r.isUsedByEarlierOwner()) {
		return false
	}
	if r.plannedMoveSource().Node != r.shared.Self.ID && !r.wasLostHere() && !r.isOwner() {
		// The group has moved on again, and its owner relays packets only to the previous owner.
		return false
	}
	return !r.groups.SkipConnectionWait && !r.groups.isFenceMissing() && r.groups.manualReleaseUntil <= r.shared.Now
}

// onStopped handles the result of a core.StopRelay, which ends the connections that stayed on this
// host after the group moved. On success it clears their state, and on failure it schedules a retry.
func (r *relay) onStopped(ev core.RelayStopped) {
	if r.kept.stopGen != ev.Gen {
		return
	}
	r.shared.SetGroupProblem(nodestatus.CodeConnectionsNotEnded, r.name,
		"cannot end the kept connections of "+r.name+"; the fence stays in place until that succeeds", ev.Err)
	r.resetCount += ev.Reset
	if ev.Err == nil {
		r.LogForGroup(core.Info, "stopped keeping connections on this host", "reset", ev.Reset)
		r.forget()
		r.MarkDirty()
		return
	}
	r.kept.stopGen = 0
	r.kept.until = r.shared.Now
	r.WakeAt(r.shared.Now.Add(removeRetryInterval))
}
