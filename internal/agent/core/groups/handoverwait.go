package groups

import (
	"time"

	"github.com/quorate/quorate/fsm"
)

// The next owner cannot take a group over until it has written the assignment to its disk and
// applied it, and a majority can commit the assignment earlier. In a planned move the previous
// owner therefore keeps serving until then, under the deadline that it already has.

// nextOwnerTimeout is the maximum time that a handover waits for the next owner.
const nextOwnerTimeout = 250 * time.Millisecond

// isNextOwnerWorthAwaiting reports whether the group is in a planned move to a reachable node that
// has yet to apply the move, and nothing calls for an earlier release.
func (g *group) isNextOwnerWorthAwaiting() bool {
	next := g.assignment()
	switch {
	case g.isOwner(), !next.Reason.IsPlanned():
		return false
	case g.eligibility.ineligibleReason() != 0: // the operator has run `quorate release`
		return false
	case g.groups.suspectsStoppedClock(): // another node may be serving already
		return false
	}
	isBehind := g.shared.Peer(next.Owner).LatestApplied < next.Epoch
	return isBehind && g.shared.HasRecentReport(g.shared.Now, next.Owner)
}

// isWaiting reports whether the handover has started, but the resets have not.
func (h *handover) isWaiting() bool { return h.waitUntil != 0 }

// advanceWait continues the wait for the next owner while that is worthwhile and time remains.
// Otherwise it begins the resets.
func (h *handover) advanceWait(isWorthwhile bool) {
	// The resets need their time before the fence closes, which can be a fifth of the lease early.
	reserve := h.timeout() + h.shared.Lease/5
	until := min(h.waitUntil, h.lifecycle.deadline.Add(-reserve))
	if isWorthwhile && h.shared.Now < until {
		h.groups.handoversWaitUntil = max(h.groups.handoversWaitUntil, until)
		h.WakeAt(until)
		return
	}
	h.waitUntil = 0
	h.requestResets()
}

// OnPeerApplied is called when a peer reports a higher applied log index than before. It wakes the
// handovers that have waited for one of those entries.
func (gs *Groups) OnPeerApplied(from fsm.InstanceID, applied uint64) {
	if gs.shared.Now >= gs.handoversWaitUntil {
		return
	}
	gs.table.forEachMatching((*lifecycle).isPresent, func(g *group) {
		if g.handover.isWaiting() && g.lifecycle.epoch <= applied && g.assignment().Owner == from {
			g.MarkDirty()
		}
	})
}
