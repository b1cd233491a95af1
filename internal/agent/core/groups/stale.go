package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file decides which connection state on this host is stale when it begins to serve a group.
// If another host has served the group in between, that host may have reset any client, and the
// client may have reconnected from the same port. Everything from before the takeover is then stale,
// except for the connections that the other host has left alone throughout.
//
// The host normally ends its connections when it loses the group. The rule does not depend on that,
// because the daemon may have been restarted since, or may learn of both moves at once.

// A takeover describes the start of service that is in progress, or the next one.
type takeover struct {
	// The assignment that this node already had when the process started, or zero.
	inheritedEpoch uint64
	servedUntil    election.Instant // when this process last stopped serving the group, or zero
	fromOtherHost  bool             // another host may have served the group since this one did
	openedAt       election.Instant // when the fence was opened; no new connection is older
}

// noteFenceOpened must be called before the lease for the current assignment counts as confirmed.
func (g *group) noteFenceOpened() {
	g.takeover.openedAt = g.shared.Now
	advertAt := g.vrrp.lastExternalAdvertAt()
	byRouter := advertAt != 0 && advertAt >= g.takeover.servedUntil
	servedEpoch := max(g.lifecycle.confirmedEpoch, g.takeover.inheritedEpoch)
	byNode := !g.shared.Standalone && g.hadOtherOwnerSince(servedEpoch)
	if byRouter || byNode {
		g.takeover.fromOtherHost = true
	}
}

// hadOtherOwnerSince reports whether the group has passed through another node between the given
// epoch and its current assignment to this node.
func (g *group) hadOtherOwnerSince(epoch uint64) bool {
	inHistory := false
	for _, e := range slices.Backward(g.shared.State.Events) {
		if e.Index <= epoch {
			return false
		}
		if e.Kind != fsm.EventOwnerChanged || e.Group != g.name {
			continue
		}
		if !e.From.IsZero() && e.From != g.shared.Self.ID {
			return true
		}
		inHistory = true
	}
	// The history overflows when very many groups move at once.
	a := g.assignment()
	return !inHistory && a.Epoch > epoch && a.Reason != fsm.ReasonFirstOwner && a.Reason != fsm.ReasonConfigChanged
}

// endStaleConnections is called when this host has begun to serve the whole group, before it
// forgets the connections that it has kept or spared.
func (g *group) endStaleConnections() {
	t := g.takeover
	g.takeover = takeover{inheritedEpoch: t.inheritedEpoch}
	adopted := t.openedAt == 0 // from the previous run, without an interruption
	if adopted || g.def.KeepConnections {
		return
	}
	e := core.EndStaleConnections{Group: g.name, Addrs: g.installed.bound}
	for _, r := range g.def.Routes {
		e.Routes = append(e.Routes, r.To)
	}
	// A real server has working connections to the VIPs, whichever host owns them.
	e.TakenOver = t.fromOtherHost && !g.canSendWithoutLease()
	if relay := &g.lifecycle.relay; e.TakenOver && len(relay.addrs) > 0 {
		e.StaleBefore = relay.interruptedAt
	} else if e.TakenOver && !g.wereResetsWithheld() {
		e.StaleBefore = t.openedAt
		e.StaleNAT = len(g.handover.lingering) > 0
	}
	g.shared.Emit(e)
}

// wereResetsWithheld reports whether this node has stopped serving the group so recently, and
// without ending its connections, that keep_connections_on_failover still protects them.
func (g *group) wereResetsWithheld() bool {
	return len(g.handover.lingering) > 0 && g.shared.Since(g.handover.lingeringSince) < g.def.KeepOnFailover
}
