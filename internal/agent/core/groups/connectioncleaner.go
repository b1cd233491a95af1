package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A connectionCleaner decides which connection state is stale when this host begins to serve a group.
// If another host has served the group in between, that host may have reset any client, and the
// client may have reconnected from the same port. Everything from before the takeover is then stale,
// except for the connections that the other host has left alone throughout.
//
// The host normally ends its connections when it loses the group. The rule does not depend on that,
// because the daemon may have been restarted since, or may learn of both moves at once.
type connectionCleaner struct {
	*groupEnv
	vrrp     *groupRouters
	relay    *relay
	handover *handover

	// The assignment that this node already had when the process started, or zero.
	inheritedEpoch uint64
	servedUntil    election.Instant // when this process last stopped serving the group, or zero
	fromOtherHost  bool             // another host may have served the group since this one did
	openedAt       election.Instant // when the fence was opened; no new connection is older
}

// inheritAssignment is called if this node owns the group when the process has started.
func (c *connectionCleaner) inheritAssignment() { c.inheritedEpoch = c.lifecycle.epoch }

// onServiceEnded is called when this host stops serving the group.
func (c *connectionCleaner) onServiceEnded() { c.servedUntil = c.shared.Now }

// onFenceOpened must be called before the lease for the current assignment counts as confirmed.
func (c *connectionCleaner) onFenceOpened() {
	c.openedAt = c.shared.Now
	advertAt := c.vrrp.lastExternalAdvertAt()
	byRouter := advertAt != 0 && advertAt >= c.servedUntil
	servedEpoch := max(c.lifecycle.confirmedEpoch, c.inheritedEpoch)
	byNode := !c.shared.Standalone && c.hadOtherOwnerSince(servedEpoch)
	if byRouter || byNode {
		c.fromOtherHost = true
	}
}

// hadOtherOwnerSince reports whether the group has passed through another node between the given
// epoch and its current assignment to this node.
func (c *connectionCleaner) hadOtherOwnerSince(epoch uint64) bool {
	inHistory := false
	for _, e := range slices.Backward(c.shared.State.Events) {
		if e.Index <= epoch {
			return false
		}
		if e.Kind != fsm.EventOwnerChanged || e.Group != c.name {
			continue
		}
		if !e.From.IsZero() && e.From != c.shared.Self.ID {
			return true
		}
		inHistory = true
	}
	// The history overflows when very many groups move at once.
	a := c.assignment()
	return !inHistory && a.Epoch > epoch && a.Reason != fsm.ReasonFirstOwner && a.Reason != fsm.ReasonConfigChanged
}

// endStaleConnections is called when this host has begun to serve the whole group, before it
// forgets the connections that it has kept or spared.
func (c *connectionCleaner) endStaleConnections(addrs []vipctl.Address) {
	openedAt, fromOtherHost := c.openedAt, c.fromOtherHost
	c.openedAt = 0
	c.fromOtherHost = false
	c.servedUntil = 0
	adopted := openedAt == 0 // from the previous run, without an interruption
	if adopted || c.def.KeepConnections {
		return
	}
	e := core.EndStaleConnections{Group: c.name, Addrs: addrs}
	for _, r := range c.def.Routes {
		e.Routes = append(e.Routes, r.To)
	}
	// A real server has working connections to the VIPs, whichever host owns them.
	e.TakenOver = fromOtherHost && !c.canSendWithoutLease()
	if e.TakenOver && c.relay.isActive() {
		e.StaleBefore = c.relay.kept.interruptedAt
	} else if e.TakenOver && !c.handover.wereResetsWithheld() {
		e.StaleBefore = openedAt
		e.StaleNAT = len(c.handover.lingering) > 0
	}
	c.shared.Emit(e)
}
