package groups

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A takeover decides which connection state on this host is stale when it begins to serve a group.
// If another host has served the group in between, that host may have reset any client, and the
// client may have reconnected from the same port. Everything from before the takeover is then stale,
// except for the connections that the other host has left alone throughout.
//
// The host normally ends its connections when it loses the group. The rule does not depend on that,
// because the daemon may have been restarted since, or may learn of both moves at once.
type takeover struct {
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
func (t *takeover) inheritAssignment() { t.inheritedEpoch = t.lifecycle.epoch }

// onServiceEnded is called when this host stops serving the group.
func (t *takeover) onServiceEnded() { t.servedUntil = t.shared.Now }

// onFenceOpened must be called before the lease for the current assignment counts as confirmed.
func (t *takeover) onFenceOpened() {
	t.openedAt = t.shared.Now
	advertAt := t.vrrp.lastExternalAdvertAt()
	byRouter := advertAt != 0 && advertAt >= t.servedUntil
	servedEpoch := max(t.lifecycle.confirmedEpoch, t.inheritedEpoch)
	byNode := !t.shared.Standalone && t.hadOtherOwnerSince(servedEpoch)
	if byRouter || byNode {
		t.fromOtherHost = true
	}
}

// hadOtherOwnerSince reports whether the group has passed through another node between the given
// epoch and its current assignment to this node.
func (t *takeover) hadOtherOwnerSince(epoch uint64) bool {
	inHistory := false
	for _, e := range slices.Backward(t.shared.State.Events) {
		if e.Index <= epoch {
			return false
		}
		if e.Kind != fsm.EventOwnerChanged || e.Group != t.name {
			continue
		}
		if !e.From.IsZero() && e.From != t.shared.Self.ID {
			return true
		}
		inHistory = true
	}
	// The history overflows when very many groups move at once.
	a := t.assignment()
	return !inHistory && a.Epoch > epoch && a.Reason != fsm.ReasonFirstOwner && a.Reason != fsm.ReasonConfigChanged
}

// endStaleConnections is called when this host has begun to serve the whole group, before it
// forgets the connections that it has kept or spared.
func (t *takeover) endStaleConnections(addrs []vipctl.Address) {
	openedAt, fromOtherHost := t.openedAt, t.fromOtherHost
	t.openedAt = 0
	t.fromOtherHost = false
	t.servedUntil = 0
	adopted := openedAt == 0 // from the previous run, without an interruption
	if adopted || t.def.KeepConnections {
		return
	}
	e := core.EndStaleConnections{Group: t.name, Addrs: addrs}
	for _, r := range t.def.Routes {
		e.Routes = append(e.Routes, r.To)
	}
	// A real server has working connections to the VIPs, whichever host owns them.
	e.TakenOver = fromOtherHost && !t.canSendWithoutLease()
	if e.TakenOver && t.relay.isActive() {
		e.StaleBefore = t.relay.kept.interruptedAt
	} else if e.TakenOver && !t.handover.wereResetsWithheld() {
		e.StaleBefore = openedAt
		e.StaleNAT = len(t.handover.lingering) > 0
	}
	t.shared.Emit(e)
}
